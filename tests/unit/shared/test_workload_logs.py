"""What workloads write stays within bounds while they write, whoever of Holdfast is dead."""

import contextlib
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from holdfast.workloads import log_keeper, log_keeping
from tests.support.program import Resource
from tests.support.waiting import gone, until

FLOOD = "while :; do head -c 300000 /dev/zero | tr '\\0' x; echo; done"


def keepers(folder: Path) -> list[int]:
    """The pids of those who keep the logs of a folder."""
    found = []
    for command in Path("/proc").glob("[0-9]*/cmdline"):
        try:
            words = command.read_bytes().split(b"\0")
        except OSError:
            continue
        if words[-2:-1] == [os.fsencode(folder)] and log_keeper.__file__.encode() in words:
            found.append(int(command.parent.name))
    return found


@pytest.fixture
def logs(tmp_path: Path) -> Iterator[Path]:
    """A folder without a keeper at the end."""
    yield tmp_path
    for pid in keepers(tmp_path):
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)


def test_the_last_of_it_is_kept_from_the_beginning_of_a_line(logs: Path) -> None:
    log = logs / "web.server.log"
    lines = [b"%07d\n" % number for number in range(log_keeper.LIMIT // 8 + 1000)]
    log.write_bytes(b"".join(lines))
    assert log_keeper.bound(log)
    kept = (logs / "web.server.log.1").read_bytes().splitlines(keepends=True)
    assert kept == lines[-len(kept) :]
    assert len(kept) >= log_keeper.KEPT // 8 - 1
    assert log.stat().st_size == 0
    assert not log_keeper.bound(log)


def test_who_does_not_append_is_bounded_by_what_he_takes_of_the_disk(logs: Path) -> None:
    log = logs / "web.server.log"
    with log.open("wb", buffering=0) as writer:
        writer.write(b"x" * (log_keeper.LIMIT + 1))
        assert log_keeper.bound(log)
        writer.write(b"more")
    assert log.stat().st_size > log_keeper.LIMIT
    assert not log_keeper.bound(log)


async def test_a_flood_leaves_room_whoever_is_killed(logs: Path) -> None:
    web = Resource(logs, FLOOD.replace("{", "{{").replace("}", "}}"))
    leader = await web.start()
    log, kept = logs / "web.server.log", logs / "web.server.log.1"
    try:
        await until(kept.exists, within=20.0, what="it was cut")
        (keeper,) = keepers(logs)
        os.kill(keeper, signal.SIGKILL)
        await until(lambda: gone(keeper), what="the keeper has let go of its lock")
        await until(lambda: log.stat().st_size > 3 * log_keeper.LIMIT, what="nobody keeps it")
        assert not gone(leader), "it takes no notice"
        log_keeping.ensure(logs)
        await until(lambda: log.stat().st_size < log_keeper.LIMIT, what="it is kept again")
    finally:
        await web.kind.stop(web.action("stop"))


_OPENED_DURING_THE_LEASE = """
import fcntl, os, pathlib, sys
from holdfast.workloads import log_keeping

def open_before_the_release(event, arguments):
    if event == "fcntl.fcntl" and arguments[1:] == (fcntl.F_SETLEASE, fcntl.F_UNLCK):
        try:
            os.open(sys.argv[1], os.O_WRONLY | os.O_NONBLOCK)
        except BlockingIOError:
            print("the lease was broken")

sys.addaudithook(open_before_the_release)
log_keeping.ensure(pathlib.Path(sys.argv[1]).parent)
"""


def test_recovery_survives_a_log_being_opened_while_it_looks_for_writers(logs: Path) -> None:
    log = logs / "web.server.log"
    log.touch()
    argv = [sys.executable, "-c", _OPENED_DURING_THE_LEASE, str(log)]
    ended = subprocess.run(argv, capture_output=True, text=True, timeout=60, check=False)
    assert (ended.returncode, ended.stdout) == (0, "the lease was broken\n"), ended.stderr


def test_it_ends_when_nobody_writes(logs: Path) -> None:
    program = (
        "import sys, pathlib; from holdfast.workloads import log_keeper as k; "
        "k.CHECK_WRITERS_EVERY = 0.2; k.main(pathlib.Path(sys.argv[1]))"
    )
    with (logs / "web.server.log").open("ab") as log:
        keeper = subprocess.Popen([sys.executable, "-c", program, str(logs)])
        with pytest.raises(subprocess.TimeoutExpired):
            keeper.wait(1.5)
        log.write(b"last words")
    assert keeper.wait(20.0) == 0
