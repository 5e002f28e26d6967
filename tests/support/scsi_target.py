"""A logical unit with persistent reservations, behind the bytes of SCSI, for nodes without one."""

import errno
import struct
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager

from holdfast.storage_replication.shell.drivers.base import VolumeProblem
from holdfast.storage_replication.shell.drivers.san.unit import Conflict, Unsupported


class Target:
    """SPC-4, 5.13, as far as the driver goes: keys by path, and which holds the reservation."""

    def __init__(self) -> None:
        self.keys: dict[str, int] = {}
        self.holder: str | None = None
        self.generation = 0
        self.first = bytes(range(256)) * 2
        self.protected = False
        self.written: list[str] = []
        """By which paths, in order."""

    def may_write(self, node: str) -> bool:
        """Write exclusive, registrants only."""
        return self.holder is None or any(path.startswith(node) for path in self.keys)

    def command(self, path: str, cdb: bytes, out: bytes, room: int) -> bytes:
        """What it answers. Raises Conflict, Unsupported."""
        match cdb[0], cdb[1]:
            case 0x5E, 0x00:
                body = b"".join(struct.pack(">Q", key) for key in self.keys.values())
            case 0x5E, 0x01:
                held = self.keys[self.holder] if self.holder else 0
                body = struct.pack(">Q4xxB2x", held, 5) if self.holder else b""
            case 0x5F, action:
                assert struct.unpack(">I", cdb[5:9]) == (len(out),) == (24,)
                assert action == 0x00 or cdb[2] == 5
                key, other = struct.unpack(">QQ", out[:16])
                self._order(path, action, key, other)
                return b""
            case 0x35, _:
                return b""
            case 0x25, _:
                return struct.pack(">II", 8191, len(self.first))
            case 0x28, _:
                return self.first[:room]
            case 0x2A, _:
                if self.protected:
                    raise OSError(errno.EIO, "the storage exports this disk read-only")
                if self.holder is not None and path not in self.keys:
                    raise Conflict
                assert out == self.first, "what was there is changed"
                self.written.append(path)
                return b""
            case _:
                raise Unsupported
        answer = struct.pack(">II", self.generation, len(body)) + body
        return answer[: min(room, *struct.unpack(">H", cdb[7:9]))]

    def _order(self, path: str, action: int, key: int, other: int) -> None:
        if self.keys.get(path, 0) != key:
            raise Conflict
        if action == 0x00:
            self.generation += 1
            self.keys[path] = other
            if not other:
                self._remove(path)
            return
        if not key:
            raise Conflict
        if action == 0x01:
            if self.holder not in (None, path):
                raise Conflict
            self.holder = path
        elif action == 0x05:
            found = [name for name, one in self.keys.items() if one == other]
            if not found:
                raise Conflict
            self.generation += 1
            takes_over = self.holder in found
            for name in found:
                if name != path:
                    self._remove(name)
            if takes_over:
                self.holder = path
        else:
            raise Unsupported

    def _remove(self, path: str) -> None:
        self.keys.pop(path, None)
        if self.holder == path:
            self.holder = None


class Reached:
    """How one node reaches it. `before` is called before each command of it, `after` after it."""

    def __init__(self, target: Target, node: str, paths: int) -> None:
        self._paths = [Path(target, f"{node}{n}", self) for n in range(paths)]
        self.down: set[str] = set()
        self.used = False
        self.number = "naa.1"
        self.before: Callable[[], None] = lambda: None
        self.after: Callable[[], None] = lambda: None

    def about(self) -> tuple[int, str]:
        """Of the one that it is."""
        self.paths()
        return 4 << 20, self.number

    def paths(self) -> Sequence[Path]:
        """Those that are not down."""
        if found := [one for one in self._paths if one.name not in self.down]:
            return found
        raise OSError(errno.EIO, "no path to the storage works")

    def multipath(self) -> None:
        """The kernel's multipath is left to the lab."""

    def users(self) -> list[str]:
        """As `used` says."""
        return ["mounted at /mnt"] if self.used else []

    @contextmanager
    def unused(self) -> Iterator[None]:
        """Unless something on the node has it mounted."""
        if self.used:
            raise VolumeProblem("it is still in use")
        yield


class Path:
    """`unit.Path`."""

    def __init__(self, target: Target, name: str, node: Reached) -> None:
        self.name, self._target, self._node = name, target, node

    def run(self, command: bytes, *, out: bytes = b"", room: int = 0) -> bytes:
        """As a disk does."""
        self._node.before()
        try:
            return self._target.command(self.name, command, out, room)
        finally:
            self._node.after()
