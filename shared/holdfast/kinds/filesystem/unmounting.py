"""Unmounting: its users are named, asked to end, and killed; only what is gone is stopped."""

import contextlib
import os
import signal
import subprocess
import time

from holdfast.clock import process_start_ticks
from holdfast.kinds.filesystem import mounts, notes, origin
from holdfast.kinds.filesystem.disk import Disk
from holdfast.kinds.filesystem.mounts import Mount
from holdfast.kinds.filesystem.notes import Note
from holdfast.kinds.filesystem.programs import last, run, say
from holdfast.kinds.filesystem.task import Problem, Task
from holdfast.kinds.filesystem.users import User, strays, users

USES = 0.8
"""Of `stop_timeout`: the rest is for the device, and for saying why it could not be."""
ASKED = 0.4
"""Of that: so long users may take to end by themselves."""
TRY_AGAIN = 0.1
_NETWORK = ("nfs", "nfs4", "cifs", "smb3", "ceph")


def stop(task: Task) -> None:
    """Neither mounted, nor written out, nor attached when it returns. Raises Problem, OSError."""
    ending = _Ending(task)
    while (there := mounts.at(mounts.read(), task.mountpoint)) and origin.is_it(task, there):
        ending.unmount(there)
    if (note := notes.read(task)) is not None:
        ending.written_out(note)
    if task.volume:
        Disk(task).detach()
    notes.forget(task)


class _Ending:
    """The users of one file system, and how long they have."""

    def __init__(self, task: Task) -> None:
        span = USES * task.stop_timeout
        self._task = task
        self._until = time.monotonic() + span
        self._kill_at = time.monotonic() + ASKED * span
        self._asked = set[int]()

    def unmount(self, there: Mount) -> None:
        """Take it out of the table. Raises Problem: it is in use."""
        while True:
            for inner in mounts.below(mounts.read(), there.point):
                run("umount", "--", inner.point)
            code, said = self._umount(there)
            if not code or there not in mounts.read():
                return
            found = users(there, alone=bool(self._task.volume))
            if time.monotonic() >= self._until:
                raise Problem(f"{there.point} is in use: {_who(there, found) or last(said)}")
            self._end(found)
            time.sleep(TRY_AGAIN)

    def written_out(self, note: Note) -> None:
        """Wait until the kernel is through with its disk. Raises Problem.

        Who unmounts lazily leaves its users with a file system that is nowhere.
        """
        while busy := notes.busy(note):
            number = origin.block(note.device)
            if other := next((one for one in mounts.read() if one.device == number), None):
                raise Problem(f"{note.device} is mounted at {other.point}, too: unmount it there")
            found = strays(note.device)
            if time.monotonic() >= self._until:
                who = f": {', '.join(map(str, found))}" if found else ""
                raise Problem(f"{self._task.name} is unmounted, but {busy}{who}")
            self._end(found)
            time.sleep(TRY_AGAIN)

    def _end(self, found: list[User]) -> None:
        kill = time.monotonic() >= self._kill_at
        for one in found:
            if not one.spared and (kill or one.pid not in self._asked):
                say(f"{'killing' if kill else 'ending'} {one}")
                _send(one, signal.SIGKILL if kill else signal.SIGTERM)
                self._asked.add(one.pid)

    def _umount(self, there: Mount) -> tuple[int, str]:
        """Never given up: it may take effect for as long as it lives."""
        command = ["umount", "--", there.point]
        process = subprocess.Popen(
            command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT
        )
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):  # it has ended already
            ticks = process_start_ticks(process.pid)
            device = "" if self._task.binds or not origin.block(there.source) else there.source
            notes.keep(self._task, Note(device=device, pid=process.pid, ticks=ticks))
        patience = max(1.0, self._kill_at - time.monotonic()) if there.type in _NETWORK else None
        try:
            said, _ = process.communicate(timeout=patience)
        except subprocess.TimeoutExpired:
            say(f"{there.source} does not answer: its unwritten data is discarded")
            run("umount", "--force", "--", there.point)
            said, _ = process.communicate()
        return process.returncode, said.decode(errors="replace").strip()


def _who(there: Mount, found: list[User]) -> str:
    """Whoever keeps it from being unmounted, as far as can be seen."""
    if inner := mounts.below(mounts.read(), there.point):
        return f"{inner[0].source} is mounted within, at {inner[0].point}"
    spared = [str(one) for one in found if one.spared]
    if spared:
        return f"{', '.join(spared)}, which Holdfast does not kill"
    return ", ".join(str(one) for one in found)


def _send(user: User, number: signal.Signals) -> None:
    """By its pidfd: its number may be somebody else's by now."""
    with contextlib.suppress(ProcessLookupError, PermissionError):
        process = os.pidfd_open(user.pid)
        try:
            signal.pidfd_send_signal(process, number)
        finally:
            os.close(process)
