"""What the hands remember across restarts: one file per group, and the lease's end."""

import contextlib
import logging
from pathlib import Path

import msgspec

from holdfast.config.model import Resource
from holdfast.errors import HoldfastError
from holdfast.local.disk_reserve import store_json
from holdfast.recovery.state import GroupState
from holdfast.recovery.volatile import Volatile
from holdfast.workloads.footprint import Footprint

_log = logging.getLogger("holdfast.recovery")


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
        self._volatile = Volatile(folder)
        self._unstored: dict[Path, str] = {}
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

    def store(self, state: GroupState) -> None:
        """It survives our death when this returns; see `problem`. Raises JournalError."""
        self._store(self._groups / f"{state.group}.json", msgspec.json.encode(state), sync=True)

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
            if self._unstored.pop(path, ""):
                self._volatile.forget(path)

    def _read(self, path: Path) -> bytes:
        newer = self._volatile.load(path)
        with contextlib.suppress(OSError):
            self._stored[path] = path.read_bytes()
        return newer or path.read_bytes()

    def planned(self) -> list[str]:
        """The groups whose configuration is kept. Raises JournalError."""
        try:
            return sorted(path.stem for path in self._groups.glob("*.plan"))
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
        for path in self._groups.glob(f"{group}.*.footprint*"):
            path.unlink(missing_ok=True)

    def _plan(self, group: str) -> Path:
        return self._groups / f"{group}.plan"

    def load_footprint(self, name: str) -> StoredFootprint | None:
        """The footprint of `GROUP.RESOURCE`; None if there is none that can be read."""
        try:
            return msgspec.json.decode(self._read(self._footprint(name)), type=StoredFootprint)
        except (OSError, msgspec.DecodeError):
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
        except (OSError, msgspec.DecodeError):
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
