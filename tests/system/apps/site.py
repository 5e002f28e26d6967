"""Two hosts and a witness with a minimal Debian each, and the operator's machine.

with opened(tmp_path) as site:
    site.on_each(lambda host: host.install("redis-server"), site.hosts)
    site.deploy()
    site.alpha.run(f"holdfast protect redis-server --address {site.free_address()}/24 ...")
"""

import contextlib
import re
import shutil
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.hosts import images, mirror, power
from tests.hosts.container import DebianContainer
from tests.hosts.host import machines
from tests.hosts.machine import WholeMachine
from tests.hosts.network import LAN, OBSERVER
from tests.support import builds, lab
from tests.support.debian import SUITE, WHOLE
from tests.support.deployed_site import DeployedSite
from tests.system.apps import manual

_PROGRAMS = {
    "mmdebstrap": "mmdebstrap",
    "systemd-nspawn": "systemd-container",
    "ssh": "openssh-client",
    "mkfs.ext4": "e2fsprogs",
} | ({"patchelf": "patchelf", "gcc": "gcc"} if WHOLE else {})
OWN_VALUES = {
    "10.0.0.": f"10.9.{LAN}.",
    "fence_ipmilan,ip=10.0.9.1,lanplus=1,secret_file=/root/ipmi": f"fence_year,ip={OBSERVER}",
    "fence_ipmilan,ip=10.0.9.2,lanplus=1,secret_file=/root/ipmi": f"fence_year,ip={OBSERVER}",
} | ({" --witness ": " --profile tolerant --witness "} if WHOLE else {})
"""All in which this site's `holdfast init` differs from that of docs/packages.md."""


class Site(DeployedSite[DebianContainer]):
    """alpha has the operator's key, so `holdfast protect` runs there."""

    def __init__(
        self, folder: Path, places: list[DebianContainer], archives: Future[Path] | None
    ) -> None:
        super().__init__(folder, places, places[0].namespace)
        self._archives = archives
        self.alpha, self.beta, self.witness, *more = places
        self.hosts = [self.alpha, self.beta, *more]
        self.switched_off: list[str] = []
        """The hosts that the cluster has fenced while they had power."""
        self._octets = iter(range(10, 200))

    def free_address(self) -> str:
        """Another unused address in the hosts' /24 network."""
        return f"10.9.{LAN}.{next(self._octets)}"

    def deploy(self, *, fenced: bool = True) -> str:
        """Follow docs/packages.md until the cluster is healthy."""
        self.on_each(lambda one: one.install("python3"), self.places)  # for the tests' programs
        self.init(fenced=fenced)
        return self.desk.run(manual.command("packages.md", "holdfast deploy archives"))

    def await_archives(self) -> None:
        """Wait until the folder `archives` is complete."""
        self._archives.result()

    def init(self, *, fenced: bool = True) -> str:
        """The part of `deploy` that installs the fence agent and describes the cluster."""
        for one in self.places:
            one.put(power.AGENT, f"/usr/sbin/{power.AGENT.name}")
        self.await_archives()
        command = manual.command("packages.md", "holdfast init --name", OWN_VALUES)
        if not fenced:
            command = re.sub(r"(--fence \S+ )+", "--lease-only ", command)
        return self.desk.run(command)


def _require_programs() -> None:
    missing = [package for name, package in _PROGRAMS.items() if not shutil.which(name)]
    why = f"needs `apt-get install {' '.join(missing)}`" if missing else lab.unusable()
    if why:
        pytest.skip(why)


@contextlib.contextmanager
def opened(
    folder: Path,
    *more_hosts: str,
    archives: bool = True,
    host: type[DebianContainer] = DebianContainer,
) -> Iterator[Site]:
    """The places run, with nothing installed. The calling thread is in their network.

    Without `archives`, the caller brings a package. An exception that leaves the block gets the
    site's logs as a note.
    """
    _require_programs()
    with contextlib.ExitStack() as stack:
        builder = stack.enter_context(ThreadPoolExecutor())
        built = builder.submit(builds.put_archive, folder / "archives") if archives else None
        kind, base = (WholeMachine, images.server(SUITE)) if WHOLE else (host, images.minimal())
        places = stack.enter_context(
            machines(folder, "alpha", "beta", "witness", *more_hosts, kind=kind)
        )
        stack.enter_context(lab.inside(places[0].namespace))
        site = Site(folder, places, built)
        stack.enter_context(power.switch(site.hosts, site.switched_off.append))
        stack.enter_context(mirror.proxy(base))
        stack.enter_context(site.in_use())
        site.on_each(lambda one: one.new_disk(base), places)
        site.on_each(kind.boot, places)
        yield site
