"""Walks the whole tree of commands, and holds each to docs/scripts.md.

A new command counts as one that changes the cluster and waits, unless it is listed here.
"""

import inspect
import json
import os
import pty
import re
import signal
import subprocess
import sys
from pathlib import Path

import pytest
from cyclopts import App

from holdfast.console.cli import build
from holdfast.console.frame.process import run
from tests.support import commands
from tests.support.documents import DOCS
from tests.support.waiting import wait_for


def names(text):
    return {" ".join(one.split()) for one in text.split(",")}


TREE = dict(commands.tree())
READ = names("""
    agents, audit heads, audit replay, audit verify, backup, completion, config check, config diff,
    config history, config plan, config show, doctor, events, health, health explain, incidents,
    keys list, logs, maintenance list, manual, notify list, notify test, operator list, rehearse,
    report, status, try, volume export, volume list, volume snapshot list, volume status, web,
    web user, whatif, why
""")
CHANGE_THIS_MACHINE = names("""
    bus-config, demo, down, host kill, host start, init, join, restore, up, volume attach,
    volume detach
""")
WAIT_FOR_REPLIES_ONLY = names("""
    ack, audit acknowledge, fence allow, group sync, keys admit, keys revoke, operator add,
    operator remove, volume clients, volume fallback, volume resolve, volume snapshot delete
""")
ACT_EACH_TIME = names("""
    ack, keys rotate, replace, volume fallback, volume repair, volume restore,
    volume snapshot create
""")
NEED_A_LOSS = names("fence allow, fence confirm, group sync, rebuild, rescue")
"""The tests of a lost host, of disasters and of an ordinary week repeat these."""
ARGUMENTS = {
    "agents": "none",
    "completion": "no-shell",
    "demo": "--folder .",
    "manual": "no-page",
    "volume clients": "add x",
    "volume detach": "x --at file",
    "volume members": "add x x",
    "web user": "/",
}
"""With these, a command fails in a folder without a cluster. For the others, any word does."""


@pytest.mark.parametrize("name", TREE)
def test_a_command_has_the_flags_of_its_kind(name):
    flags, wanted = commands.flags(TREE[name]), {"--json"}
    if name not in READ | CHANGE_THIS_MACHINE:
        wanted |= {"--reason"} if name in WAIT_FOR_REPLIES_ONLY else {"--reason", "--timeout"}
    if "--wait" in flags or name == "rehearse":
        wanted.add("--timeout")
    if flags & {"--yes", "--move-if-needed"} and name != "config plan":
        wanted.add("--dry-run")
    assert wanted <= flags


def test_each_change_is_repeated_by_a_test_or_named_in_the_manual():
    lines = commands.ON_ONE_MACHINE + commands.ALREADY_SO
    lines += commands.OVER_SSH + commands.ALREADY_SO_OVER_SSH
    repeated = {name for name in TREE for line in lines if f"{line} ".startswith(f"{name} ")}
    assert TREE.keys() == repeated | READ | CHANGE_THIS_MACHINE | ACT_EACH_TIME | NEED_A_LOSS
    page = (DOCS / "scripts.md").read_text().partition("## Repeat a command")[2]
    assert [name for name in ACT_EACH_TIME if f"`{name}`" not in page] == []


@pytest.mark.parametrize("name", TREE)
def test_a_failure_is_one_document(name, tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOLDFAST_HOME", str(tmp_path / "none"))
    (tmp_path / "file").touch()
    required = [one.name for one in TREE[name].assemble_argument_collection() if one.required]
    given = " ".join(f"{one} 1h" if one.startswith("-") else "x" for one in required)
    assert run(build(), f"{name} {ARGUMENTS.get(name, given)} --json".split()) == 2
    result = json.loads(capsys.readouterr().out)
    for error in result["problems" if name == "config check" else "errors"]:
        assert error["cure"]
        assert not error["problem"].startswith("unexpected")
        assert (error.get("place") == "the command line") == (name == "completion")
    assert name != "status" or result["wrong"], "a monitor that counts these must not see none"


def test_a_bug_does_not_pass_for_a_refusal(capsys):
    app = App()

    @app.default
    def broken(*, json: bool = False):
        raise KeyError("x")

    assert run(app, ["--json"]) == 2
    said = capsys.readouterr()
    assert "Traceback" in said.err
    assert "KeyError" in json.loads(said.out)["reason"]


ASKS = """
import asyncio, fcntl, pathlib, signal, sys, termios
from cyclopts import App
from holdfast.client.terminal import report
from holdfast.console.frame import endings, process, results

fcntl.ioctl(0, termios.TIOCSCTTY, 0)
for number in process.SIGNALS:
    signal.signal(number, signal.SIG_DFL)
app = App()

@app.default
@results.framed
async def change():
    try:
        await endings.confirm("Go on?", yes=False, dry_run=False)
        report("changing")
        pathlib.Path("changed").touch()
        return 0
    finally:
        report("cleaning up")
        await asyncio.to_thread(pathlib.Path("clean").touch)

sys.exit(process.run(app, []))
"""


def _sleeping_reader(pid):
    """The ID of the thread that reads the answer, once that thread and the event loop sleep."""

    def asleep():
        files = Path(f"/proc/{pid}/task").glob("*/status")
        return {int(one.parent.name) for one in files if "State:\tS" in one.read_text()}

    threads = wait_for(lambda: len(found := asleep()) == 2 and found, "two sleeping threads", 60)
    return (threads - {pid}).pop()


@pytest.mark.parametrize(
    ("ending", "codes"),
    [
        (b"y\n", {0}),
        (b"n\n", {1}),
        (b"\x03", {130}),
        ("interrupt the other thread", {130}),
        ("terminate", {-signal.SIGTERM}),
        ("hang up", {-signal.SIGHUP, 1}),  # the end of the input may come before the signal
        ("close the pipe", {0}),
    ],
)
def test_a_command_at_its_prompt_cleans_up_however_it_is_ended(tmp_path, ending, codes):
    ours, theirs = pty.openpty()
    output = subprocess.PIPE if ending == "close the pipe" else theirs
    options = {"stdin": theirs, "stdout": output, "cwd": tmp_path, "start_new_session": True}
    with (
        subprocess.Popen([sys.executable, "-c", ASKS], **options) as process,
        open(ours, "r+b", buffering=0) as terminal,
    ):
        os.close(theirs)
        shown = process.stdout or terminal
        assert b")" in iter(lambda: shown.read(1), b"")
        if ending == "terminate":
            process.terminate()
        elif ending == "interrupt the other thread":
            os.kill(_sleeping_reader(process.pid), signal.SIGINT)  # Linux prefers that thread
        elif isinstance(ending, bytes):
            terminal.write(ending)
        else:
            shown.close()
            if process.stdout:
                terminal.write(b"y\n")
        assert process.wait(60) in codes
    assert (tmp_path / "clean").exists()
    assert (tmp_path / "changed").exists() == (codes == {0})


@pytest.mark.parametrize("name", TREE)
def test_the_help_has_the_whole_description(name, capsys, monkeypatch):
    # `health` and `web` are objects of their modules, which keep what an earlier `build` gave them.
    monkeypatch.setattr(TREE[name], "help", None)
    words = [*name.split(), "--help"]
    assert run(build(words), words) == 0
    description = inspect.getdoc(TREE[name].default_command).partition("\nParameters\n")[0]
    assert re.sub(r"\W", "", description) in re.sub(r"\W", "", capsys.readouterr().out)
