"""The files in which libvirt keeps a guest's UEFI variables and TPM state.

Their paths come from this node's definition alone. Their folders belong to the users of QEMU and
swtpm, so no link is followed there.
"""

import asyncio
import contextlib
import ctypes
import os
import pwd
import stat
import struct
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Literal
from xml.etree.ElementTree import Element

from holdfast.local.files import sync_folder

NVRAM = Path("/var/lib/libvirt/qemu/nvram")
TPM_STATES = Path("/var/lib/libvirt/swtpm")
LARGEST = 80 << 20
"""Bytes. The variables of an Arm guest take 64 MiB, nearly all of it padding."""
READ_TRIES = 5
Part = Literal["nvram", "tpm2", "tpm1.2"]
NAMES: dict[Part, str] = {"nvram": "UEFI variables", "tpm2": "TPM state", "tpm1.2": "TPM state"}
_PERMANENT_STATE: dict[Part, str] = {"tpm2": "tpm2-00.permall", "tpm1.2": "tpm-00.permall"}
_IN_MODIFY, _IN_MOVED_TO = 0x2, 0x80
_EVENT = struct.Struct("iIII")


def variables(definition: Element) -> Path | None:
    """The file of its UEFI variables; None if it has none, or they are no file."""
    nvram = definition.find("os/nvram")
    if nvram is not None and (source := nvram.find("source")) is not None:
        return Path(file) if (file := source.get("file")) else None
    if nvram is not None and (file := (nvram.text or "").strip()):
        return Path(file)
    uefi = ("os[@firmware='efi']", "os/loader[@type='pflash'][@readonly='yes']")
    stateless = definition.find("os/loader[@stateless='yes']") is not None
    if stateless or all(definition.find(path) is None for path in uefi):
        return None
    return NVRAM / f"{definition.findtext('name')}_VARS.fd"


def paths(definition: Element) -> dict[Part, Path]:
    """The file of each part that the guest has."""
    found: dict[Part, Path] = {"nvram": file} if (file := variables(definition)) else {}
    for backend in definition.iterfind("devices/tpm/backend[@type='emulator']"):
        part: Part = "tpm1.2" if backend.get("version") == "1.2" else "tpm2"
        usual = TPM_STATES / definition.findtext("uuid", "") / part
        source = backend.find("source")
        own = usual if source is None else Path(source.get("path", usual))
        is_file = source is not None and source.get("type") == "file"
        found[part] = own if is_file else own / _PERMANENT_STATE[part]
    return found


def read(files: Mapping[Part, Path]) -> dict[Part, bytes]:
    """Without what is absent, or was left blank by a power cut. Raises OSError."""
    contents = {part: _read_at_rest(file) for part, file in files.items()}
    return {part: content for part, content in contents.items() if content.strip(b"\0")}


def sync(file: Path) -> None:
    """Make the file durable, which neither QEMU nor every swtpm does. Raises OSError."""
    with _opened(file) as descriptor:
        os.fsync(descriptor)
    sync_folder(file.parent)


def put(file: Path, content: bytes, owner: int | str = 0) -> None:
    """Replace the file durably. At each start, libvirt gives a TPM's files to swtpm's user."""
    for folder in reversed(file.parents):
        if not folder.exists():
            folder.mkdir(mode=0o700)
            folder.chmod(0o711)
    new = file.with_name(f".{file.name}.holdfast")
    new.unlink(missing_ok=True)
    with open(os.open(new, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb") as opened:
        opened.write(content)
        opened.flush()
        if owner:
            os.fchown(opened.fileno(), _uid(owner), -1)
        os.fsync(opened.fileno())
    new.replace(file)
    sync_folder(file.parent)


def _uid(user: int | str) -> int:
    try:
        return user if isinstance(user, int) else pwd.getpwnam(user).pw_uid
    except KeyError:
        raise OSError(f"the user {user} of the domain's seclabel does not exist") from None


def _read_at_rest(file: Path) -> bytes:
    """QEMU writes variables in place, so only two equal readings show one moment."""
    before = None
    for _ in range(READ_TRIES):
        try:
            with _opened(file) as descriptor, open(descriptor, "rb", closefd=False) as opened:
                content = opened.read(LARGEST)
        except FileNotFoundError:
            return b""
        if content == before:
            return content
        before = content
    raise OSError(f"{file} keeps changing")


@contextlib.contextmanager
def _opened(file: Path) -> Iterator[int]:
    descriptor = os.open(file, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK)
    try:
        found = os.fstat(descriptor)
        if not stat.S_ISREG(found.st_mode) or found.st_size > LARGEST:
            raise OSError(f"{file} is not a plain file of at most {LARGEST >> 20} MiB")
        yield descriptor
    finally:
        os.close(descriptor)


class Changes:
    """Tells of writes to the files of all guests: the kernel allows a user few inotify queues."""

    def __init__(self) -> None:
        self._libc = ctypes.CDLL(None, use_errno=True)
        self._queue = -1
        self._events: list[tuple[int, asyncio.Event]] = []

    @contextlib.contextmanager
    def watch(self, files: Mapping[Part, Path], changed: asyncio.Event) -> Iterator[bool]:
        """Sets `changed` during the block, which is told whether all files can be watched."""
        loop = asyncio.get_running_loop()
        if self._queue < 0:  # never closed: that waits for the kernel, while a guest is paused
            self._queue = self._libc.inotify_init1(os.O_CLOEXEC | os.O_NONBLOCK)
        if self._queue >= 0:
            loop.add_reader(self._queue, self._wake)
        own = [(self._add(part, file), changed) for part, file in files.items()]
        self._events += own
        try:
            # A TPM in a file of its own is mapped into memory, of which inotify tells nothing.
            known = all(one == "nvram" or files[one].name == _PERMANENT_STATE[one] for one in files)
            yield known and all(watch >= 0 for watch, _ in own)
        finally:
            self._events = [one for one in self._events if one[1] is not changed]
            for watch in {one for one, _ in own} - {one for one, _ in self._events}:
                self._libc.inotify_rm_watch(self._queue, watch)
            if not self._events and self._queue >= 0:
                loop.remove_reader(self._queue)

    def _add(self, part: Part, file: Path) -> int:
        """swtpm writes a new file and renames it."""
        path, mask = (file, _IN_MODIFY) if part == "nvram" else (file.parent, _IN_MOVED_TO)
        return int(self._libc.inotify_add_watch(self._queue, os.fsencode(path), mask))

    def _wake(self) -> None:
        data, seen = os.read(self._queue, 65536), set()
        while data:
            watch, _, _, length = _EVENT.unpack_from(data)
            seen.add(watch)
            data = data[_EVENT.size + length :]
        for watch, changed in self._events:
            if watch in seen or -1 in seen:  # -1: events were lost
                changed.set()
