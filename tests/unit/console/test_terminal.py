"""The help, the completion and the tables, as a terminal gets them."""

import io
import re
import subprocess
import sys

import pytest
from rich.console import Console

from holdfast.client import terminal
from holdfast.client.tables import Table
from holdfast.console.cli import build
from tests.support.documents import ROOT

SENTENCE = "it could not be started on alpha-in-the-cellar: the port 5432 is taken by pid 4711"


def holdfast(*words):
    command = [sys.executable, "-m", "holdfast.console", *words]
    return subprocess.run(command, capture_output=True, text=True, check=True, timeout=120).stdout


def test_the_help_has_every_command_once():
    listed = re.findall(r"^│ ([a-z][a-z-]*) ", holdfast("--help"), re.MULTILINE)
    assert sorted(listed) == sorted(name for name in build() if not name.startswith("-"))


@pytest.mark.slow
def test_bash_completes_commands_and_options(tmp_path):
    (tmp_path / "script").write_text(holdfast("completion", "bash"))

    def completed(line):
        last = len(line.split()) - 1
        ask = f'. ./script; COMP_LINE="{line}" COMP_POINT={len(line)} COMP_WORDS=({line}) '
        ask += f'COMP_CWORD={last}; _holdfast; echo "${{COMPREPLY[@]}}"'
        done = subprocess.run(["bash", "-c", ask], cwd=tmp_path, capture_output=True, text=True)
        return done.stdout.split()

    assert completed("holdfast swi") == ["switchover"]
    assert completed("holdfast volume verify --rep") == ["--repair"]


def drawn(width, name="orders-database"):
    table = Table("group", "owner", "phase", "since", "reason")
    table.add_row(name, "alpha-in-the-cellar", "active", "2026-01-31 14:30", SENTENCE)
    table.add_row("web", "beta", "active", "2026-01-31 14:31", "")
    out = io.StringIO()
    Console(file=out, width=width).print(table)
    return out.getvalue()


def test_a_wide_terminal_has_the_sentence_in_its_row():
    assert any("orders-database" in row and SENTENCE in row for row in drawn(200).splitlines())


def test_at_80_columns_the_sentence_stands_below_its_row():
    assert [line.rstrip() for line in drawn(80).splitlines()] == [
        "group            owner                phase   since",
        "orders-database  alpha-in-the-cellar  active  2026-01-31 14:30",
        "    it could not be started on alpha-in-the-cellar: the port 5432 is taken by",
        "    pid 4711",
        "web              beta                 active  2026-01-31 14:31",
    ]


def test_nothing_is_cut_at_any_width():
    for width in range(30, 160, 7):
        text = drawn(width, "X" * 63)
        assert max(map(len, text.splitlines())) <= width
        assert (text.count("X"), "…" in text, "4711" in text) == (63, False, True), text


def test_no_command_prints_on_a_console_that_replaces_emoji_codes():
    out = io.StringIO()
    terminal.Console(file=out).print("ocf:heartbeat:IPaddr2 at fd00:a:b::1")
    assert out.getvalue() == "ocf:heartbeat:IPaddr2 at fd00:a:b::1\n"
    for path in (one for top in ("services", "shared") for one in (ROOT / top).rglob("*.py")):
        text = path.read_text()
        if re.search(r"(?<!class )\bConsole\(", text) and path.name != "terminal.py":
            assert "from holdfast.client.terminal import Console" in text, path
