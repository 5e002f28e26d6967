"""These steps handle a bundle's keys, both under systemd and in containers."""

import contextlib
import hashlib
import http.client
import json
import re
import shutil
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from holdfast.console.deploy.machine import (
    ASK_WITHIN,
    CLUSTER,
    ETC,
    MANIFEST,
    SERVICES,
    Failed,
    as_bytes,
    read_file,
    write_file,
)

KEYS_STAMP = "keys.stamp"
"""Names the keys that nats-server has loaded. Other keys need a reload, not a restart."""
RELOAD_WITHIN, RELOAD_POLL = 60.0, 0.1
_REGISTER, _PINS = "secrets/public_keys.json", "secrets/pins.json"
_COPIES = (
    "configuration.json*",
    *(f"{one}/{name}*" for one in SERVICES for name in (CLUSTER, "configuration.json")),
    "recovery/groups",
    "failover_decider/inputs",
)
"""In the state folder, where the operator may keep data, too."""
_OPERATORS, _SEED = "secrets/operators.json", "secrets/failover_decider.nk"


def secrets_of(files: dict[str, str]) -> dict[str, str]:
    """The keys, certificates and lists of a bundle."""
    return {name: text for name, text in files.items() if name.startswith("secrets/")}


def digest_of_keys(files: dict[str, str]) -> str:
    """Return a text that changes with each key, certificate and list of a bundle."""
    return hashlib.sha256(json.dumps(secrets_of(files), sort_keys=True).encode()).hexdigest()


def certificates_in(folder: Path | None = None) -> dict[str, str]:
    """The certificates `server`, `client` and `ca` of a secrets folder; default: the place's."""
    where = folder or ETC / "secrets"
    found = {kind: read_file(where / f"{kind}.pem") for kind in ("server", "client", "ca")}
    return {kind: text for kind, text in found.items() if text}


def clock_and_certificates() -> tuple[float, dict[str, str]]:
    """What the place verifies certificates by: its wall time, and its own certificates."""
    return time.time(), certificates_in()


def require_own_keys(files: dict[str, str], place: str, folder: Path | None = None) -> None:
    """Refuses keys of another place or cluster, and keys that are older than the machine's."""
    etc = folder or ETC
    if _SEED not in files and not (etc / _SEED).exists():
        problem = "its keys are neither there nor in the folder of `holdfast init`"
        raise Failed(problem, "restore them from your copy, or with `holdfast restore`")
    ours, theirs = _json(files.get(_PINS, "")), _json(read_file(etc / _PINS))
    known = {*_json(files.get(_REGISTER, "")).values(), *ours.get("revoked", [])}
    same_cluster = not known.isdisjoint(_json(read_file(etc / _REGISTER)).values())
    if same_cluster:
        _require_no_older(files, ours, theirs, etc)
    if same_cluster and (folder or installed_place() == place):
        return
    for name in files:
        if name.endswith(".nk") and read_file(etc / name).strip() not in ("", files[name].strip()):
            problem = f"{etc / name} is another key: this is another place, or another cluster's"
            raise Failed(problem, "use the folder of `holdfast init` that it was set up from")


def _require_no_older(
    files: dict[str, str], ours: dict[str, Any], theirs: dict[str, Any], etc: Path
) -> None:
    """An older copy of the folder can overtake by revisions, but never knows what was revoked."""
    mine, there = _json(files.get(_OPERATORS, "")), _json(read_file(etc / _OPERATORS))
    if (
        ours.get("revision", 0) < theirs.get("revision", 0)
        or not set(theirs.get("revoked", [])) <= set(ours.get("revoked", []))
        or not _retired(there) <= _retired(mine)
    ):
        raise Failed(
            "it has a newer list of keys than this folder, which could bring revoked keys back",
            "use the newest key folder, or see `An older key folder` in `holdfast manual keys`",
        )


def has_newer_list(files: dict[str, str]) -> bool:
    """Whether the bundle's list of keys is newer than the machine's."""
    ours, theirs = _json(files.get(_PINS, "")), _json(read_file(ETC / _PINS))
    return bool(ours.get("revision", 0) > theirs.get("revision", 0))


def _retired(operators: dict[str, Any]) -> set[str]:
    return {one["key"] for one in operators.get("operators", []) if one.get("retired")}


def installed_place() -> str:
    variables = read_file(ETC / "place.env") + read_file(ETC / ".env")
    found = re.search(r'(?m)^(?:HOLDFAST_)?PLACE="?([^"\s]+)', variables)
    return found[1] if found else ""


def _json(text: str) -> dict[str, Any]:
    """A file that is missing or damaged counts as empty, so that a deployment can replace it."""
    with contextlib.suppress(ValueError):
        if isinstance(found := json.loads(text.removeprefix("\ufeff")), dict):
            return found
    return {}


def drop_operator_key(files: dict[str, str]) -> None:
    """Delete the shared operator's key if the place is to lose it. A personal one stays."""
    folder = ETC / "secrets/operator"
    if _drops_operator(files) and not (folder / "user").exists():
        shutil.rmtree(folder, ignore_errors=True)


def _drops_operator(files: dict[str, str]) -> bool:
    return bool(_json(files[MANIFEST]).get("no_operator"))


def delete_cluster_files(state: Path) -> None:
    """Delete what the services keep of the cluster file, which may hold passwords."""
    for pattern in _COPIES:
        for path in state.glob(pattern):
            if path.is_dir():
                shutil.rmtree(path)
            else:
                path.unlink()


def has_keys(files: dict[str, str], environment: str) -> bool:
    """Whether the bundle's keys are in place, and were loaded with that version."""
    present = all(read_file(ETC / name) == text for name, text in secrets_of(files).items())
    return present and read_file(ETC / KEYS_STAMP) == _stamp(files, environment)


def note_keys(files: dict[str, str], environment: str) -> None:
    """Note that nats-server has loaded the bundle's keys, or will when it starts."""
    write_file(ETC / KEYS_STAMP, _stamp(files, environment), 0o600)


def _stamp(files: dict[str, str], environment: str) -> str:
    keys = json.dumps([secrets_of(files), _drops_operator(files)], sort_keys=True)
    return f"{environment} {hashlib.sha256(as_bytes(keys)).hexdigest()}\n"


def reload_bus(monitor: str, hang_up: Callable[[], object], log_command: str) -> None:
    """Have nats-server load its configuration, and wait until it has. Raises Failed.

    `monitor` is the address of its monitoring port, and `hang_up` sends it SIGHUP.
    """
    deadline = time.monotonic() + RELOAD_WITHIN

    def loaded_other_than(before: str) -> str:
        while (loaded := _loaded_at(monitor)) in ("", before):
            if time.monotonic() > deadline:
                problem = f"nats-server has not loaded the keys after {RELOAD_WITHIN:.0f} s"
                raise Failed(problem, f"see `{log_command}`, and run the command again")
            time.sleep(RELOAD_POLL)
        return loaded

    before = loaded_other_than("")
    hang_up()
    loaded_other_than(before)


def _loaded_at(monitor: str) -> str:
    link = http.client.HTTPConnection(monitor, timeout=ASK_WITHIN)
    with (
        contextlib.closing(link),
        contextlib.suppress(OSError, ValueError, KeyError, http.client.HTTPException),
    ):
        link.request("GET", "/varz")
        return str(json.load(link.getresponse())["config_load_time"])
    return ""
