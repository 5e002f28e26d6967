"""The steps that install a place, run there as root. Every step can be repeated.

`holdfast join` imports this file; the other commands send it and `machine.py` over ssh, to machines
that have no Holdfast yet or another version. So it imports only that file and the standard library,
and calls the installed version through its command line.
"""

import base64
import contextlib
import http.client
import json
import os
import pwd
import re
import shutil
import socket
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import NotRequired, TypedDict

from holdfast.console.deploy.machine import (
    ASK_WITHIN,
    BUS_USER,
    CLUSTER,
    COMMAND,
    ETC,
    INSTALL_WITHIN,
    MANIFEST,
    NEEDRESTART,
    POLL,
    RELEASES,
    SERVICES,
    STATE,
    STEP_WITHIN,
    STORE,
    UNITS,
    Failed,
    beat_since,
    bus_user,
    compose,
    holdfast_starts,
    read_file,
    run,
    session,
    unit_name,
    unit_property,
    unit_states,
    write_file,
)

KEPT_RELEASES = 3

Files = dict[str, str]


class Manifest(TypedDict):
    """What a bundle is for. `stamp` changes with whatever needs a restart of the services."""

    format: int
    place: str
    addresses: list[str]
    voter: bool
    watchdog: str | None
    services: list[str]
    bus_health: str
    image: str | None
    stamp: str


class Package(TypedDict):
    """`wheels` are in base64, by name; `wheel` names Holdfast's own."""

    release: str
    wheel: str
    constraints: str
    wheels: dict[str, str]


class Found(TypedDict):
    """What a machine has: its cluster file, its Python environment, and the services that run.

    An environment that does not start, as after a change of Python, is only in `broken`.
    """

    text: str
    environment: str
    running: list[str]
    releases: list[str]
    broken: NotRequired[list[str]]
    python: NotRequired[str]


def inspect_machine(files: Files) -> Found:
    """Refuses a machine that is not the place of this bundle."""
    manifest = _manifest(files)
    for address in manifest["addresses"]:
        try:
            family, kind, _, _, where = socket.getaddrinfo(address, 0)[0]
            with socket.socket(family, kind) as probe:
                probe.bind(where)
        except OSError as error:
            problem = f"{address}, the address of {manifest['place']}, is not this machine's"
            raise Failed(problem, "correct the address, or take this machine's bundle") from error
    for name in files:
        if name.endswith(".nk") and read_file(ETC / name).strip() not in ("", files[name].strip()):
            problem = f"{ETC / name} is another key: this is another place, or another cluster's"
            raise Failed(problem, "use the folder of `holdfast init` that it was set up from")
    text = read_file(ETC / CLUSTER)
    if manifest["image"]:
        listed = ("ps", "--services", "--filter", "status=running")
        running = compose(*listed).split() if (ETC / "compose.yaml").exists() else []
        return Found(text=text, environment="", running=running, releases=[])
    if not Path("/run/systemd/system").is_dir():
        raise Failed("systemd does not run here", "make the bundles with `init --compose IMAGE`")
    program = re.search(r"path=(\S+)/bin/python ", unit_property("failover_decider", "ExecStart"))
    environment = program[1] if program else ""
    releases = {str(one.parent) for one in RELEASES.glob("*/complete")}
    broken = {one for one in {environment, *releases} - {""} if not holdfast_starts(one)}
    states = dict(unit_states())
    running = [one for one in SERVICES if states[one] not in ("inactive", "failed")]
    # nats-server needs no Python; the other services are then restarted without end.
    if environment in broken and all(states[one] != "active" for one in SERVICES if one != "bus"):
        running = []
    return Found(
        text=text,
        environment="" if environment in broken else environment,
        running=running,
        releases=[Path(one).name for one in releases - broken],
        broken=sorted(broken),
        python=f"{sys.version_info.major}.{sys.version_info.minor}",
    )


