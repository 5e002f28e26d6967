"""The steps that install a place as a Compose project; `steps.py` has their rules.

They are those of `installer.py`. An `environment` is an image here.
"""

import contextlib
import functools
import os
import shlex
import shutil
import signal
import tempfile
from pathlib import Path

from holdfast.console.deploy import releases
from holdfast.console.deploy.engine import (
    STATE_VOLUME,
    Container,
    compose,
    containers,
    image_id,
    in_image,
    state_folder,
    variables,
)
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
    CLUSTER,
    ETC,
    INSTALL_WITHIN,
    MANIFEST,
    SERVICES,
    WORKLOADS,
    Failed,
    read_file,
    run,
)
from holdfast.console.deploy.project import (
    CACHE,
    NOTES,
    Project,
    defines,
    project_of,
    remove_command,
    stamps,
    write,
)
from holdfast.console.deploy.steps import (
    Files,
    Found,
    has_left,
    judge_fencing,
    manifest_of,
    require_place,
    require_watchdog,
    unpack,
    wait_until_ready,
)

_NAMES = {one: one for one in SERVICES} | {
    "failover_decider": "decider",
    "storage_replication": "storage",
}
"""The Compose service of each of Holdfast's."""
_TRY = """
cd /etc/holdfast
holdfast bus-config --config cluster.toml --place {place} --secrets /etc/holdfast/secrets \\
    --store /tmp/store --out /tmp/bus >&2
nats-server -t -c /tmp/bus/nats.conf >&2
holdfast config check --json cluster.toml || [ $? = 2 ]
"""


def inspect_machine(files: Files) -> Found:
    """Refuses a machine that is not the place of this bundle."""
    require_place(files)
    found = _running()
    return Found(
        text=read_file(ETC / CLUSTER),
        environment=variables().get("IMAGE", ""),
        running=[one for one in SERVICES if _NAMES[one] in found],
        left=has_left(state_folder()),
    )


def pull(image: str) -> None:
    """Fetch an image, unless the machine has one of that name."""
    if not image_id(image):
        cure = "push the image to a registry, or bring it here with `docker load`"
        run("docker", "pull", "--quiet", image, cure=cure, within=INSTALL_WITHIN)


def prune() -> None:
    """Delete what only a rollout needs, and old releases. Old images are the operator's."""
    releases.prune()
    shutil.rmtree(CACHE, ignore_errors=True)


def check(files: Files, environment: str) -> list[str]:
    """Try the bundle with that image, changing nothing. Returns the services to (re)start."""
    pull(environment)
    require_watchdog(manifest_of(files))
    if not variables() and (state_folder() / "failover_decider").exists():
        problem = "this machine keeps votes and records of an earlier installation"
        raise Failed(problem, f"save and remove the volumes {STATE_VOLUME} and holdfast-*_bus")
    project, found, wanted = _project(files, environment), _running(), image_id(environment)
    _try(files, environment)
    current = [
        name
        for name, stamp in stamps(found).items()
        if (stamp, found[name].image_id) == (project["stamp"], wanted)
    ]
    stale = [
        one
        for one in SERVICES
        if (_NAMES[one] not in current if one in project["services"] else _NAMES[one] in found)
    ]
    outdated = WORKLOADS in found and found[WORKLOADS].image_id != wanted
    return [*stale, WORKLOADS] if outdated and defines(project, WORKLOADS) else stale


def _try(files: Files, image: str) -> None:
    manifest = manifest_of(files)
    with tempfile.TemporaryDirectory(dir="/run") as name:
        with contextlib.suppress(FileNotFoundError):  # the operator may have added some there
            shutil.copytree(ETC / "secrets", Path(name, "secrets"))
        unpack(files, Path(name))
        script = _TRY.format(place=shlex.quote(manifest["place"]))
        output = in_image(image, script, options=(f"--volume={name}:{ETC}:ro,Z",))
    # An override may give the decider agents and secret files that this container lacks.
    if manifest["voter"] and not any(ETC.glob("*compose.override.y*ml")):
        cure = (
            f"add it to {image}: see `Fence devices and watchdogs` in `holdfast manual containers`"
        )
        judge_fencing(output, state_folder(), cure)


