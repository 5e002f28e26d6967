"""Machines with a docker engine and an sshd each, and the workstation that deploys to them."""

import contextlib
import subprocess
from collections.abc import Iterator, Sequence
from pathlib import Path

import pytest

from tests.support import machine
from tests.support.containers import docker
from tests.support.deployed_site import DeployedSite
from tests.support.lab import Lab, unusable
from tests.support.machine import Machine

PLACES = (
    "--node alpha=10.77.0.1 --node beta=10.77.0.2 --witness witness=10.77.0.3 "
    "--lease-only --profile tolerant"
)
"""The flags of `holdfast init` for the usual machines, which share a processor."""


class ComposeSite(DeployedSite[Machine]):
    within = 240.0
    lines_shown = 300

    def __init__(self, folder: Path, lab: Lab, names: Sequence[str]) -> None:
        super().__init__(
            folder, [Machine(name, folder / name, lab) for name in names], lab.observer
        )
        self.lab = lab

    def images(self, name: str) -> dict[str, set[str]]:
        """By image, the Compose services that run from it on a machine."""
        form = '{{.Image}} {{.Label "com.docker.compose.service"}}'
        listed = self.machines[name].docker(
            "ps", "--filter=label=com.docker.compose.service", f"--format={form}"
        )
        found: dict[str, set[str]] = {}
        for image, service in map(str.split, listed.splitlines()):
            found.setdefault(image, set()).add(service)
        return found

    def bring_to_alpha(self) -> None:
        """The only group, in a healthy cluster: a new one starts where its copy is ready first."""
        (group,) = self.desk.status(lambda now: now["groups"] and not now["wrong"])["groups"]
        if group["owner"] != "alpha":
            self.desk.run(f"holdfast switchover {group['group']}")
        self.desk.active_on("alpha")
        self.desk.status()


def derived(image: str, tag: str) -> str:
    """Another image with the same software."""
    recipe = f"FROM {image}\nLABEL derived={tag}\n".encode()
    subprocess.run(["docker", "build", "-q", "-t", tag, "-"], input=recipe, check=True, timeout=300)
    return tag


@contextlib.contextmanager
def compose_site(
    folder: Path, images: Sequence[str], names: Sequence[str] = ("alpha", "beta", "witness")
) -> Iterator[ComposeSite]:
    """Switched on, with these images. Skips where there can be no such machines."""
    if reason := machine.missing() or unusable():
        pytest.skip(reason)
    saved = folder / "images.tar"
    docker("save", "--output", str(saved), *images, timeout=300)
    with Lab.make(names) as lab, contextlib.ExitStack() as stack:
        site = ComposeSite(folder, lab, names)
        for one in site.places:
            stack.callback(one.kill)
            one.start()
            one.shell(site.desk.sshd)
        with site.in_use():
            site.on_each(lambda one: one.load(saved), site.places)
            saved.unlink()
            yield site
