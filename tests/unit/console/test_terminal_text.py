"""Control characters in other people's text never reach a terminal."""

import io
import json
import os
import pty
import random
import re
import subprocess
import sys
from contextlib import suppress

import pytest
from rich.live import Live
from rich.text import Text

from holdfast.client.tables import Table
from holdfast.client.terminal import Console
from holdfast.console.progress import Progress
from holdfast.local.printing import Guarded, visible

HOSTILE = "a\x1b]0;title\x07b\x1b[2Jc\x9b2Jd\u202ee\rf\x7fg\u2066h\x08"
OURS = re.compile(r"\x1b\[[0-9;]*m|\x1b\[\?25[hl]|\r?\x1b\[(2K|1A)|\r\n")
"""Colours, and what a live display and the terminal's driver add."""


def foreign(output):
    return {one for one in OURS.sub("", output) if not one.isprintable() and one != "\n"}


def test_json_keeps_its_values_and_text_its_letters():
    draw = random.Random(1)
    letters = [*HOSTILE, *'"\\\n\täж中😀', *map(chr, range(0xA0))]
    for _ in range(300):
        text = "".join(draw.choices(letters, k=12))
        assert json.loads(visible(json.dumps([text], ensure_ascii=False))) == [text]
        assert foreign(visible(text)) <= {"\t"}
    assert visible("ä ж 中 😀 עברית\ttab\r\n") == "ä ж 中 😀 עברית\ttab\n"


def test_tables_prints_and_live_displays_spell_them_out(monkeypatch):
    screen = io.StringIO()
    monkeypatch.setenv("TERM", "xterm")
    monkeypatch.delenv("NO_COLOR", raising=False)
    monkeypatch.setattr(sys, "stdout", Guarded(screen))
    monkeypatch.setattr(sys, "stderr", Guarded(screen))
    console = Console(force_terminal=True, force_interactive=True, width=200)
    table = Table("name", "reason", title=Text(HOSTILE))
    table.add_row(Text(HOSTILE), Text(HOSTILE, "red"))
    console.print(table)
    console.out(HOSTILE)
    console.print("[link=https://x/\x1b\\\x9b]text[/]")
    sys.stderr.write(f"{HOSTILE}\n")
    with Live(Text(HOSTILE), console=console, auto_refresh=False) as live:
        sys.stderr.write(f"{HOSTILE}\n")
        live.refresh()
    with Progress(HOSTILE, 2, console=console) as progress:
        progress.update(1, note=HOSTILE)
    shown = screen.getvalue()
    assert foreign(shown) == set()
    assert "c\\u009b2Jd\\u202ee" in shown
    assert "\x1b[31m" in shown
    assert "\\u001b[?25" not in shown


def on_terminal(*arguments):
    ours, theirs = pty.openpty()
    with subprocess.Popen([sys.executable, *arguments], stdout=theirs, stderr=theirs):
        os.close(theirs)
        output = b""
        with suppress(OSError):  # the end of a terminal's output is an error
            while more := os.read(ours, 4096):
                output += more
    os.close(ours)
    return output.decode()


@pytest.mark.parametrize("command", [["health", "explain"], []], ids=["error", "usage"])
def test_the_command_spells_them_out(command):
    shown = on_terminal("-m", "holdfast.console", *command, f"/none/{HOSTILE}")
    assert "none" in shown
    assert foreign(shown) == set()


def test_hashed_bytes_stay_exact_in_a_pipe_only():
    program = "import sys, holdfast.local.printing as p; p.write_exact(sys.argv[1].encode())"
    piped = subprocess.run(
        [sys.executable, "-c", program, HOSTILE], capture_output=True, check=True
    )
    assert piped.stdout == HOSTILE.encode()
    assert on_terminal("-c", program, HOSTILE) == visible(HOSTILE)
