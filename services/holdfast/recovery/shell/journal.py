"""The journal: each group's state, plan and footprints, and the lease's end, across restarts.

An entry that the disk refuses goes to `/run` until the next boot. That is enough to stop groups,
and to know so after a restart of recovery: the state of an earlier boot is void anyway. Each such
entry carries the digest of the file that it replaces, and is ignored once that file has changed.
"""

import contextlib
import hashlib
import logging
from pathlib import Path

import msgspec

from holdfast.config.model import Resource
from holdfast.errors import HoldfastError
from holdfast.local.disk_reserve import store_json
from holdfast.local.files import replace_atomically
from holdfast.recovery.core.state import GroupState
from holdfast.workloads.footprint import Footprint

VOLATILE_ROOT = Path("/run/holdfast")
_DIGEST_BYTES = 32
_log = logging.getLogger("holdfast.recovery")


class Volatile:
    """For the files of one folder, which is the only one of that name on this machine."""

    def __init__(self, folder: Path) -> None:
        name = hashlib.sha256(str(folder.absolute()).encode()).hexdigest()[:16]
        self._folder = VOLATILE_ROOT / name

    def store(self, instead_of: Path, content: bytes, before: bytes) -> bool:
        """`before`: what was on disk last. False if there is no such place, or it is not ours."""
        try:
            self._folder.mkdir(mode=0o700, parents=True, exist_ok=True)
            replace_atomically(self._folder / instead_of.name, _digest(before) + content)
        except OSError:
            return False
        return True

    def load(self, instead_of: Path) -> bytes | None:
        """What is newer than the file, if anything is."""
        try:
            found = (self._folder / instead_of.name).read_bytes()
        except OSError:
            return None
        digest, content = found[:_DIGEST_BYTES], found[_DIGEST_BYTES:]
        try:
            return content if _digest(instead_of.read_bytes()) == digest else None
        except OSError:
            return content  # nothing newer can have been written there

    def forget(self, instead_of: Path) -> None:
        """The file is the newest again."""
        with contextlib.suppress(OSError):
            (self._folder / instead_of.name).unlink()
            self._folder.rmdir()


def _digest(content: bytes) -> bytes:
    return hashlib.sha256(content.rstrip()).digest()


class JournalError(HoldfastError):
    """The journal cannot be read or written; without it nothing may be started (I9)."""


class StoredLease(msgspec.Struct, frozen=True, kw_only=True):
    """The lease as last renewed; only of use in the same boot, whose clock it is in."""

    boot: str = ""
    term: int = 0
    since: float = 0.0
    """When it was acquired; it has lasted without a gap."""
    valid_until: float = 0.0


class StoredFootprint(msgspec.Struct, frozen=True, kw_only=True):
    """The footprint of one start of a resource, which `boot` and `token` identify."""

    boot: str
    token: str = ""
    footprint: Footprint = Footprint()
    before: Footprint | None = None
    """What was in the claimed places before the start. None: those are not read any more."""
    started: bool = False


