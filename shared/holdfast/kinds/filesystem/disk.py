"""A volume as a block device, for one mount: /dev/holdfast/<volume>.

By the kernel's nbd driver, else by FUSE and a loop device. What is attached is noted in /run
before it is done, so that any later run undoes just that.
"""

import os
import time
from pathlib import Path

from holdfast.kinds.filesystem import needs, notes, tuning
from holdfast.kinds.filesystem.files import unless_gone
from holdfast.kinds.filesystem.programs import last, run
from holdfast.kinds.filesystem.task import DEVICES, SOCKET, Problem, Task
from holdfast.kinds.volume.attaching import attach as attaching
from holdfast.kinds.volume.attaching import disk, sizing
from holdfast.kinds.volume.attaching.attachments import AttachError, Attachment, AttachmentStore
from holdfast.kinds.volume.attaching.in_use import users
from holdfast.local import absent, mounts
from holdfast.nbd_protocol import OPEN_ENDED

LINKS = Path(DEVICES)
SERVED_WITHIN = 30.0
"""Seconds: a data path that died is started again within some, and this perhaps sooner."""
RELEASED_WITHIN = 10.0
"""Seconds for the kernel to let go of a loop device that nobody has mounted any more."""
ASK_AGAIN = 0.05
_BLOCKS = Path("/sys/block")


