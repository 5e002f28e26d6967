"""Finds the mount namespaces of this host, and unmounts in them.

A namespace keeps its mounts for as long as a thread is in it, a process has a descriptor of it, or
it is bound to a file.
"""

import contextlib
import ctypes
import errno
import os
import signal
import sys
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from holdfast.kinds.filesystem.files import opened, unless_gone
from holdfast.local import mounts, proctable
from holdfast.local.mounts import Mount

_DETACH, _EXPIRE, _NO_FOLLOW = 2, 4, 8


@dataclass(slots=True)
class Namespace:
    """One mount namespace. `name` is the kernel's: `mnt:[4026531841]`."""

    name: str
    files: tuple[str, ...]
    """Entering these one after another leads there. Empty: this process is there."""
    table: Sequence[Mount] = ()
    viewer: str = ""
    """The entry of /proc whose view the table is; "": it was read from within."""
    pids: set[int] = field(default_factory=set)
    """The processes that are in the namespace, or have a descriptor of it."""
    bound: str = ""
    """A file to which it is bound."""
    fallback: tuple[str, ...] = ()
    """Like `files`, but through the file or descriptor that keeps the namespace without members."""

    @property
    def unbind_command(self) -> tuple[str, ...]:
        """The unmount is lazy, because each search for namespaces has the file open briefly."""
        return "umount", "--lazy", self.bound

    def __str__(self) -> str:
        kept = f"bound to {self.bound}" if self.bound else f"of process {min(self.pids)}"
        return f"the mount namespace {kept}"


def find(*, descriptors: bool = False) -> list[Namespace]:
    """All with their tables, this process's first. Raises OSError.

    `descriptors`: also those that only a descriptor keeps, for which all open files are read.
    """
    own = Namespace(os.readlink("/proc/self/ns/mnt"), (), mounts.read(), "self")
    found, jailed = {own.name: own}, dict[str, str]()
    for pid in proctable.pids():
        for entry in threads(pid):
            with unless_gone():
                name = os.readlink(file := f"/proc/{entry}/ns/mnt")
                one = found.setdefault(name, Namespace(name, (file,)))
                one.pids.add(pid)
                # A process in a root of its own is shown only the mounts below that root.
                if not one.table and os.readlink(f"/proc/{entry}/root") == "/":
                    one.table = mounts.read(Path("/proc", entry, "mountinfo"))
                    one.files, one.viewer = (file,), entry if one.table else ""
                jailed[name] = entry
        for name, file in _open_namespaces(pid) if descriptors else ():
            one = found.setdefault(name, Namespace(name, (file,)))
            one.pids.add(pid)
            one.fallback = one.fallback or (file,)
    every = list(found.values())
    for one in every:  # grows by those that are bound
        if not one.table:
            _read_within(one, jailed.get(one.name, ""))
        for mount in one.table:
            if mount.type == "nsfs" and mount.root.startswith("mnt:"):
                files = (*one.files, mount.point)
                kept = found.setdefault(mount.root, Namespace(mount.root, files))
                if not kept.bound:
                    kept.fallback = files
                    every.append(kept)
                kept.bound = mount.point
    return [one for one in found.values() if one.table]


def threads(pid: int) -> list[str]:
    """The entries of /proc for a process: each thread can have a namespace and files of its own."""
    with unless_gone():
        return os.listdir(f"/proc/{pid}/task")
    return []


def unmount(namespace: Namespace, upon: Sequence[Mount], mount: Mount) -> int:
    """Unmount there, after detaching what is mounted upon it; the errno, or 0."""

    def act() -> bytes:
        for one in upon:
            with contextlib.suppress(OSError):  # the last call tells
                _umount(one.point, _DETACH)
        _umount(mount.point, 0)
        return b""

    try:
        _within(namespace, act)
    except OSError as error:
        return error.errno or errno.EIO
    return 0


def locked(namespace: Namespace, mount: Mount) -> bool:
    """Whether the kernel lets nobody unmount it, as in a namespace that an ordinary user made."""

    def act() -> bytes:
        os.open(mount.point, os.O_PATH)  # a mount in use does not expire: nothing is changed
        _umount(mount.point, _EXPIRE)
        return b""

    try:
        _within(namespace, act)
    except OSError as error:
        return error.errno == errno.EINVAL
    return False


def _open_namespaces(pid: int) -> Iterator[tuple[str, str]]:
    kernels = os.stat("/proc/self/ns/mnt").st_dev
    device = f"{os.major(kernels)}:{os.minor(kernels)}"
    with unless_gone():
        for number in os.listdir(f"/proc/{pid}/fd"):
            with unless_gone():
                name = os.readlink(link := f"/proc/{pid}/fd/{number}")
                if name.startswith("mnt:["):
                    yield name, link
                # So reads one that was opened by a file to which it is no longer bound.
                elif name == "/" and (file := opened(link)) and file.device == device:
                    yield f"mnt:[{file.inode}]", link


def _read_within(namespace: Namespace, member: str) -> None:
    """Without the right to enter, the partial view of a member must do."""
    proc = os.open("/proc", os.O_PATH | os.O_CLOEXEC)

    def act() -> bytes:
        with open(os.open("self/mountinfo", os.O_RDONLY, dir_fd=proc), "rb") as file:
            return file.read()

    try:
        with unless_gone():
            namespace.table = mounts.parse(os.fsdecode(_within(namespace, act)))
    finally:
        os.close(proc)
    if member and not namespace.table:
        with unless_gone():
            namespace.table = mounts.read(Path("/proc", member, "mountinfo"))
            namespace.viewer = member


def _within(namespace: Namespace, act: Callable[[], bytes]) -> bytes:
    """Call `act` in that namespace, and return its result. Raises OSError.

    By system calls in a child, since a container's own programs must not be run with our rights.
    """
    reading, writing = os.pipe()
    with open(reading, "rb") as answer:
        with open(writing, "wb") as pipe:
            if not (child := os.fork()):
                code = errno.EIO
                try:
                    # Another stop may be ending the members of that namespace.
                    signal.signal(signal.SIGTERM, signal.SIG_IGN)
                    sys.meta_path.clear()  # a lazy import would run that container's code
                    _enter(namespace)
                    pipe.write(act())
                    pipe.flush()
                    code = 0
                except OSError as error:
                    code = error.errno or code
                finally:
                    os._exit(code)
        said = answer.read()
    if code := os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]):
        code = code if code > 0 else errno.ENOMEM  # it was killed
        raise OSError(code, os.strerror(code))
    return said


def _enter(namespace: Namespace) -> None:
    try:
        _enter_through(namespace.files, namespace.name, namespace.viewer)
    except FileNotFoundError, ProcessLookupError, PermissionError:  # the member may have ended
        if namespace.fallback in ((), namespace.files):
            raise
        _enter_through(namespace.fallback, namespace.name)


def _enter_through(files: tuple[str, ...], name: str, viewer: str = "") -> None:
    root = os.open(f"/proc/{viewer}/root", os.O_PATH) if viewer else None
    for file in files:
        descriptor = os.open(file, os.O_RDONLY | os.O_NONBLOCK | os.O_NOCTTY)
        last = file is files[-1]
        if last and f"mnt:[{os.fstat(descriptor).st_ino}]" != name:
            raise ProcessLookupError(errno.ESRCH, "it has ended")
        os.setns(descriptor, os.CLONE_NEWNS)
    if root is not None:
        os.fchdir(root)
        os.chroot(".")


def _umount(point: str, flags: int) -> None:
    if ctypes.CDLL(None, use_errno=True).umount2(os.fsencode(point), flags | _NO_FOLLOW):
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
