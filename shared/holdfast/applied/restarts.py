"""Restarts that a configuration needs: each service reports its own, and is asked for it.

Both are files in the place's state folder, which all of its services share. A service ends only if
it needs the restart, and its supervisor starts it again.
"""

import contextlib
from collections.abc import Collection
from pathlib import Path

import msgspec

from holdfast.clock import changed_within
from holdfast.local.files import replace_atomically
from holdfast.local.state_folder import ALIVE
from holdfast.wire.configurations import Loaded

REQUESTS = "restart.json"
_REPORT = ".loaded.json"
_SILENT = 10.0
"""Seconds without a sign of life after which a service counts as not running."""


def report_file(state: Path, service: str) -> Path:
    """Where a service says what it has loaded."""
    return state / f"{service}{_REPORT}"


def publish(state: Path, service: str, loaded: Loaded) -> None:
    """Raises OSError."""
    replace_atomically(report_file(state, service), msgspec.json.encode(loaded), mode=0o644)


def withdraw(state: Path, service: str) -> None:
    """The service ends."""
    with contextlib.suppress(OSError):
        report_file(state, service).unlink()


def reports(state: Path) -> dict[str, Loaded]:
    """What the running services have loaded, by service."""
    found = {}
    for path in sorted(state.glob(f"*{_REPORT}")):
        service = path.name.removesuffix(_REPORT)
        with contextlib.suppress(OSError, msgspec.DecodeError):
            if _alive(state / service / ALIVE):
                found[service] = msgspec.json.decode(path.read_bytes(), type=Loaded)
    return found


def _alive(file: Path) -> bool:
    """A service that was killed has left its report behind."""
    try:
        return changed_within(file, _SILENT)
    except PermissionError:
        return True  # the service runs as another user


def request(state: Path, instances: Collection[str]) -> None:
    """Ask these instances of services to restart. Raises OSError."""
    replace_atomically(state / REQUESTS, msgspec.json.encode(list(instances)), mode=0o644)


def requested(state: Path, instance: str) -> bool:
    """Whether this instance of a service is asked to restart."""
    try:
        return instance in msgspec.json.decode((state / REQUESTS).read_bytes(), type=list[str])
    except OSError, msgspec.DecodeError:
        return False


def outstanding(state: Path) -> str:
    """The restarts that this place still needs, with the cure; empty if there are none."""
    waiting = {name: one.pending for name, one in reports(state).items() if one.pending}
    if not waiting:
        return ""
    keys = dict.fromkeys(key for pending in waiting.values() for key in pending)
    return (
        f"{', '.join(waiting)} must restart to use the applied {', '.join(list(keys)[:5])}: "
        "`holdfast config apply --yes` does that"
    )
