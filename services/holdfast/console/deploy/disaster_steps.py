"""The steps of `replace`, `rescue` and `rebuild` on a place; `steps.py` has their rules.

They serve both kinds of installation, and move aside what they replace.
"""

import contextlib
import json
import os
import shutil
import signal
import time
from pathlib import Path
from typing import TypedDict

from holdfast.console.deploy import releases
from holdfast.console.deploy.engine import (
    compose,
    containers,
    state_folder,
    variables,
    volume_folder,
)
from holdfast.console.deploy.installer import installed_environment, use_environment
from holdfast.console.deploy.key_steps import KEYS_STAMP, installed_place, secrets_of
from holdfast.console.deploy.machine import (
    CLUSTER,
    ETC,
    INSTALL_WITHIN,
    POLL,
    SERVICES,
    STATE,
    STEP_WITHIN,
    STORE,
    Failed,
    read_file,
    run,
    unit_name,
    write_file,
)
from holdfast.console.deploy.steps import Files, bus_is_well, manifest_of, unpack
lazy from holdfast.rescue.mark import MARK, PROGRESS, REBUILT
lazy from holdfast.rescue.stops import STOPS

TROUBLES = "notifier/troubles.json"
BUS_WITHIN, MOST_BYTES = 20.0, 1 << 20
_SURVEYED = (
    f"recovery/{CLUSTER}",
    f"failover_decider/{CLUSTER}",
    "recovery/groups/*.json",
    "storage_replication/*/superblock",
    "storage_replication/*/instance",
    "storage_replication/*/last_known.json",
)
_OF_OLD_RECORDS = (
    "failover_decider",
    "notifier/*",
    "*/spool",
    "configuration.json",
    "*/configuration.json",
    "recovery/lease.json",
    "recovery/groups/*.json",
    "storage_replication/volumes.json",
)


class Survey(TypedDict):
    """What a machine has. `place` is empty on a blank one, and `image` under systemd."""

    place: str
    image: str
    text: str
    state: Files
    secrets: Files


def survey() -> Survey:
    """Changes nothing."""
    place, image = installed_place(), variables().get("IMAGE", "")
    return Survey(
        place=place,
        image=image,
        text=read_file(ETC / CLUSTER),
        state=_read(_state(), MARK, STOPS, *_SURVEYED),
        secrets=_read(ETC / "secrets", "*", "channels.d/*", "operator/ca.pem"),
    )


def _read(folder: Path, *patterns: str) -> Files:
    found = (path for one in patterns for path in folder.glob(one) if path.is_file())
    small = (path for path in found if path.stat().st_size <= MOST_BYTES)
    return {str(path.relative_to(folder)): read_file(path) for path in small}


def _state() -> Path:
    return state_folder() if variables() else STATE


def _store() -> Path:
    project = variables().get("COMPOSE_PROJECT_NAME")
    return volume_folder(f"{project}_bus") if project else STORE


def follow_mark(environment: str, host: bool) -> None:
    """Start the services that read the mark, also at each boot; from `environment`, if need be."""
    if variables():
        compose("up", "--detach", "--no-recreate")
        return
    services = ["failover_decider", *(["storage_replication", "recovery"] if host else [])]
    units, verb = list(map(unit_name, services)), "start"
    if not releases.starts(installed_environment()):
        use_environment(environment)
        verb = "restart"
    run("systemctl", "enable", *units)
    run("sync", "--file-system", "/etc", "/usr/local")
    run("systemctl", verb, *units, cure="see `journalctl --unit 'holdfast@*'`")


def halt(mark: str, environment: str, host: bool) -> None:
    """Take the place out of its cluster, and wait until its groups have stopped."""
    _write_mark(mark)
    follow_mark(environment, host)
    if host:
        _await_phases(mark, [])


def resume(mark: str, groups: list[str]) -> None:
    """Give a halted host a mark that rescues these groups, and wait until they run."""
    _write_mark(mark)
    _await_phases(mark, groups)


def _write_mark(mark: str) -> None:
    write_file(_state() / MARK, mark, 0o644)
    run("sync", "--file-system", _state())


