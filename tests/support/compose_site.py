"""Debian containers with a Docker engine each, and the workstation that deploys to them."""

import contextlib
import shlex
import shutil
import subprocess
from collections.abc import Iterator, Sequence
from pathlib import Path

from tests.hosts.container import DebianContainer
from tests.hosts.host import machines
from tests.hosts.images import minimal
from tests.support import lab, runtime
from tests.support.containers import docker
from tests.support.debian import DOCKER
from tests.support.deployed_site import DeployedSite

PLACES = (
    "--node alpha=10.9.0.1 --node beta=10.9.0.2 --witness witness=10.9.0.3 "
    "--lease-only --profile tolerant"
)
"""The flags of `holdfast init` for the usual machines, which share a processor."""


PACKAGES = (*DOCKER, "docker-compose", "curl", "iproute2", "procps")
"""The hosts lack the programs for volumes, which the image must bring."""


class DockerHost(DebianContainer):
    capabilities = f"{DebianContainer.capabilities},CAP_SYS_MODULE"
    loses_unsynced_writes = False  # Docker does not sync the files of a new container

    def docker(self, *arguments: str) -> str:
        return self.run(shlex.join(["docker", *arguments]))

    def compose(self, *arguments: str) -> str:
        """Run Compose in the project of Holdfast's bundle."""
        return self.run(f"cd /etc/holdfast; docker-compose {shlex.join(arguments)}")

    def runs(self, name: str) -> bool:
        """Return whether a container with this word in its name runs."""
        return name in self.docker("ps", "--format", "{{.Names}}")

    def journal(self) -> str:
        """Return the end of every container's log."""
        return self.does("docker ps -a --format '{{.Names}}' | xargs -rtn1 docker logs --tail=25")[
            1
        ]


class ComposeSite(DeployedSite[DockerHost]):
    within = 240.0
    lines_shown = 300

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
    """The hosts run, and have these images. The calling thread is in their network."""
    saved = folder / "images.tar"

    def set_up(host: DockerHost) -> None:
        host.new_disk(minimal(*PACKAGES))
        host.share_checkout()  # for `holdfast join`
        host.boot()
        host.run("systemctl enable --now docker")
        shutil.copy(saved, host.files / "root")
        host.run("docker load --quiet --input images.tar; rm images.tar")

    with machines(folder, *names, kind=DockerHost) as hosts:
        docker("save", "--output", str(saved), *images, timeout=300)
        site = ComposeSite(folder, hosts, hosts[0].namespace)
        site.desk.variables["HOLDFAST_ARCHIVE"] = str(runtime.archive())
        with lab.inside(hosts[0].namespace), site.in_use():
            site.on_each(set_up, hosts)
            saved.unlink()
            yield site
