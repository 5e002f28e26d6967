"""Unmounts a file system: what holds it is released, and its users are ended, then killed."""

import contextlib
import errno
import os
import shlex
import signal
import subprocess
import time

from holdfast.kinds.filesystem import (
    freezing,
    namespaces,
    notes,
    origin,
    remains,
    renewing,
    stacked,
    users,
)
from holdfast.kinds.filesystem.disk import Disk
from holdfast.kinds.filesystem.notes import Note, Seen
from holdfast.kinds.filesystem.programs import last, log, run
from holdfast.kinds.filesystem.remains import Remains
from holdfast.kinds.filesystem.stacked import Placed, Use
from holdfast.kinds.filesystem.task import Problem, Task
from holdfast.kinds.filesystem.users import User
from holdfast.local import mounts, pidfds, proctable, progress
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
    own = origin.find(task)
    if own and notes.read(task) is None:  # without a note, nothing would be confirmed below
        origin.remember(task, own[-1])
    if own and (note := notes.read(task)) and note.disk and not origin.displaced(task, own[0]):
        freezing.thaw(task.mountpoint)
    ending = _Ending(task)
    ending.unmount()
    note = notes.read(task)
    if note is not None:
        # A mount that was unmounted here has no users, and its id may be another's by now.
        ending.written_out(replace(note, mount=None) if own else note)
    if task.volume:
        Disk(task).detach()
    if note is not None:
        notes.forget(task)
    if ending.killed:
        log(f"{KILLED} pid {', '.join(map(str, sorted(ending.killed)))}")


