"""The steps that install a place under systemd; `steps.py` has their rules."""

import contextlib
import os
import pwd
import re
import shutil
import tempfile
from pathlib import Path

from holdfast.console.deploy.key_steps import (
    KEYS_STAMP,
    delete_cluster_files,
    drop_operator_key,
    has_keys,
    note_keys,
    reload_bus,
    secrets_of,
    uses_list,
)
from holdfast.console.deploy.machine import (
    BUS_USER,
    CLUSTER,
    COMMAND,
    ETC,
    NEEDRESTART,
    RELEASES,
    SERVICES,
    STATE,
    STORE,
    UNITS,
    Failed,
    bus_user,
    holdfast_starts,
    python_of,
    read_file,
    run,
    this_processor,
    this_python,
    unit_name,
    unit_property,
    unit_states,
    write_file,
)
from holdfast.console.deploy.releases import prune as prune  # one of `drivers.Steps`
from holdfast.console.deploy.steps import (
    Files,
    Found,
    Manifest,
    has_left,
    judge_fencing,
    manifest_of,
    require_place,
    require_watchdog,
    unpack,
    wait_until_ready,
)

_WEB_AS_ROOT = f"""# This version's web service cannot run as a user of its own.
[Service]
User=root
StateDirectory={STATE.name}/web
TemporaryFileSystem=
ReadWritePaths={STATE}
InaccessiblePaths=
InaccessiblePaths=-{ETC}/secrets/operator -/run/systemd/private -/run/dbus -/run/docker.sock
"""
"""With `StateDirectory`, systemd gives the service's folder back to root."""


def inspect_machine(files: Files) -> Found:
    """Refuses a machine that is not the place of this bundle."""
    require_place(files)
    text = read_file(ETC / CLUSTER)
    if not Path("/run/systemd/system").is_dir():
        raise Failed("systemd does not run here", "make the bundles with `init --compose IMAGE`")
    environment = installed_environment()
    releases = {str(one.parent) for one in RELEASES.glob("*/complete")}
    known = {environment, *releases} - {""}
    broken = {one for one in known if not holdfast_starts(one)}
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
        python=this_python(),
        processor=this_processor(),
        left=has_left(STATE),
        other_python=sorted(one for one in known - broken if python_of(one) != this_python()),
    )


def installed_environment() -> str:
    program = re.search(r"path=(\S+)/bin/python ", unit_property("failover_decider", "ExecStart"))
    return program[1] if program else ""


def extends_leases(environment: str) -> bool:
    """Whether that version can hold leases through announced work."""
    return "--network" in run(f"{environment}/bin/holdfast", "maintenance", "on", "--help")


def signs_requests(environment: str) -> bool:
    """Whether that version has signed requests, and writes the records where they are reserved."""
    asked = '"$0" operator --help >/dev/null 2>&1 && echo yes || :'
    return "yes" in run("sh", "-c", asked, f"{environment}/bin/holdfast")


def keeps_workloads(files: Files, environment: str) -> bool:
    """Whether what the services start outlives their restart: the units see to that."""
    return True


def check(files: Files, environment: str) -> list[str]:
    """Try the bundle with that version, changing nothing. Returns the services to (re)start."""
    manifest = manifest_of(files)
    _check_machine(manifest, environment)
    with tempfile.TemporaryDirectory(dir="/run") as name:
        room = Path(name)
        with contextlib.suppress(FileNotFoundError):  # the bundle lacks keys that were moved here
            shutil.copytree(ETC / "secrets", room / "secrets")
        unpack(files, room)
        _configure_bus(room, manifest, environment)
        run(f"{environment}/bin/nats-server", "-t", "-c", room / "bus/nats.conf")
        if manifest["voter"]:
            _check_fencing(room / CLUSTER, environment)
    active = [one for one, state in unit_states() if state == "active"]
    stamp = _stamp(manifest, environment)
    current = [one for one in active if read_file(ETC / "started" / one) == stamp]
    wanted = _services(manifest, environment)
    return [one for one in SERVICES if one in wanted + active and one not in current]


def _services(manifest: Manifest, environment: str) -> list[str]:
    """Those of the bundle that this version has."""
    imports = "import holdfast.web.service; print('found')"
    has_web = "found" in run(f"{environment}/bin/python", "-I", "-c", imports, codes=(0, 1))
    return [one for one in manifest["services"] if one != "web" or has_web]


def _check_machine(manifest: Manifest, environment: str) -> None:
    if not re.fullmatch(r"[\w/.+-]+", environment):
        raise Failed(f"a unit cannot name {environment!r}", "install it in /opt/holdfast")
    if closed := [one for one in Path(environment, "bin").parents if not one.stat().st_mode & 1]:
        raise Failed(f"{BUS_USER} cannot enter {closed[0]}", "install it in /opt/holdfast")
    require_watchdog(manifest)
    if variables := read_file(ETC / "place.env"):
        if missing := set(_variables(manifest)) - set(variables.replace('"', "").split()):
            cure = "move its files there, or follow `holdfast manual manual-setup`"
            raise Failed(f"{ETC}/place.env does not say {min(missing)}", cure)
    elif (STATE / "failover_decider").exists():
        problem = "this machine keeps votes and records of an earlier installation"
        raise Failed(problem, f"move {STATE} and {STORE} away")


