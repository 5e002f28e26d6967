"""Two hosts and a witness with a minimal Debian each, and the operator's machine.

with opened(tmp_path) as site:
    site.on_each(lambda host: host.install("redis-server"), site.hosts)
    site.deploy()
    site.alpha.run(f"holdfast protect redis-server --address {site.free_address()}/24 ...")
"""

import contextlib
import shutil
import signal
import subprocess
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path
from typing import TypeVar

import pytest

from tests.support import lab
from tests.support.workstation import Workstation
from tests.system.apps import manual, mirror, power, software
from tests.system.apps.host import WITHIN, DebianHost
from tests.system.lab.machines import LAN, OBSERVER, machines

T = TypeVar("T")
_PROGRAMS = {
    "mmdebstrap": "mmdebstrap",
    "systemd-nspawn": "systemd-container",
    "ssh": "openssh-client",
    "mkfs.ext4": "e2fsprogs",
}
OWN_VALUES = {
    "10.0.0.": f"10.9.{LAN}.",
    "fence_ipmilan,ip=10.0.9.1,lanplus=1,secret_file=/root/ipmi": f"fence_year,ip={OBSERVER}",
    "fence_ipmilan,ip=10.0.9.2,lanplus=1,secret_file=/root/ipmi": f"fence_year,ip={OBSERVER}",
}
"""All in which this site's `holdfast init` differs from that of docs/packages.md."""


class Site:
    """alpha has the operator's key, so `holdfast protect` runs there."""

    def __init__(self, folder: Path, places: list[DebianHost], wheels: Future[None]) -> None:
        self.folder, self.places, self._wheels = folder, places, wheels
        self.alpha, self.beta, self.witness, *more = places
        self.hosts = [self.alpha, self.beta, *more]
        self.desk = Workstation(folder, self.alpha.namespace)
        """The operator's machine. Its commands reach the hosts' network."""
        self.switched_off: list[str] = []
        """The hosts that the cluster has fenced while they had power."""
        self._octets = iter(range(10, 200))

    def __getitem__(self, name: str) -> DebianHost:
        return {one.name: one for one in self.places}[name]

    def free_address(self) -> str:
        """Another unused address in the hosts' /24 network."""
        return f"10.9.{LAN}.{next(self._octets)}"

    def on_each(self, work: Callable[[DebianHost], T], places: Iterable[DebianHost]) -> list[T]:
        """Do `work` on these places at the same time."""
        with ThreadPoolExecutor() as threads:
            return list(threads.map(work, places))

    def deploy(self) -> str:
        """Follow docs/packages.md until the cluster is healthy."""
        needed = manual.packages(manual.command("packages.md", "apt-get install python3"))
        self.on_each(lambda one: one.install(*needed), self.places)
        self.init()
        return self.desk.run(manual.command("packages.md", "holdfast deploy wheels"))

    def init(self) -> str:
        """The part of `deploy` that installs the fence agent and describes the cluster."""
        for one in self.places:
            shutil.copy(power.AGENT, one.files / "usr/sbin")
        self._wheels.result()
        return self.desk.run(manual.command("packages.md", "holdfast init --name", OWN_VALUES))

    def holdfast(self, arguments: str, *, code: int | None = 0) -> str:
        """What the command says on the operator's machine. `code`: how it must end, or None."""
        return self.desk.run(f"holdfast {arguments}", code=code)

    def until(self, what: str, done: Callable[[], T], *, within: float = WITHIN) -> T:
        """The first result of `done` that is true."""
        deadline = time.monotonic() + within
        while not (result := done()):
            assert time.monotonic() < deadline, f"after {within:.0f} s still not: {what}"
            time.sleep(0.25)
        return result

    def save_journals(self, folder: Path) -> None:
        for one in self.places:
            (folder / f"{one.name}.journal").write_text(_journal(one))

    def logs(self, lines: int = 40) -> str:
        """The status, and the end of each journal. The site's folder gets the whole journals."""
        parts = [self.desk.run("timeout 30 holdfast status", code=None)]
        events = self.desk.run("timeout 30 holdfast events --since all", code=None)
        (self.folder / "events").write_text(events)
        self.save_journals(self.folder)
        for one in self.places:
            journal = (self.folder / f"{one.name}.journal").read_text()
            parts += [f"--- {one.name}", *(line[:300] for line in journal.splitlines()[-lines:])]
        return "\n".join([*parts, f"--- journals, events and typed commands: {self.folder}"])


def _journal(place: DebianHost) -> str:
    with contextlib.nullcontext(place.files) if place.powered else place.disk_mounted() as root:
        argv = ["journalctl", "--output=short-precise", "--directory", root / "var/log/journal"]
        done = subprocess.run(argv, capture_output=True, errors="replace", timeout=WITHIN)
    return done.stdout + done.stderr


def _require_programs() -> None:
    missing = [package for name, package in _PROGRAMS.items() if not shutil.which(name)]
    why = f"needs `apt-get install {' '.join(missing)}`" if missing else lab.unusable()
    if why:
        pytest.skip(why)


@contextlib.contextmanager
def opened(folder: Path, *more_hosts: str) -> Iterator[Site]:
    """The places run, with nothing installed. The calling thread is in their network.

    An exception that leaves the block gets the site's logs as a note.
    """
    _require_programs()
    with contextlib.ExitStack() as stack:
        if threading.current_thread() is threading.main_thread():
            # The hosts would outlive a process that `timeout` ends.
            before = signal.signal(signal.SIGTERM, signal.default_int_handler)
            stack.callback(signal.signal, signal.SIGTERM, before)
        builder = stack.enter_context(ThreadPoolExecutor())
        wheels = builder.submit(software.wheels, folder / "wheels")
        places = stack.enter_context(
            machines(folder, "alpha", "beta", "witness", *more_hosts, kind=DebianHost)
        )
        for one in places:
            stack.callback(one.discard)
        stack.enter_context(lab.inside(places[0].namespace))
        site = Site(folder, places, wheels)
        stack.enter_context(power.switch({one.name: one for one in site.hosts}, site.switched_off))
        base = software.base()
        stack.enter_context(mirror.proxy(base))
        site.on_each(lambda one: one.new_disk(base), places)
        site.on_each(DebianHost.boot, places)
        try:
            yield site
        except BaseException as error:
            with contextlib.suppress(Exception):  # the first error is the one to report
                error.add_note(site.logs())
            raise
