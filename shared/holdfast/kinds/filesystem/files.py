"""Tells on which mount the files of other processes lie, without waiting for any file system."""

import array
import contextlib
import ctypes
import errno
import fcntl
import os
import socket
import struct
from collections.abc import Container, Iterator
from dataclasses import dataclass
from pathlib import Path

from holdfast.local import pidfds

_LIBC = ctypes.CDLL(None, use_errno=True)
_STATX_SIZE, _STATX_INODE, _STATX_DEVICE = 256, 32, 136
_ASK_INODE, _ASK_MOUNT = 0x100, 0x1000
_CWD, _FOLLOW = -100, 0x400  # AT_FDCWD, AT_SYMLINK_FOLLOW
_CACHED = 0x800 | 0x4000  # AT_NO_AUTOMOUNT, AT_STATX_DONT_SYNC
_SIOCUNIXFILE, _SO_PEEK_OFF = 0x89E0, 42
_MOST_SENT = 253
"""Descriptors in one message."""
OWN_LACK = (errno.EMFILE, errno.ENFILE, errno.ENOMEM, errno.EAGAIN)


@dataclass(frozen=True, slots=True)
class Opened:
    """A file or folder that a process holds: the id of its mount, `major:minor`, and its inode."""

    mount: int
    device: str
    inode: int


@contextlib.contextmanager
def unless_gone() -> Iterator[None]:
    """Skip what has just ended, or is hidden from root. A lack of memory, descriptors or processes
    is raised: a search that could not be made has not found that nothing is there."""
    try:
        yield
    except OSError as error:
        if error.errno in OWN_LACK:
            raise


def read(path: str) -> str:
    """A file of /proc. A search reads thousands, and pathlib is slow at that."""
    with open(path, "rb", buffering=0) as file:
        return os.fsdecode(file.read())


def opened(link: Path | str, listed: Container[int] = ()) -> Opened | None:
    """What a link of /proc leads to, unless the id of its mount is listed. Raises OSError."""
    with unless_gone():
        if not os.readlink(link).startswith("/"):  # a socket or a pipe
            return None
        # Without a descriptor: another stop would take this process for a user, and end it.
        path, about = os.fsencode(link), ctypes.create_string_buffer(_STATX_SIZE)
        if _mount_by_handle(path) in listed:
            return None
        # Not stat, which waits for a server that hangs.
        if _LIBC.statx(_CWD, path, _CACHED, _ASK_INODE | _ASK_MOUNT, about):
            raise OSError(code := ctypes.get_errno(), os.strerror(code), link)
        (answered,) = struct.unpack_from("=I", about)
        (inode,) = struct.unpack_from("=Q", about, _STATX_INODE)
        major, minor, mount = struct.unpack_from("=IIQ", about, _STATX_DEVICE)
        if not answered & _ASK_MOUNT:  # before Linux 5.8
            mount = _mount_by_descriptor(path)
        return None if mount in listed else Opened(mount, f"{major}:{minor}", inode)
    return None


def _mount_by_handle(path: bytes) -> int:
    """The id of a file's mount; -1 if its file system has no handles. Unlike statx, this waits
    for no lock of a cluster file system. The call fails for lack of room, but gives the id."""
    handle, mount = (ctypes.c_uint * 2)(), ctypes.c_int(-1)
    _LIBC.name_to_handle_at(_CWD, path, handle, ctypes.byref(mount), _FOLLOW)
    return mount.value


def _mount_by_descriptor(path: bytes) -> int:
    fd = os.open(path, os.O_PATH | os.O_CLOEXEC)
    try:
        return int(field(read(f"/proc/self/fdinfo/{fd}"), "mnt_id"))
    finally:
        os.close(fd)


def field(about: str, name: str) -> str:
    """A value in the text of an fdinfo; "" if it has none. Pure."""
    return f"\n{about}".partition(f"\n{name}:")[2].partition("\n")[0].strip()


def registered(about: str) -> list[str]:
    """The files that the fdinfo of an io_uring names. Older kernels leave the folder out. Pure."""
    lines = about.partition("\nUserFiles:")[2].partition("\nUserBufs:")[0].split("\n")[1:]
    return [name for line in lines if (name := line.partition(": ")[2]) != "<none>"]


@contextlib.contextmanager
def of_socket(pid: int, number: int, *, sent: bool) -> Iterator[list[tuple[str, Path]]]:
    """Links to the file that a Unix socket is bound to and, with `sent`, to the files in its next
    message, which stays unread. Each comes with words for its use. Raises OSError."""
    with contextlib.ExitStack() as stack:
        stack.callback(os.close, process := pidfds.of(pid))
        theirs = stack.enter_context(socket.socket(fileno=pidfds.descriptor(process, number)))
        found = []
        with unless_gone():
            found.append(("has the socket {}", fcntl.ioctl(theirs, _SIOCUNIXFILE)))
        if sent:
            found += [("was sent {}", one) for one in _peeked(theirs)]
        for _, one in found:
            stack.callback(os.close, one)
        yield [(how, Path(f"/proc/self/fd/{one}")) for how, one in found]


def _peeked(theirs: socket.socket) -> list[int]:
    numbers = array.array("i")
    with unless_gone(), contextlib.suppress(BlockingIOError):
        if theirs.getsockopt(socket.SOL_SOCKET, _SO_PEEK_OFF) < 0:  # else a peek moves the offset
            flags = socket.MSG_PEEK | socket.MSG_DONTWAIT | socket.MSG_CMSG_CLOEXEC
            for _, kind, data in theirs.recvmsg(65_536, 8 * _MOST_SENT, flags)[1]:
                if kind == socket.SCM_RIGHTS:
                    numbers.frombytes(data)
    return list(numbers)
