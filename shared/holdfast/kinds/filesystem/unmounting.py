"""Unmounts a file system: its users are logged, asked to end, and then killed."""

import contextlib
import os
import signal
import subprocess
import time

from holdfast.kinds.filesystem import namespace, notes, origin, remains
from holdfast.kinds.filesystem.disk import Disk
from holdfast.kinds.filesystem.notes import Note
from holdfast.kinds.filesystem.programs import last, log, run
from holdfast.kinds.filesystem.remains import Placed
from holdfast.kinds.filesystem.task import Problem, Task
from holdfast.kinds.filesystem.users import User, users
from holdfast.local import mounts, pidfds, proctable
from holdfast.local.child_log import KILLED
from holdfast.local.mounts import NETWORK, Mount
from holdfast.structs import replace

USES = 0.8
"""Of `stop_timeout`: the rest is for the device, and for saying why it could not be."""
ASKED = 0.4
"""Of that: so long users may take to end by themselves."""
TRY_AGAIN = 0.1


def stop(task: Task) -> None:
    """Neither mounted, nor written out, nor attached when it returns. Raises Problem, OSError."""
    ending = _Ending(task)
    mounted = bool(origin.find(task))
    ending.unmount()
    note = notes.read(task)
    if note is not None:
        # A mount that was unmounted here has no users, and its id may be another's by now.
        ending.written_out(replace(note, mount=None) if mounted else note)
    if task.volume:
        Disk(task).detach()
    if note is not None:
        notes.forget(task)
    if ending.killed:
        log(f"{KILLED} pid {', '.join(map(str, sorted(ending.killed)))}")


class _Ending:
    """The users of one file system, and how long they have."""

    def __init__(self, task: Task) -> None:
        span = USES * task.stop_timeout
        self._task = task
        self._until = time.monotonic() + span
        self._kill_at = time.monotonic() + ASKED * span
        self._asked = set[int]()
        self.killed = set[int]()

    def unmount(self) -> None:
        """Take it out of the table of every namespace. Raises Problem: it is in use."""
        left = remains.mounted(self._task)
        while left:
            first = left[0]
            output = self._release(first)
            left = remains.mounted(self._task)
            if first.mount.id not in (one.mount.id for one in left):
                continue
            found = users(first.mount, alone=bool(self._task.volume))
            if time.monotonic() >= self._until:
                raise Problem(f"{first} is in use: {_who(first, found) or last(output)}")
            self._end(found)
            time.sleep(TRY_AGAIN)

    def written_out(self, note: Note) -> None:
        """Wait until the kernel is through with it. Raises Problem.

        Who unmounts lazily leaves its users with a file system that is nowhere.
        """
        while busy := remains.busy(note):
            disk = remains.disk_of(note)
            if other := next((one for one in mounts.read() if one.device == disk), None):
                raise Problem(f"{note.device} is mounted at {other.point}, too: unmount it there")
            found = remains.lazy_users(note)
            if time.monotonic() >= self._until:
                who = f": {', '.join(map(str, found))}" if found else ""
                raise Problem(f"{self._task.name} is unmounted, but {busy}{who}")
            self._end(found)
            time.sleep(TRY_AGAIN)

    def _release(self, placed: Placed) -> str:
        """Try once to unmount it, and what is mounted upon it; what was said. Raises Problem."""
        there, table = placed.mount, placed.table
        if over := mounts.hiding(table, there):
            raise Problem(f"{placed} is hidden by {over.source} at {over.point}: unmount that")
        upon = mounts.upon(table, there)
        if placed.pid:
            if there.point == "/":  # the kernel would only make it read-only, for everybody
                return "it is the root of that namespace"
            return namespace.unmount_in(placed.pid, [one.point for one in (*upon, there)])
        for one in upon:
            # The users of a cover are not ours to end: they keep their files.
            lazy = one.point == there.point and time.monotonic() >= self._kill_at
            code, output = run("umount", *(["--lazy"] if lazy else []), "--", one.point)
            if code and one in mounts.read():
                return output
        return self._umount(there)

    def _end(self, found: list[User]) -> None:
        # On a busy machine the first search for users may outlast their time: ask them first.
        kill = bool(self._asked) and time.monotonic() >= self._kill_at
        for one in found:
            if not one.spared and (kill or one.pid not in self._asked):
                log(f"{'killing' if kill else 'ending'} {one}")
                _send(one, signal.SIGKILL if kill else signal.SIGTERM)
                (self.killed if kill else self._asked).add(one.pid)

    def _umount(self, there: Mount) -> str:
        """Never given up: it may take effect for as long as it lives."""
        command = ["umount", "--", there.point]
        process = subprocess.Popen(
            command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT
        )
        # These errors: it has ended already.
        with contextlib.suppress(FileNotFoundError, ProcessLookupError), notes.locked(self._task):
            note, ticks = notes.read(self._task) or Note(), proctable.start_ticks(process.pid)
            notes.keep(self._task, replace(note, pid=process.pid, ticks=ticks))
        timeout = max(1.0, self._kill_at - time.monotonic()) if there.type in NETWORK else None
        try:
            output, _ = process.communicate(timeout=timeout)
        except subprocess.TimeoutExpired:
            log(f"{there.source} does not answer: its unwritten data is discarded")
            run("umount", "--force", "--", there.point)
            output, _ = process.communicate()
        return output.decode(errors="replace").strip()


def _who(placed: Placed, found: list[User]) -> str:
    """Whoever keeps it from being unmounted, as far as can be seen."""
    if inner := mounts.upon(placed.table if placed.pid else mounts.read(), placed.mount):
        return f"{inner[0].source} is mounted within, at {inner[0].point}"
    spared = [str(one) for one in found if one.spared]
    if spared:
        return f"{', '.join(spared)}, which Holdfast does not kill"
    return ", ".join(str(one) for one in found)


def _send(user: User, number: signal.Signals) -> None:
    """By its pidfd: its number may be somebody else's by now."""
    with contextlib.suppress(ProcessLookupError, PermissionError):
        process = pidfds.of(user.pid)
        try:
            pidfds.send_signal(process, number)
        finally:
            os.close(process)