def _await_phases(mark: str, active: list[str]) -> None:
    """Wait until recovery follows the mark, runs the `active` groups, and runs no others."""
    state, began = _state(), time.monotonic()
    while True:
        progress = json.loads(read_file(state / PROGRESS) or "{}")
        answered = progress.get("mark") == json.loads(mark)["id"]
        phases = progress.get("phases", {}).items()
        if answered and all(now == ("active" if g in active else "stopped") for g, now in phases):
            return
        if time.monotonic() - began > (INSTALL_WITHIN if answered else STEP_WITHIN):
            why = "; ".join(progress["problems"].values()) if answered else "recovery is silent"
            cure = "see recovery's log there, or reboot that host, and run the command again"
            raise Failed(f"its groups have not {'started' if active else 'stopped'}: {why}", cure)
        time.sleep(POLL)


def stop_services() -> None:
    """Of a place without groups, with its data paths."""
    if variables():
        if ids := [one.id for one in containers().values()]:
            run("docker", "rm", "--force", *ids)
        return
    run("systemctl", "stop", *map(unit_name, SERVICES))
    began = time.monotonic()
    while found := _data_paths():
        if (waited := time.monotonic() - began) > STEP_WITHIN:
            raise Failed(f"the data path {found[0]} does not end", "reboot that machine")
        for pid in found:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGTERM if waited < STEP_WITHIN / 2 else signal.SIGKILL)
        time.sleep(POLL)


def _data_paths() -> list[int]:
    found, own = [], f"\0--folder\0{STATE}/storage_replication/".encode()
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            ours = (process / "ns/pid").readlink() == Path("/proc/self/ns/pid").readlink()
            if ours and own in (process / "cmdline").read_bytes():
                found.append(int(process.name))
    return found


def reset(files: Files) -> None:
    """Set a halted place's votes, records and keys aside, and give it the bundle's."""
    state = _state()
    if not (state / MARK).exists():
        rebuilt = f"secrets/{REBUILT}"
        if installed_place() and read_file(ETC / rebuilt) != files.get(rebuilt, ""):
            raise Failed("it was not halted with the others", "run the command again")
        return
    stop_services()
    aside = state / "before-rebuild" / _stamp()
    aside.parent.mkdir(mode=0o700, exist_ok=True)
    with contextlib.suppress(FileNotFoundError):  # the operator's own files stay there
        shutil.copytree(ETC / "secrets", aside / "secrets")
    patterns = (*_OF_OLD_RECORDS, PROGRESS)
    for path in (path for pattern in patterns for path in list(state.glob(pattern))):
        if path == state / TROUBLES and '"rebuilt_at":' in read_file(path):
            continue  # that version tells people of the end of these troubles
        target = aside / path.relative_to(state)
        target.parent.mkdir(parents=True, exist_ok=True)
        shutil.move(path, target)
    _set_store_aside()
    shutil.rmtree(ETC / "secrets/operator", ignore_errors=True)
    for name in ("secrets/verified.json", KEYS_STAMP):
        (ETC / name).unlink(missing_ok=True)
    unpack({CLUSTER: files[CLUSTER], **secrets_of(files)}, ETC)
    run("sync", "--file-system", ETC, state, _store())
    (state / MARK).rename(aside / MARK)
    run("sync", "--file-system", state)


def _stamp() -> str:
    return time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())


def _set_store_aside() -> str:
    store = _store() / "jetstream"
    return str(store.rename(f"{store}.replaced-{_stamp()}")) if store.exists() else ""


def renew_store(files: Files, reported: bool, damaged: bool, spared: bool) -> str:
    """Cure a nats-server that is unwell, or `reported` so, and return what was done.

    If a restart does not help, or a record is `damaged`, the server gets an empty store. That is
    refused unless it is `spared`, which means that the other voters alone keep the records.
    """
    manifest = manifest_of(files)

    def control(verb: str) -> None:
        if variables():
            compose(verb, "bus")
        else:
            run("systemctl", verb, unit_name("bus"))

    def recovers() -> bool:
        deadline = time.monotonic() + BUS_WITHIN
        while not (well := bus_is_well(manifest)) and time.monotonic() < deadline:
            time.sleep(POLL)
        return well

    emptied = manifest["voter"] and not (_store() / "jetstream").exists()
    if not (reported or emptied) and recovers():
        return ""
    if not damaged:
        control("restart")
        if recovers():
            return "its nats-server was restarted"
    if not spared:
        cure = "start the other nats-servers; if their stores are lost, too, run "
        cure += "`holdfast rebuild --new-records`"
        raise Failed("its bus store stays, because no majority keeps the records without it", cure)
    control("stop")
    aside = _set_store_aside()
    control("start")
    return f"its nats-server has a new store{aside and f'; the old one is now {aside}'}"