class _Ending:
    """The holders of one file system, and how long they have."""

    def __init__(self, task: Task) -> None:
        span = USES * task.stop_timeout
        self._task = task
        self._until = time.monotonic() + span
        self._kill_at = time.monotonic() + ASKED * span
        self._asked, self._released = set[int](), set[str]()
        self._locked = dict[tuple[str, int], Placed]()
        """By namespace and id, the copies that cannot be unmounted."""
        self._points = {task.mountpoint}
        """Where the host had it mounted."""
        self.killed = set[int]()
        self._storage = progress.Progress(task.storage)
        self._storage.sample()

    def _overdue(self) -> bool:
        """The time that slow storage takes does not count: a killed user has to wait for that."""
        if self._asked or not self._task.binds:  # others may keep a bound folder's disk busy
            self._storage.sample()
        return time.monotonic() >= self._until + min(self._storage.busy, progress.LONGEST)

    def unmount(self, *, thorough: bool = False) -> Remains:
        """Take it out of the table of every namespace; what is left. Raises Problem: in use."""
        first, overdue = set[tuple[str, int]](), dict[tuple[str, int], str]()
        while (left := remains.find(self._task, thorough=thorough)).placed:
            for one in left.placed:  # a copy that has ended with its namespace is no reason
                if _key(one) in overdue:
                    raise Problem(overdue[_key(one)])
            first = first or set(map(_key, left.placed))
            free = [one for one in left.placed if _key(one) not in self._locked]
            # New namespaces make new copies for as long as the host has the mount.
            free.sort(key=lambda one: one.foreign and _key(one) not in first)
            why = self._release(free[0], left) if free else self._leave_namespace(left)
            if why and self._overdue():
                overdue[_key((free or left.placed)[0])] = why
            elif why:
                time.sleep(TRY_AGAIN)
        self._renew()  # the copies of a file system without a disk are no longer found
        return left

    def written_out(self, note: Note) -> None:
        """Wait until the kernel is through with it. Raises Problem.

        Who unmounts lazily leaves its users with a file system that is nowhere.
        """
        # The note ends when another disk gets the number, which can happen during this wait.
        while remains.busy(note) and notes.read(self._task):
            disk = note.disk
            if other := next((one for one in mounts.read() if one.device == disk), None):
                raise Problem(f"{note.device} is mounted at {other.point}, too: unmount it there")
            left = self.unmount(thorough=True)
            found = remains.lazy_users(note) or (left.search([]).users() if left.loops else [])
            uses = stacked.uses([], left.loops)
            if self._overdue() and (busy := remains.busy(note)):
                raise Problem(f"{self._task.name} is unmounted, but {busy}: {_who(found, uses)}")
            self._end(found)
            self._let_go(uses)
            time.sleep(TRY_AGAIN)

    def _release(self, placed: Placed, left: Remains) -> str:
        """Try once to unmount it, or else to end its use; why it is still there. Raises Problem."""
        note = notes.read(self._task)
        search = left.search([placed], alone=bool(self._task.volume))
        # Without a disk, nothing would show the users of a detached copy after the last unmount.
        unseen = left.device and not (note and note.disk) and placed is left.placed[-1]
        if found := left.search([]).users() if unseen else []:
            output = ""
        elif not (output := self._copy(placed) if placed.foreign else self._own(placed)):
            return ""
        found = found or search.users()
        if _key(placed) in self._locked:
            if not found:
                return ""
            del self._locked[_key(placed)]  # its users are ended while the copy still shows them
        uses = stacked.uses([placed], left.loops)
        self._end(found)
        self._let_go(uses)
        if not self._overdue():
            return f"{placed} is in use"
        if inner := [] if placed.foreign else mounts.upon(mounts.read(), placed.mount):
            return f"{placed} is in use: {inner[0].source} is mounted within, at {inner[0].point}"
        return f"{placed} is in use: {_who(found, uses, last(output))}"

    def _own(self, placed: Placed) -> str:
        """Unmount a mount of the host, and what is mounted upon it; why not. Raises Problem."""
        there, table = placed.mount, placed.space.table
        if over := mounts.hiding(table, there):
            raise Problem(f"{placed} is hidden by {over.source} at {over.point}: unmount that")
        for one in mounts.upon(table, there):
            # The users of another file system are not ours to end: they keep their files.
            lazy = time.monotonic() >= self._kill_at
            code, output = run("umount", *(["--lazy"] if lazy else []), "--", one.point)
            if code and one in mounts.read():
                return last(output)
        self._points.add(there.point)
        output = self._umount(there)
        return last(output) if Seen.of(there) in map(Seen.of, mounts.read()) else ""

    def _copy(self, placed: Placed) -> str:
        """Unmount a mount of another namespace; why not."""
        code = errno.EINVAL
        if not remains.unreachable(placed):
            upon = mounts.upon(placed.space.table, placed.mount)
            code = namespaces.unmount(placed.space, upon, placed.mount)
        if code == errno.EINVAL:
            self._locked[_key(placed)] = placed
        return os.strerror(code) if code else ""

    def _renew(self) -> bool:
        """Replace the mount points on which locked copies are; whether there were any."""
        folders, table = set(map(remains.folder_of, self._locked.values())), mounts.read()
        points = {one for one in self._points if renewing.folder_of(table, one) in folders}
        self._points -= points
        for point in points:
            log(f"replacing the folder {point}, so that other namespaces lose their copies")
            try:
                renewing.renew(point)
            except OSError as error:
                log(f"{point} cannot be replaced: {error.strerror}")
        return bool(points)

    def _leave_namespace(self, left: Remains) -> str:
        """Only locked copies are left. The last resort is to end a namespace; why one is there."""
        if self._renew():
            return ""
        placed = left.placed[0]
        if not self._copy(placed):
            return ""
        spaces = namespaces.find(descriptors=True)
        space = next((one for one in spaces if one.name == placed.space.name), None)
        if space is None:
            return ""
        how = f"keeps a locked copy at {placed.mount.point}"
        found = users.described((pid, how) for pid in space.pids)
        if space.bound:
            return f"{placed} cannot be unmounted: run `{shlex.join(space.unbind_command)}`"
        if not any(one.spared for one in found):  # else the others would be ended in vain
            self._end(found)
        return f"{placed} cannot be unmounted: {_who(found, [])}"

    def _let_go(self, uses: list[Use]) -> None:
        for one in uses:
            if one.release and (not one.late or time.monotonic() >= self._kill_at):
                if one.what not in self._released:
                    log(f"releasing: {one.what}")
                    self._released.add(one.what)
                one.release()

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


def _key(placed: Placed) -> tuple[str, int]:
    return placed.space.name, placed.mount.id


def _who(found: list[User], uses: list[Use], said: str = "") -> str:
    """Whoever keeps it from being unmounted, as far as can be seen, and the cure."""
    if spared := [str(one) for one in found if one.spared]:
        return f"{', '.join(spared)}, which Holdfast does not kill: end that use by hand"
    if found or uses:
        return ", ".join(map(str, found)) or "; ".join(map(str, uses))
    unseen = ", ".join(map(str, users.suspects()[:5]))
    perhaps = f"perhaps {unseen}" if unseen else "a reboot ends what only the kernel has"
    return "; ".join(filter(None, [said, "no holder is seen", perhaps]))


def _send(user: User, number: signal.Signals) -> None:
    """By its pidfd: its number may be somebody else's by now."""
    with contextlib.suppress(ProcessLookupError, FileNotFoundError, PermissionError):
        process = pidfds.of(user.pid)
        try:
            if proctable.start_ticks(user.pid) == user.ticks:
                pidfds.send_signal(process, number)
        finally:
            os.close(process)
