"""The docker engine of a place, and its Compose project."""

import json
import os
import shutil
from pathlib import Path
from typing import NamedTuple

from holdfast.console.deploy.machine import ETC, INSTALL_WITHIN, read_file, run
from holdfast.local.paths import OWN_KINDS

STATE_VOLUME = "holdfast-state"
_LABEL = "com.docker.compose"


class Container(NamedTuple):
    """The container of one Compose service."""

    id: str
    image: str
    image_id: str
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
        f"--volume={OWN_KINDS}:{OWN_KINDS}:ro",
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