def refresh(files: Files) -> None:
    """Give a running place the files of the bundle, and restart nothing."""
    unpack({CLUSTER: files[CLUSTER], **secrets_of(files)}, ETC)
    _set_up()


def install_keys(files: Files) -> None:
    """Put the bundle's keys into effect."""
    require_place(files)
    place = variables()
    if not place:
        raise Failed("Holdfast is not installed there", "run `holdfast deploy`")
    if not has_keys(files, place["IMAGE"]):
        unpack(secrets_of(files), ETC)
        drop_operator_key(files)
        _set_up()
        run("sync", "--file-system", ETC)
        if (bus := _running().get("bus")) and bus.pid:
            hang_up = functools.partial(os.kill, bus.pid, signal.SIGHUP)
            reload_bus(manifest_of(files)["bus_health"], hang_up, _log_command("bus"))
        note_keys(files, place["IMAGE"])


def start(files: Files, environment: str, services: list[str]) -> None:
    """Put the bundle in place, and start or replace the containers of these services."""
    project, found = _project(files, environment), _running()
    keep_workloads = WORKLOADS in found and WORKLOADS not in services
    unpack(secrets_of(files), ETC)
    drop_operator_key(files)
    write(project, files[CLUSTER], found, keep_workloads)
    run("sync", "--file-system", ETC)
    if not found:
        compose("up", "--detach", "--force-recreate")
        note_keys(files, environment)
        return
    _set_up()
    if defines(project, WORKLOADS) and not keep_workloads:
        _replace(WORKLOADS)
    _restart(project, services)
    if "bus" in services:
        note_keys(files, environment)


def _restart(project: Project, services: list[str]) -> None:
    found = _running()
    names = [_NAMES[one] for one in project["services"] if one in services]
    killed = [_NAMES[one] for one in SERVICES if one in services and _NAMES[one] not in names]
    if "recovery" in names:
        # If it were asked to end, it would tell recovery to stop the groups.
        killed.append("presence")
        names.append("presence")
    if ids := [found[name].id for name in killed if name in found]:
        run("docker", "rm", "--force", *ids)
    if names:
        _replace(*names)


def _replace(*names: str) -> None:
    compose("up", "--detach", "--no-deps", "--force-recreate", *names)


def _set_up() -> None:
    _replace("setup")
    setup = containers()["setup"].id
    if run("docker", "wait", setup).strip() != "0":
        raise Failed("the container `setup` has failed", f"see `{_log_command('setup')}` there")


def ready(files: Files, only: list[str] | None = None) -> None:
    """Wait until the bus has caught up with the others, and these services, or all, connect."""
    manifest, found = manifest_of(files), containers()
    services = [one for one in manifest["services"] if _NAMES[one] in found]
    wanted = [one for one in services if not only or one in only]
    wait_until_ready(manifest, wanted, state_folder(), _log_command)


def leave(files: Files) -> None:
    """Remove the containers for good, and delete the project and its keys. Data and images stay."""
    require_place(files)
    if name := variables().get("COMPOSE_PROJECT_NAME"):
        compose("down", "--remove-orphans")
        run("docker", "volume", "rm", "--force", f"{name}_config", f"{name}_bus")
    delete_cluster_files(state_folder())
    shutil.rmtree(CACHE, ignore_errors=True)
    remove_command()
    for folder in (ETC / "secrets", NOTES):
        with contextlib.suppress(FileNotFoundError):
            shutil.rmtree(folder)
    for file in (".env", "compose.yaml", CLUSTER, MANIFEST, KEYS_STAMP):
        (ETC / file).unlink(missing_ok=True)
    run("sync", "--file-system", "/etc")


def _running() -> dict[str, Container]:
    return {name: one for name, one in containers().items() if one.runs and name != "setup"}


def _project(files: Files, image: str) -> Project:
    return project_of(image, files[CLUSTER], manifest_of(files)["place"])


def _log_command(service: str) -> str:
    return f"docker compose --project-directory {ETC} logs {_NAMES.get(service, service)}"