def install(package: Package, release: str, host: bool) -> None:
    """A Python environment beside those that are there."""
    environment = RELEASES / release
    if (environment / "complete").exists() and holdfast_starts(environment):
        return
    # Where several Pythons are installed, take the one that the wheels were built for.
    built_for = re.search(r"-cp3(\d+)-cp3\1-", " ".join(package["wheels"]))
    python = (shutil.which(f"python3.{built_for[1]}") if built_for else None) or sys.executable
    cure = "install Python's venv module (Debian: python3-venv), or free space"
    run("nice", python, "-m", "venv", "--clear", environment, cure=cure)
    with tempfile.TemporaryDirectory(dir=environment) as room:
        for name, content in package["wheels"].items():
            Path(room, name).write_bytes(base64.b64decode(content))
        Path(room, "constraints.txt").write_text(package["constraints"])
        run(
            *("nice", environment / "bin/pip", "install", "--quiet", "--no-cache-dir"),
            *(("--no-index", "--find-links", room) if len(package["wheels"]) > 1 else ()),
            *("--disable-pip-version-check", "--constraint", f"{room}/constraints.txt"),
            f"{room}/{package['wheel']}{'[host]' if host else ''}",
            cure="give a folder with all wheels for this machine's Python and processor",
            within=INSTALL_WITHIN,
        )
    run("sync", "--file-system", environment)
    (environment / "complete").touch()


def prune() -> None:
    """Delete old releases. A volume's data path may outlive several upgrades in its own."""
    used = unit_property("failover_decider", "ExecStart")
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            used += os.fsdecode((process / "cmdline").read_bytes())
    complete = sorted(RELEASES.glob("*/complete"), key=lambda one: one.stat().st_mtime)
    for marker in complete[:-KEPT_RELEASES]:
        if str(marker.parent) not in used:
            marker.unlink()
            shutil.rmtree(marker.parent)


def extends_leases(environment: str) -> bool:
    """Whether that version can hold leases through announced work."""
    return "--network" in run(f"{environment}/bin/holdfast", "maintenance", "on", "--help")


def check(files: Files, environment: str) -> list[str]:
    """Try the bundle with that version, changing nothing. Returns the services to (re)start."""
    manifest = _manifest(files)
    if image := manifest["image"]:
        if not run("docker", "images", "--quiet", image).strip():
            cure = "push the image to a registry, or bring it here with `docker load`"
            run("docker", "pull", "--quiet", image, cure=cure, within=INSTALL_WITHIN)
        return []
    _check_machine(manifest, environment)
    with tempfile.TemporaryDirectory(dir="/run") as name:
        room = Path(name)
        _unpack(files, room)
        _configure_bus(room, manifest, environment)
        run(f"{environment}/bin/nats-server", "-t", "-c", room / "bus/nats.conf")
        if manifest["voter"]:
            _check_fencing(room / CLUSTER, environment)
    active = [one for one, state in unit_states() if state == "active"]
    stamp = _stamp(manifest, environment)
    current = [one for one in active if read_file(ETC / "started" / one) == stamp]
    return [one for one in SERVICES if one in manifest["services"] + active and one not in current]


def _check_machine(manifest: Manifest, environment: str) -> None:
    if not re.fullmatch(r"[\w/.+-]+", environment):
        raise Failed(f"a unit cannot name {environment!r}", "install it in /opt/holdfast")
    if closed := [one for one in Path(environment, "bin").parents if not one.stat().st_mode & 1]:
        raise Failed(f"{BUS_USER} cannot enter {closed[0]}", "install it in /opt/holdfast")
    if manifest["watchdog"] and not Path(manifest["watchdog"]).exists():
        raise Failed(f"there is no {manifest['watchdog']}", "load its driver, also at every boot")
    if variables := read_file(ETC / "place.env"):
        if missing := set(_variables(manifest)) - set(variables.replace('"', "").split()):
            cure = "move its files there, or follow docs/manual-setup.md"
            raise Failed(f"{ETC}/place.env does not say {min(missing)}", cure)
    elif (STATE / "failover_decider").exists():
        problem = "this machine keeps votes and records of an earlier installation"
        raise Failed(problem, f"move {STATE} and {STORE} away")