def _check_fencing(file: Path, environment: str) -> None:
    command = (f"{environment}/bin/holdfast", "config", "check", "--json", file)
    cure = (
        "install it on every voter; the usual agents come with `apt-get install fence-agents`, "
        "or `dnf install fence-agents-all`"
    )
    judge_fencing(run(*command, codes=(0, 2)), STATE, cure)


def refresh(files: Files) -> None:
    """Give a running place the files of the bundle, and restart nothing."""
    unpack(files, ETC, pwd.getpwnam(BUS_USER).pw_gid)


def install_keys(files: Files) -> bool:
    """Put the bundle's keys into effect. Returns whether the place's version uses the list."""
    require_place(files)
    manifest, environment = manifest_of(files), installed_environment()
    if not environment:
        raise Failed("Holdfast is not installed there", "run `holdfast deploy`")
    if not has_keys(files, environment):
        unpack(secrets_of(files), ETC, pwd.getpwnam(BUS_USER).pw_gid)
        drop_operator_key(files)
        _write_bus(manifest, environment)
        run("sync", "--file-system", ETC)
        if unit_property("bus", "ActiveState") == "active":
            reload_bus(
                manifest["bus_health"],
                lambda: run("systemctl", "reload", unit_name("bus")),
                f"journalctl --unit {unit_name('bus')}",
            )
        note_keys(files, environment)
    return uses_list(ETC / "bus")


def start(files: Files, environment: str, services: list[str]) -> None:
    """Put the bundle in place, and start or restart these services from that environment."""
    manifest = manifest_of(files)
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
    unpack(files, ETC, user.pw_gid)
    drop_operator_key(files)
    _write_bus(manifest, environment)
    if not (ETC / "place.env").exists():
        write_file(ETC / "place.env", "\n".join([*_variables(manifest), ""]), 0o644)
    _install_units(files, environment)
    wanted = _services(manifest, environment)
    if "web" not in wanted and unit_property("web", "UnitFileState") == "enabled":
        run("systemctl", "disable", "--now", unit_name("web"))
    run("systemctl", "enable", "--no-reload", *map(unit_name, wanted))
    run("systemctl", "daemon-reload")
    run("sync", "--file-system", ETC, UNITS)
    for one in (one for one in services if one != "web" or one in wanted):
        if f"path={environment}/bin/" not in unit_property(one, "ExecStart"):
            cure = f"remove that ExecStart; `systemctl cat {unit_name(one)}` shows it"
            raise Failed(f"a drop-in gives {unit_name(one)} another program", cure)
        (ETC / "started" / one).unlink(missing_ok=True)
        # A unit at its start limit refuses a restart. Exit code 1: the unit is not loaded.
        run("systemctl", "reset-failed", unit_name(one), codes=(0, 1))
        run(
            "systemctl",
            "restart",
            unit_name(one),
            cure=f"see `journalctl --unit {unit_name(one)}` there",
        )
        write_file(ETC / "started" / one, _stamp(manifest, environment), 0o644)
        if one == "bus":
            note_keys(files, environment)


def _write_bus(manifest: Manifest, environment: str) -> None:
    _configure_bus(ETC, manifest, environment)
    for file in (ETC / "bus").glob("*.conf"):
        os.chown(file, 0, pwd.getpwnam(BUS_USER).pw_gid)
        file.chmod(0o640)


def _install_units(files: Files, environment: str) -> None:
    (UNITS / "system.slice.d/00-holdfast.conf").unlink(missing_ok=True)  # of 1.0.0 and before
    for name, text in files.items():
        if name == "systemd/needrestart.conf":
            write_file(NEEDRESTART, text, 0o644)
        elif name.startswith("systemd/"):
            write_file(UNITS / name.removeprefix("systemd/"), text, 0o644)
    imports = "import holdfast.web.files; print('found')"
    if "found" not in run(f"{environment}/bin/python", "-I", "-c", imports, codes=(0, 1)):
        write_file(UNITS / f"{unit_name('web')}.service.d/user.conf", _WEB_AS_ROOT, 0o644)
        # The page too: its state is reached through the folder that ends with the copies.
        units = unit_name("web"), unit_name("web.files")
        run("systemctl", "stop", *units, codes=(0, 5))  # 5: no such unit
    use_environment(environment)


def use_environment(environment: str) -> None:
    """Have the units and the command run from there."""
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
    manifest = manifest_of(files)
    wanted = [one for one in manifest["services"] if not only or one in only]
    if "web" in wanted and unit_property("web", "UnitFileState") != "enabled":
        wanted.remove("web")  # its version has none
    wait_until_ready(manifest, wanted, STATE, lambda one: f"journalctl --unit {unit_name(one)}")


def leave(files: Files) -> None:
    """Stop the services for good, and delete units, keys and cluster file. Data stays."""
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
    delete_cluster_files(STATE)
    # The store of a voter's nats-server holds the configurations that were applied.
    for folder in (*STORE.glob("*"), ETC / "secrets", ETC / "bus", ETC / "started"):
        with contextlib.suppress(FileNotFoundError):
            shutil.rmtree(folder)
    for name in (CLUSTER, "place.env", KEYS_STAMP):
        (ETC / name).unlink(missing_ok=True)
    run("sync", "--file-system", "/etc", "/usr/local", "/var/lib")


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
