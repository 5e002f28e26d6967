"""The docker engine of a place, and its Compose project. Sent over ssh: see `steps.py`."""

import contextlib
import json
import os
import shutil
from pathlib import Path
from typing import NamedTuple

from holdfast.console.deploy.machine import ETC, INSTALL_WITHIN, Failed, read_file, run

STATE_VOLUME = "holdfast-state"
_LABEL = "com.docker.compose"
_CGROUPS = Path("/sys/fs/cgroup")


class Container(NamedTuple):
    """The container of one Compose service."""

    id: str
    image: str
    image_id: str
    command: list[str]
    pid: int
    runs: bool


def compose_program() -> list[str]:
    """Compose as this machine has it."""
    return ["docker-compose"] if shutil.which("docker-compose") else ["docker", "compose"]


def compose(*arguments: str) -> str:
    """Run Compose on the place's project. Raises Failed."""
    return run(*compose_program(), *arguments, within=INSTALL_WITHIN, folder=ETC)


def variables() -> dict[str, str]:
    """Those of the project's `.env`; none if the place is not installed."""
    lines = (line.partition("=") for line in read_file(ETC / ".env").splitlines())
    return {name.strip(): value.strip() for name, equals, value in lines if equals}


def containers() -> dict[str, Container]:
    """The project's containers by service, without those of `compose run`. Raises Failed."""
    labels = (f"project={variables().get('COMPOSE_PROJECT_NAME', '')}", "oneoff=False")
    filters = [f"--filter=label={_LABEL}.{one}" for one in labels]
    ids = run("docker", "ps", "--all", "--quiet", *filters, cure="install and start docker").split()
    return {
        one["Config"]["Labels"][f"{_LABEL}.service"]: Container(
            id=one["Id"],
            image=one["Config"]["Image"],
            image_id=one["Image"],
            command=one["Config"]["Cmd"] or [],
            pid=one["State"]["Pid"],
            runs=one["State"]["Running"],
        )
        for one in (json.loads(run("docker", "container", "inspect", *ids)) if ids else [])
    }


def image_id(image: str) -> str:
    """Of an image on this machine; empty if there is none of that name."""
    return run("docker", "image", "inspect", "--format={{.Id}}", image, codes=(0, 1)).strip()


def in_image(image: str, script: str, *, options: tuple[str, ...] = (), text: str = "") -> str:
    """The output of a shell script, with `text` as its input. Raises Failed."""
    return run(
        *("docker", "run", "--rm", "--interactive", "--network=host", "--user=root", *options),
        *("--entrypoint=/bin/sh", image, "-euc", script),
        cure=f"{image} cannot use the cluster file: change the file, or take another image",
        text=text,
    )


def state_folder() -> Path:
    """Where the machine keeps the state volume; a path that does not exist if there is none."""
    return volume_folder(STATE_VOLUME)


def volume_folder(name: str) -> Path:
    """The same for any volume."""
    inspect = ("docker", "volume", "inspect", "--format={{.Mountpoint}}", name)
    return Path(run(*inspect, codes=(0, 1)).strip() or os.devnull)


def move_children(source: Container, target: Container) -> None:
    """Keep the engine from killing what `source` has started in process groups of their own, by
    moving that to the control groups of `target`. Raises Failed, OSError."""
    listed = run("docker", "top", source.id, "-o", "pid,pgid").splitlines()[1:]
    groups = dict(map(str.split, listed))
    files = _cgroup_files(target.pid)
    if not files:
        raise Failed(f"{_CGROUPS} does not show the containers", "give --move")
    for pid, group in groups.items():
        if group != groups[str(source.pid)]:
            with contextlib.suppress(ProcessLookupError):
                for file in files:
                    file.write_text(pid)


def _cgroup_files(pid: int) -> list[Path]:
    """The `cgroup.procs` of a process: one in version 2, one for each controller in version 1."""
    lines = Path(f"/proc/{pid}/cgroup").read_text().splitlines()
    names = {line.split(":", 2)[2].strip("/") for line in lines} - {""}
    found = [
        top / name / "cgroup.procs" for top in (_CGROUPS, *_CGROUPS.iterdir()) for name in names
    ]
    return [one for one in found if one.is_file() and str(pid) in one.read_text().split()]