def _check_fencing(file: Path, environment: str) -> None:
    command = (f"{environment}/bin/holdfast", "config", "check", "--json", file)
    report = json.loads(run(*command, codes=(0, 2)))
    # A place that runs with a conflict of claims can still be upgraded; its monitor reports it.
    borne = report.get("claims", []) if (STATE / "failover_decider").exists() else []
    for one in report["problems"]:
        if one["key"] not in borne:
            raise Failed(f"{one['key']}: {one['problem']}", one["cure"])
    for agent in report.get("unchecked", []):
        raise Failed(f"{agent} is missing", "install it on every voter (Debian: fence-agents)")


def refresh(files: Files) -> None:
    """Give a running place what needs no restart, such as renewed certificates."""
    renewed = any(read_file(ETC / name) != files[name] for name in files if name.endswith(".pem"))
    _unpack(files, ETC, pwd.getpwnam(BUS_USER).pw_gid)
    if renewed:
        run("systemctl", "reload", unit_name("bus"))


def start(files: Files, environment: str, services: list[str]) -> None:
    """Put the bundle in place, and start or restart these services from that environment."""
    manifest = _manifest(files)
    if manifest["image"]:
        _unpack(files, ETC)
        compose("up", "--detach", "--no-recreate")
        return
    for started in ETC.glob("started/*"):
        if read_file(started) != _stamp(manifest, environment):
            started.unlink()  # a crash or a reboot would make it untrue from here on
    user = bus_user()
    STATE.mkdir(exist_ok=True)
    for folder, owner in ((STORE, user.pw_uid), (ETC / "secrets", 0), (ETC / "bus", 0)):
        folder.mkdir(parents=True, exist_ok=True)
        os.chown(folder, owner, user.pw_gid)
        folder.chmod(0o750)
    ETC.chmod(ETC.stat().st_mode | 0o011)
    _unpack(files, ETC, user.pw_gid)
    _configure_bus(ETC, manifest, environment)
    for file in (ETC / "bus").glob("*.conf"):
        os.chown(file, 0, user.pw_gid)
        file.chmod(0o640)
    if not (ETC / "place.env").exists():
        write_file(ETC / "place.env", "\n".join([*_variables(manifest), ""]), 0o644)
    _install_units(files, environment)
    run("systemctl", "enable", "--no-reload", *map(unit_name, manifest["services"]))
    run("systemctl", "daemon-reload")
    run("sync", "--file-system", ETC, UNITS)
    for one in services:
        if f"path={environment}/bin/" not in unit_property(one, "ExecStart"):
            cure = f"remove that ExecStart; `systemctl cat {unit_name(one)}` shows it"
            raise Failed(f"a drop-in gives {unit_name(one)} another program", cure)
        (ETC / "started" / one).unlink(missing_ok=True)
        run(
            "systemctl",
            "restart",
            unit_name(one),
            cure=f"see `journalctl --unit {unit_name(one)}` there",
        )
        write_file(ETC / "started" / one, _stamp(manifest, environment), 0o644)


def _install_units(files: Files, environment: str) -> None:
    for name, text in files.items():
        if name == "systemd/needrestart.conf":
            write_file(NEEDRESTART, text, 0o644)
        elif name.startswith("systemd/"):
            write_file(UNITS / name.removeprefix("systemd/"), text, 0o644)
    # The real path, not a link: a process that runs on must go on importing its own version.
    for unit, program in (
        ("holdfast@", "python -m holdfast.%i"),
        ("holdfast-bus", f"nats-server -c {ETC}/bus/nats.conf"),
    ):
        text = f"[Service]\nExecStart=\nExecStart={environment}/bin/{program}\n"
        write_file(UNITS / f"{unit}.service.d/release.conf", text, 0o644)
    if COMMAND.is_symlink() or not COMMAND.exists():
        COMMAND.unlink(missing_ok=True)
        COMMAND.symlink_to(f"{environment}/bin/holdfast")


