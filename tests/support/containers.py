"""The demonstration in containers, as a project of its own that tests may remove at any time."""

import asyncio
import functools
import os
import shutil
import subprocess
import sys
from pathlib import Path

from holdfast.console.sandbox.demo.compose_stage import Engine, free_ports

ROOT = Path(__file__).resolve().parents[2]
PROJECT = "holdfast-test"
LABEL = f"label=com.docker.compose.project={PROJECT}"
READER = ROOT / f"reader-{PROJECT}"
DEMO = [sys.executable, "-m", "holdfast.console", "demo", "--compose"]
ENVIRONMENT = {**os.environ, "COMPOSE_PROJECT_NAME": PROJECT, "COLUMNS": "120"}
DOCKER_TIMEOUT = 60


def docker(*arguments: str, timeout: float = DOCKER_TIMEOUT) -> str:
    """Run docker; its standard output and error. Fails the test if docker fails."""
    done = subprocess.run(
        ["docker", *arguments],
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=timeout,
        check=False,
    )
    assert done.returncode == 0, f"docker {' '.join(arguments)}: {done.stdout}"
    return done.stdout


def remove() -> None:
    """Remove the project, whatever is left of it."""
    asyncio.run(Engine(ROOT / "compose.yaml", PROJECT).remove())
    shutil.rmtree(READER, ignore_errors=True)


@functools.cache
def environment() -> dict[str, str]:
    """For Compose itself: ports and a reader's folder that no other cluster here has."""
    return {**ENVIRONMENT, **free_ports(), "HOLDFAST_READER_FOLDER": str(READER)}


def compose(*arguments: str) -> None:
    """Run a Compose command of the project."""
    command = Engine(ROOT / "compose.yaml", PROJECT).command_line(*arguments).split()
    subprocess.run(command, cwd=ROOT, env=environment(), check=True, timeout=300)


def container_of(service: str) -> str:
    """The id of a service's running container; empty if there is none."""
    label = f"label=com.docker.compose.service={service}"
    return docker("ps", "-q", "--filter", LABEL, "--filter", label).strip()


def existing() -> set[str]:
    """Ids of the project's containers."""
    return set(docker("ps", "-a", "-q", "--filter", LABEL).split())