class Journal:
    """The folder `<state>/recovery`."""

    def __init__(self, folder: Path) -> None:
        """Make the folders. Raises JournalError."""
        self._groups = folder / "groups"
        self._lease = folder / "lease.json"
        self.logs = folder / "log"
        self.screenshots = folder / "screenshots"
        self._volatile = Volatile(folder)
        self._unstored: dict[Path, str] = {}
        self._deferred: set[Path] = set()
        self._stored: dict[Path, bytes] = {}
        """What is on disk, as far as is known."""
        try:
            self._groups.mkdir(parents=True, exist_ok=True)
            self.logs.mkdir(exist_ok=True)
        except OSError as error:
            raise _failed(folder, "cannot be made", error) from error

    def load(self, group: str) -> GroupState | None:
        """The stored state; None if there is none, or none that can be read (it is set aside)."""
        path = self._groups / f"{group}.json"
        try:
            return msgspec.json.decode(self._read(path), type=GroupState)
        except FileNotFoundError:
            return None
        except OSError as error:
            raise _failed(path, "cannot be read", error) from error
        except msgspec.DecodeError as error:
            aside = path.with_suffix(".corrupt")
            path.replace(aside)
            _log.critical(
                "%s: not a journal entry (%s); kept as %s. The group's resources will be looked "
                "for and stopped before it is called stopped",
                path,
                error,
                aside,
            )
            return None

    def store(self, state: GroupState, *, defer: bool = False) -> None:
        """It survives our death when this returns; see `problem`. Raises JournalError.

        `defer`: without waiting for the disk, if `/run` takes it. The caller stores it again later.
        """
        path, content = self._groups / f"{state.group}.json", msgspec.json.encode(state)
        if defer and self._volatile.store(path, content, self._stored.get(path, b"")):
            self._deferred.add(path)
        else:
            self._store(path, content, sync=True)

    def problem(self, group: str) -> str:
        """Why the state that was stored last would not survive the host: nothing may be started."""
        return self._unstored.get(self._groups / f"{group}.json", "")

    def _store(self, path: Path, content: bytes, *, sync: bool) -> None:
        try:
            store_json(path, content, sync=sync)
        except OSError as error:
            failed = _failed(path, "cannot be written", error)
            if not self._volatile.store(path, content, self._stored.get(path, b"")):
                raise failed from error
            if path not in self._unstored:
                _log.critical("%s. Until then it is kept in memory, and nothing starts", failed)
            self._unstored[path] = f"the journal cannot be written: {failed.problem}"
        else:
            self._stored[path] = content
            if self._unstored.pop(path, "") or path in self._deferred:
                self._deferred.discard(path)
                self._volatile.forget(path)

    def _read(self, path: Path) -> bytes:
        newer = self._volatile.load(path)
        with contextlib.suppress(OSError):
            self._stored[path] = path.read_bytes()
        return newer or path.read_bytes()

    def planned(self) -> list[str]:
        """The groups whose configuration is kept. Raises JournalError."""
        try:
            return sorted(path.stem for path in self._groups.iterdir() if path.suffix == ".plan")
        except FileNotFoundError:
            return []
        except OSError as error:
            raise _failed(self._groups, "cannot be read", error) from error

    def load_plan(self, group: str) -> dict[str, Resource]:
        """The configuration that was kept last, in starting order; empty if none can be read."""
        path = self._plan(group)
        try:
            return msgspec.json.decode(path.read_bytes(), type=dict[str, Resource])
        except FileNotFoundError:
            return {}
        except OSError as error:
            raise _failed(path, "cannot be read", error) from error
        except msgspec.DecodeError as error:
            _log.critical(
                "%s: not a plan (%s): what it named is not stopped from here", path, error
            )
            return {}

    def store_plan(self, group: str, resources: dict[str, Resource]) -> None:
        """Durable when it returns. Raises JournalError."""
        path, content = self._plan(group), msgspec.json.encode(resources)
        try:
            if not path.exists() or path.read_bytes().rstrip() != content:
                store_json(path, content)
        except OSError as error:
            raise _failed(path, "cannot be written", error) from error

    def forget_plan(self, group: str) -> None:
        """All of it was seen to be stopped, and the file does not have it run here."""
        self._plan(group).unlink(missing_ok=True)
        (self._groups / f"{group}.accepted").unlink(missing_ok=True)
        self.seen(group).unlink(missing_ok=True)
        for path in self._groups.glob(f"{group}.*.footprint*"):
            path.unlink(missing_ok=True)

    def seen(self, group: str) -> Path:
        """The file for what the group's units were seen to write and read."""
        return self._groups / f"{group}.seen"

    def _plan(self, group: str) -> Path:
        return self._groups / f"{group}.plan"

    def load_footprint(self, name: str) -> StoredFootprint | None:
        """The footprint of `GROUP.RESOURCE`; None if there is none that can be read."""
        try:
            return msgspec.json.decode(self._read(self._footprint(name)), type=StoredFootprint)
        except OSError, msgspec.DecodeError:
            return None

    def store_footprint(self, name: str, footprint: StoredFootprint) -> None:
        """Not synced, as a new boot has no use for it. Raises JournalError."""
        self._store(self._footprint(name), msgspec.json.encode(footprint), sync=False)

    def _footprint(self, name: str) -> Path:
        return self._groups / f"{name}.footprint"

    def load_lease(self) -> StoredLease:
        """The stored lease; an empty one if there is none that can be read."""
        try:
            return msgspec.json.decode(self._read(self._lease), type=StoredLease)
        except OSError, msgspec.DecodeError:
            return StoredLease()

    def store_lease(self, lease: StoredLease) -> None:
        """Survives our death; a new boot has no use for it, so it is not synced."""
        self._store(self._lease, msgspec.json.encode(lease), sync=False)


def _failed(path: Path, what: str, error: OSError) -> JournalError:
    return JournalError(
        f"{what}: {error.strerror or error}",
        place=str(path),
        cure="free space on its disk, and let the service's user own the state folder",
    )
