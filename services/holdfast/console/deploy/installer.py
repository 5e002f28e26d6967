"""The steps that install a place under systemd; `steps.py` has their rules."""

import contextlib
import os
import pwd
import re
import shutil
import tempfile
from pathlib import Path

from holdfast.console.deploy import own_kinds, releases
from holdfast.console.deploy.key_steps import (
    KEYS_STAMP,
    delete_cluster_files,
    drop_operator_key,
    has_keys,
    note_keys,
    reload_bus,
    secrets_of,
)
from holdfast.console.deploy.machine import (
    BUS_USER,
    CLUSTER,
    COMMAND,
    ETC,
    NEEDRESTART,
    SERVICES,
    STATE,
    STORE,
    UNITS,
    Failed,
    bus_user,
    read_file,
    run,
    unit_name,
    unit_property,
    unit_states,
    write_file,
)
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


def inspect_machine(files: Files) -> Found:
    """Refuses a machine that is not the place of this bundle."""
    require_place(files)
    text = read_file(ETC / CLUSTER)
    if not Path("/run/systemd/system").is_dir():
        raise Failed("systemd does not run here", "make the bundles with `init --compose IMAGE`")
    environment, states = installed_environment(), dict(unit_states())
    kept = releases.by_version(environment)
    running = [one for one in SERVICES if states[one] not in ("inactive", "failed")]
    if environment and environment not in kept.values():
        environment = ""
        # Services that do not start are restarted without end. Only nats-server may still run.
        if all(states[one] != "active" for one in SERVICES if one != "bus"):
            running = []
    return Found(
        text=text,
        environment=environment,
        running=running,
        version=releases.version_of(environment) if environment else "",
        kept=kept,
        left=has_left(STATE),
    )


def installed_environment() -> str:
    program = re.search(r"path=(\S+)/bin/python ", unit_property("failover_decider", "ExecStart"))
    return program[1] if program else ""


def check(files: Files, environment: str) -> list[str]:
    """Try the bundle with that version, changing nothing. Returns the services to (re)start."""
    manifest = manifest_of(files)
    _check_machine(manifest, environment)
    own_kinds.require_kept(installed_environment(), environment)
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
    wanted = manifest["services"]
    return [one for one in SERVICES if one in wanted + active and one not in current]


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


def install_keys(files: Files) -> None:
    """Put the bundle's keys into effect."""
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
    if "web" not in manifest["services"] and unit_property("web", "UnitFileState") == "enabled":
        run("systemctl", "disable", "--now", unit_name("web"))
    run("systemctl", "enable", "--no-reload", *map(unit_name, manifest["services"]))
    run("systemctl", "daemon-reload")
    run("sync", "--file-system", ETC, UNITS)
    for one in (one for one in services if one != "web" or one in manifest["services"]):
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
    for name, text in files.items():
        if name == "systemd/needrestart.conf":
            write_file(NEEDRESTART, text, 0o644)
        elif name.startswith("systemd/"):
            write_file(UNITS / name.removeprefix("systemd/"), text, 0o644)
    use_environment(environment)


def use_environment(environment: str) -> None:
    """Have the units and the command run from there."""
    releases.note_change(installed_environment(), environment)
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
        wanted.remove("web")  # its turn to get the page is still to come
    wait_until_ready(manifest, wanted, STATE, lambda one: f"journalctl --unit {unit_name(one)}")


def prune() -> None:
    """Delete the releases that nothing needs."""
    releases.prune()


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
    for file in [*UNITS.glob("holdfast*.service"), NEEDRESTART, releases.PREVIOUS]:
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
