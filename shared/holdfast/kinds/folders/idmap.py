"""Bind mounts that translate user and group ids: see "ID-mapped mounts" in mount_setattr(2).

They are made by system calls, because `mount` can make them only from util-linux 2.39 on.
"""

import contextlib
import ctypes
import errno
import os
import select
import struct
import subprocess
from collections.abc import Iterator, Mapping
from pathlib import Path

from holdfast.kinds.filesystem.task import Problem
from holdfast.kinds.folders import ids
from holdfast.kinds.folders.task import Task, Translation
from holdfast.local import mounts

UNSHARE_WITHIN = 10.0
MOST_LINES, MOST_BYTES = 340, 4095
"""Of a uid_map: user_namespaces(7)."""
_LIBC = ctypes.CDLL(None, use_errno=True)
_OPEN_TREE, _MOVE_MOUNT, _MOUNT_SETATTR = 428, 429, 442  # the same on all 64-bit systems in use
_AT_FDCWD, _AT_EMPTY_PATH = -100, 0x1000
_OPEN_TREE_CLONE, _MOVE_MOUNT_F_EMPTY_PATH, _MOUNT_ATTR_IDMAP = 1, 4, 0x100000
_TRIAL = Translation(users={1: 2, 2: 1})


def unsupported(translation: Translation = _TRIAL) -> str:
    """Why this node cannot translate ids; "" if it can, or if that is unknown. Changes nothing.

    The trial is a mount of `/` that is never attached.
    """
    try:
        with _detached("/", translation):
            return ""
    except OSError as error:
        root = mounts.at(mounts.read(), "/")
        # The type of `/` may be the reason, and says nothing about the volume's.
        other_type = root is None or root.type not in ("ext4", "xfs")
        passing = error.errno in (errno.EAGAIN, errno.EMFILE, errno.ENFILE, errno.ENOMEM)
        if passing or (error.errno == errno.EINVAL and other_type):
            return ""
        return error.strerror or str(error)


def unable(task: Task) -> str:
    """Why this node could not give the folders their owners, with the cure; "" if it could."""
    try:
        translation = ids.translation(task)
        why = unsupported(translation) if translation.needed else ""
        return why and _refusal(task, why)
    except ids.Unanswered:
        return ""
    except Problem as error:
        return str(error)


def bind(task: Task, translation: Translation, source: str, point: str) -> None:
    """As `mount --bind`, with translated ids. Raises Problem, OSError."""
    os.stat(source)  # a missing folder is no matter of ids
    with contextlib.ExitStack() as stack:
        try:
            tree = stack.enter_context(_detached(source, translation))
        except OSError as error:
            raise Problem(_refusal(task, error.strerror or str(error))) from error
        _call(_MOVE_MOUNT, tree, b"", _AT_FDCWD, os.fsencode(point), _MOVE_MOUNT_F_EMPTY_PATH)


def _refusal(task: Task, why: str) -> str:
    return (
        f"this node has other user or group ids than the volume, and cannot translate them ({why}):"
        f" {ids.renumbering(task)}"
    )


@contextlib.contextmanager
def _detached(source: str, translation: Translation) -> Iterator[int]:
    """The descriptor of a bind mount that is not attached yet. Raises OSError."""
    with contextlib.ExitStack() as stack:
        stack.callback(os.close, namespace := _user_namespace(translation))
        attributes = struct.pack("=4Q", _MOUNT_ATTR_IDMAP, 0, 0, namespace)
        try:
            flags = _OPEN_TREE_CLONE | os.O_CLOEXEC
            tree = _call(_OPEN_TREE, _AT_FDCWD, os.fsencode(source), flags)
            stack.callback(os.close, tree)
            _call(_MOUNT_SETATTR, tree, b"", _AT_EMPTY_PATH, attributes, len(attributes))
        except OSError as error:
            need = "idmapped mounts need Linux 5.12 or RHEL 9.3, and ext4 or XFS"
            raise OSError(error.errno, f"{error.strerror}; {need}") from error
        yield tree


def _user_namespace(translation: Translation) -> int:
    """The descriptor of a new one, whose inner ids are the volume's. Raises OSError."""
    maps = {"uid_map": _map(translation.users), "gid_map": _map(translation.groups)}
    pipe, command = subprocess.PIPE, ["unshare", "--user", "sh", "-c", "echo; read -r _"]
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=subprocess.STDOUT) as holder:
        try:
            assert holder.stdout is not None
            waiting = select.poll()
            waiting.register(holder.stdout, select.POLLIN)
            if not waiting.poll(1000 * UNSHARE_WITHIN):
                raise OSError(errno.EAGAIN, "`unshare --user` hangs")
            if (said := holder.stdout.readline()) != b"\n":
                said_text = said.decode(errors="replace").strip()
                raise OSError(errno.EPERM, f"{said_text}; see `sysctl user.max_user_namespaces`")
            for name, text in maps.items():
                Path(f"/proc/{holder.pid}/{name}").write_bytes(text)
            return os.open(f"/proc/{holder.pid}/ns/user", os.O_RDONLY | os.O_CLOEXEC)
        finally:
            holder.kill()


def _map(moved: Mapping[int, int]) -> bytes:
    lines = [b"%d %d %d\n" % extent for extent in ids.extents(moved)]
    if len(lines) > MOST_LINES or sum(map(len, lines)) > MOST_BYTES:
        raise OSError(errno.E2BIG, "more ids differ than the kernel can translate")
    return b"".join(lines)


def _call(number: int, *arguments: int | bytes) -> int:
    words = (ctypes.c_long(one) if isinstance(one, int) else one for one in (number, *arguments))
    result: int = _LIBC.syscall(*words)
    if result < 0:
        raise OSError(code := ctypes.get_errno(), os.strerror(code))
    return result