def ready(files: Files, only: list[str] | None = None) -> None:
    """Wait until the bus has caught up with the others, and these services, or all, connect."""
    manifest, began = _manifest(files), time.time()
    deadline = time.monotonic() + STEP_WITHIN
    for one in (one for one in manifest["services"] if not only or one in only):
        while not (_bus_is_well(manifest) if one == "bus" else beat_since(one, began)):
            if time.monotonic() > deadline:
                problem = f"{unit_name(one)} is not ready after {STEP_WITHIN:.0f} s"
                raise Failed(problem, f"see `journalctl --unit {unit_name(one)}`, and the firewall")
            time.sleep(POLL)


def _bus_is_well(manifest: Manifest) -> bool:
    link = http.client.HTTPConnection(manifest["bus_health"], timeout=ASK_WITHIN)
    with contextlib.closing(link), contextlib.suppress(OSError, http.client.HTTPException):
        link.request("GET", "/healthz")
        return link.getresponse().status == http.HTTPStatus.OK
    return False


def leave(files: Files) -> None:
    """Stop the services for good, and delete units and keys. Data and software stay."""
    inspect_machine(files)
    if unit_property("failover_decider", "ExecStart"):
        run("systemctl", "disable", "--now", *map(unit_name, SERVICES))
        run("systemctl", "stop", "holdfast-workloads", codes=(0, 5))  # 5: there is no such unit
    for file in [*UNITS.glob("holdfast*.d/*"), *UNITS.glob("*.d/*holdfast.conf")]:
        file.unlink(missing_ok=True)
        with contextlib.suppress(OSError):  # others have files there, too
            file.parent.rmdir()
    for file in [*UNITS.glob("holdfast*.service"), NEEDRESTART]:
        file.unlink(missing_ok=True)
    run("systemctl", "daemon-reload")
    for folder in (ETC / "secrets", ETC / "bus", ETC / "started"):
        with contextlib.suppress(FileNotFoundError):
            shutil.rmtree(folder)
    for name in (CLUSTER, "place.env"):
        (ETC / name).unlink(missing_ok=True)
    run("sync", "--file-system", "/etc", "/usr/local")


def _manifest(files: Files) -> Manifest:
    manifest: Manifest = json.loads(files[MANIFEST])
    return manifest


def _stamp(manifest: Manifest, environment: str) -> str:
    return f"{environment} {manifest['stamp']}\n"


def _variables(manifest: Manifest) -> list[str]:
    return [
        f"HOLDFAST_CONFIG={ETC / CLUSTER}",
        f"HOLDFAST_PLACE={manifest['place']}",
        f"HOLDFAST_STATE={STATE}",
        f"HOLDFAST_SECRETS={ETC}/secrets",
    ]


def _configure_bus(folder: Path, manifest: Manifest, environment: str) -> None:
    """By the version that is to run, which knows the permissions that it needs."""
    run(
        *(f"{environment}/bin/holdfast", "bus-config", "--config", folder / CLUSTER),
        *("--place", manifest["place"], "--secrets", folder / "secrets"),
        *("--store", STORE, "--out", folder / "bus"),
        cure="that version cannot use the cluster file: change the file, or take another version",
    )


def _unpack(files: Files, folder: Path, bus_group: int = 0) -> None:
    for name, text in files.items():
        if name in ("secrets/ca.pem", "secrets/server.pem", "secrets/server.key"):
            write_file(folder / name, text, 0o640, bus_group)
        elif name != MANIFEST and not name.startswith("systemd/"):
            write_file(folder / name, text, 0o600)


def _serve() -> None:
    """One step from standard input; its outcome is the last line of standard output."""
    name, arguments, options = json.load(sys.stdin)
    step: Callable[..., object] = globals()[name]
    try:
        with session():
            outcome = {"result": step(*arguments, **options)}
    except Failed as error:
        outcome = {"failed": error.args}
    sys.stdout.write(f"\n{json.dumps(outcome)}\n")


if __name__ == "__main__":
    _serve()