class Disk:
    """The device of one volume at one mount point."""

    def __init__(self, task: Task) -> None:
        self.volume = task.volume
        self.link = LINKS / task.volume
        self._store = AttachmentStore(notes.folder(task))

    @property
    def uri(self) -> str:
        """Where NBD clients find it."""
        return attaching.uri_of(self.volume, os.environ.get(SOCKET, ""))

    @property
    def replicated(self) -> bool:
        """Whether a data path serves it; else it is a disk of this node."""
        return not disk.is_one(os.environ.get(SOCKET, ""))

    def attach(self) -> str:
        """The path of the device; the same if it is there. Raises Problem."""
        path = os.environ.get(SOCKET, "")
        lacking = needs.for_attaching() if self.replicated else ""  # also loads the modules
        try:
            with self._store.locked(self.volume):
                identity, export = self._identity(path), self.volume
                if self.replicated:
                    export += OPEN_ENDED  # only a FUSE file uses this name
                known = attaching.attach(self._store, self.volume, export, path, identity)
        except AttachError as error:
            raise Problem(f"{error.place}: {error.problem}; {error.cure}") from error
        if known is None:
            raise Problem(f"this node cannot attach a volume as a device: {lacking}")
        found = self._loop(known.path) if known.how == "file" else known.path
        if self.replicated:
            tuning.apply(found)
        LINKS.mkdir(exist_ok=True)
        new = self.link.with_name(f".{self.volume}.{os.getpid()}")
        new.symlink_to(found)
        new.replace(self.link)
        return found

    def grow(self) -> tuple[str, int]:
        """Give the device the volume's size; its path and that size. Raises Problem, OSError."""
        known, devices = self._known(), self._devices()
        if known is None or not devices:
            raise Problem("its device is not attached")
        if why := self.healthy():
            raise Problem(why)
        device = devices[0]
        present = sizing.device_size(device)
        size = self._size() if self.replicated else present
        if size <= present:
            return device, present
        cure = "it grows when its group is restarted or moved"
        try:
            (sizing.enlarge_loop if known.how == "file" else sizing.enlarge_nbd)(device, size)
        except OSError as error:
            raise Problem(f"{device} cannot grow in use ({error.strerror}): {cure}") from error
        if sizing.device_size(device) != size:
            raise Problem(f"the kernel keeps the size of {device}: {cure}")
        return device, size

    def _size(self) -> int:
        size = sizing.served_size(os.environ.get(SOCKET, ""), self.volume)
        if size is None:
            raise Problem(f"the data path at {self.uri} serves another volume")
        return size

    def healthy(self) -> str:
        """Why what is attached is not what this node serves now; "" if it is."""
        known = self._known()
        if known is None:
            return "its device was not attached by Holdfast"
        if not attaching.alive(known):
            return f"its device {known.path} is dead"
        try:
            identity = attaching.identity(Path(os.environ.get(SOCKET, "")))
        except OSError as error:
            return f"volume {self.volume} is not served here: {error.strerror}"
        return (
            "" if identity == known.identity else f"volume {self.volume} has been restarted since"
        )

    def disconnected(self) -> str:
        """The device, if its connection to the data path seems to have ended; else "".

        This only explains a failure: in a container, a sound connection can look the same.
        """
        known = self._known()
        if known is None or known.how == "disk":
            return ""
        if known.how == "file":
            return "" if attaching.alive(known) else next(iter(loops(known.path)), known.path)
        # The kernel names nbd-client for as long as the device is open, also after it has exited.
        with unless_gone():
            if Path(f"/proc/{known.pid}/cmdline").read_bytes():
                return ""
        return known.path

    def numbers(self) -> set[str]:
        """`major:minor` of the device, if it is attached. Raises Problem."""
        return {(_BLOCKS / Path(one).name / "dev").read_text().strip() for one in self._devices()}

    def left(self) -> str:
        """What there still is of it, in words; "" if nothing. Never waits. Raises Problem."""
        known = self._known()
        if known is None:
            return ""
        if found := self._devices():
            return f"{found[0]} is still attached"
        if known.how == "file" and mounts.at(mounts.read(), known.path):
            return f"FUSE still shows it at {known.path}"
        return ""

    def detach(self) -> None:
        """Nothing of it is left. Raises Problem: somebody uses it."""
        known = self._known()
        if known is None:
            return
        devices = self._devices()
        if self.link.is_symlink() and os.readlink(self.link) in devices:
            self.link.unlink()
        for device in devices if known.how != "disk" else ():
            tuning.reset(device)
        try:
            if known.how == "file":
                release_loops(known.path)
            with self._store.locked(self.volume):
                attaching.detach(self._store, known)
        except AttachError as error:
            raise Problem(f"{error.place}: {error.problem}; {error.cure}") from error

    def _known(self) -> Attachment | None:
        try:
            return self._store.read(self.volume)
        except AttachError as error:
            raise Problem(f"{error.place}: {error.problem}; {error.cure}") from error

    def _identity(self, path: str) -> str:
        deadline = time.monotonic() + SERVED_WITHIN
        while True:
            try:
                return attaching.identity(Path(path))
            except OSError as error:
                if not path or time.monotonic() > deadline:
                    raise Problem(
                        f"volume {self.volume} is not served on this node ({error.strerror}): is "
                        "it an earlier resource of this group?"
                    ) from error
            time.sleep(ASK_AGAIN)

    def _devices(self) -> list[str]:
        """The block devices that it has now: one, but for a start that was ended halfway."""
        known = self._known()
        if known is None:
            return []
        if known.how == "file":
            return loops(known.path)
        return [known.path] if attaching.alive(known) else []

    def _loop(self, file: str) -> str:
        if found := loops(file):
            return found[0]
        # Direct: what the kernel believes to be on the disk is then in the volume, and not in a
        # cache of its own.
        limit = f"--sizelimit={self._size()}"
        code, output = run("losetup", "--find", "--show", "--direct-io=on", limit, file)
        if code:
            raise Problem(f"no loop device is available: {last(output)}")
        return last(output)


def release_loops(file: str) -> None:
    """Detach the loop devices of a file, and wait until they are gone. Raises Problem."""
    deadline = time.monotonic() + RELEASED_WITHIN
    for one in loops(file):
        run("losetup", "--detach", one)  # once: afterwards the device may be somebody else's
    while found := loops(file):
        if time.monotonic() > deadline:
            who = "; ".join(users(Path(found[0]))) or "perhaps a mount in a container"
            raise Problem(f"{found[0]} is unmounted here, but still in use: {who}")
        time.sleep(ASK_AGAIN)


def loops(file: str) -> list[str]:
    """The loop devices that have this file behind them."""
    found = []
    for backing in absent.glob(_BLOCKS, "loop*/loop/backing_file"):
        with unless_gone():
            if os.fsdecode(backing.read_bytes()).rstrip("\n") == file:
                found.append(f"/dev/{backing.parents[1].name}")
    return sorted(found)
