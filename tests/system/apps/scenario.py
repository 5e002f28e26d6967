"""What happens to each application, from its installation to `holdfast unprotect`."""

import contextlib
import json
import re
import sys
import time
from collections.abc import Iterator

from tests.hosts.container import DebianContainer
from tests.support.debian import WHOLE
from tests.system.apps import manual
from tests.system.apps.applications.base import ADDRESS, Application, NoAnswer
from tests.system.apps.client import Client, lost
from tests.system.apps.results import Result
from tests.system.apps.site import Site

WRITES = 10
"""New writes that are awaited before and after each step."""
TRUE_OF_THE_SITE = {"notify", "power", "fsync", "backup"}
"""Checks of the doctor that may warn: there is no channel, watchdog or backup; disks are shared."""
_REHEARSED = re.compile("^passed: |cannot be rehearsed: the service starts, but uses nothing", re.M)
"""Some services touch their data only when a client asks."""
_BUSY = re.compile(r"node/(\S+) is degraded \(\w+, (?:load|pressure-\w+)\)")


def prepare(site: Site) -> None:
    """A cluster in which beta has one account more, so that each new one gets other ids there."""
    site.beta.run("adduser --system --group past")
    site.deploy()


class Scenario:
    """`result` is filled step by step, so that it also tells where a failed run ended."""

    def __init__(self, site: Site, application: Application, result: Result) -> None:
        self.site, self.application, self.result = site, application, result
        self.owner, self.address = site.alpha, site.free_address()
        self.client = Client(application, site.alpha.address())
        self.group = ""

    @property
    def standby(self) -> DebianContainer:
        return self.site.beta if self.owner is self.site.alpha else self.site.alpha

    def play(self) -> None:
        with self.application.surroundings(self.site):
            self.install()
            with self.client.writing():
                self.protect()
                self.switch_over()
                self.cut_power()
                self.reinstall()
                self.unprotect()
                self.reboot()
            self._begin("start on the other host")
            self.standby.run(self.application.start_by_hand())
        self.result.failed = ""

    def install(self) -> None:
        self._begin("install")
        site, application = self.site, self.application
        tools = manual.packages(manual.command("applications.md", "apt-get install"))

        def install(host: DebianContainer) -> None:
            host.install(*application.packages, *tools)
            host.run(application.configure)
            host.admit_clients()

        site.on_each(install, site.hosts)
        site.alpha.run(application.populate)
        site.beta.run(application.standby)
        # A real installation is older than a minute when the power fails, and is on its disk.
        site.on_each(lambda host: host.run("sync --file-system /"), site.hosts)
        if application.user:
            for option in ("--user", "--group"):
                ours, theirs = (one.run(f"id {option} {application.user}") for one in site.hosts)
                assert ours != theirs, f"{application.user} has the same id on both hosts"

    def protect(self) -> None:
        command = self.application.command.replace(ADDRESS, f"{self.address}/24")
        others = self._groups()
        with self.step("protect"):
            _say(said := self.owner.run(f"{command} --yes", within=900))
            assert _REHEARSED.search(said), "the rehearsal of a sound standby has not passed"
            self.client.address = self.address
            (self.group,) = self._groups() - others
            self.site.desk.active_on(self.owner.name, self.group)
            self.application.once_protected(self.owner)
        self.site.desk.status()

    def _groups(self) -> set[str]:
        return {
            one["group"] for one in self.site.desk.status(lambda now: "groups" in now)["groups"]
        }

    def switch_over(self) -> None:
        with self.step("switchover"):
            self.site.holdfast(f"switchover {self.group}")
            self._moved()
        _say(self.site.holdfast(f"why {self.group}").rpartition("Where the time went: ")[2])
        self._check_findings()

    def cut_power(self) -> None:
        with self.step("power cut"):
            before = self.client.count()
            self.owner.cut_power()
            self._moved()
            self._await_writes()
            self.client.power_was_cut(before)
        with self.step("return of the host"):
            self.standby.boot()
            self.site.desk.status()
            for unit in self.application.units:
                began = self.standby.run(f"systemctl show -P ActiveEnterTimestampMonotonic {unit}")
                assert began.strip() == "0", f"the boot has started {unit} on the standby"

    def reinstall(self) -> None:
        def recoveries() -> int:
            return self.site.holdfast("events --since all").count(" recovery_started ")

        before = recoveries()
        with self.step("reinstall"):
            for host in (self.standby, self.owner):
                host.install("--reinstall", *self.application.packages)
            (group,) = self.site.desk.status()["groups"]
            assert group["owner"] == self.owner.name, "the reinstallation has moved the group"
        assert recoveries() == before, "the application was restarted during its reinstallation"
        self._check_findings()

    def unprotect(self) -> None:
        with self.step("unprotect"):
            self.client.address = self.owner.address()
            _say(self.owner.run(f"holdfast unprotect {self.group} --yes", within=900))
        assert not self.site.desk.status()["groups"]
        self._check_no_mounts()
        self._check_findings()

    def reboot(self) -> None:
        with self.step("reboot"):
            self.owner.shut_down(within=300)
            self.owner.boot()
        self._check_no_mounts()
        self.site.desk.status()

    def remove(self) -> None:
        """Leave the hosts to the next application."""
        packages = " ".join(self.application.packages)
        command = f"DEBIAN_FRONTEND=noninteractive apt-get remove -y -q {packages}"
        self.site.on_each(lambda host: host.run(command), self.site.hosts)

    def _moved(self) -> None:
        self.owner = self.standby
        self.site.desk.active_on(self.owner.name)

    def _begin(self, step: str) -> None:
        self.result.failed = step
        _say(f"{self.application.title}: {step}")

    @contextlib.contextmanager
    def step(self, name: str) -> Iterator[None]:
        """The client writes before and after the step, and then finds all that it was promised."""
        self._begin(name)
        self._await_writes()
        before = self.client.count()
        yield
        self._await_writes()
        self.result.gaps[name] = round(self.client.longest_gap(before), 1)
        promised = self.client.promised()
        missing = lost(promised, self._read(promised))
        assert not missing, f"{len(missing)} of {len(promised)} writes are lost: {missing[:20]}"
        assert not self.application.faults, self.application.faults
        assert not self.site.switched_off, f"{self.site.switched_off} was fenced without a fault"
        self.result.writes = len(promised)
        _say(f"{len(promised)} writes found; {self.result.gaps[name]} s without one")

    def _await_writes(self) -> None:
        wanted = self.client.count() + WRITES
        try:
            self.site.until("the client can write", lambda: self.client.count() >= wanted)
        except AssertionError as error:
            error.add_note(f"its last error: {self.client.last_error}")
            raise

    def _read(self, promised: set[int]) -> dict[int, str]:
        try:
            return self.application.read(self.client.address, self.owner, promised)
        except NoAnswer as error:
            raise AssertionError(f"the writes cannot be read: {error}") from error

    def _check_findings(self) -> None:
        """The cluster becomes healthy, and the doctor then finds nothing about the application."""
        self.site.desk.status()
        said = self.site.holdfast("doctor --json", code=None)
        lines = json.loads(said)["lines"]
        busy = {node for line in lines for node in _BUSY.findall(line["text"])}
        if WHOLE:  # these kernels report no pressure, and the doctor itself keeps them busy
            busy |= {host.name for host in self.site.hosts}
        found = [line for line in lines if _unexpected(line, busy)]
        assert not found, json.dumps(found, indent=1)

    def _check_no_mounts(self) -> None:
        for folder in self.application.folders:
            assert self.owner.run(f"findmnt -no target --target {folder}").strip() == "/", folder


def _unexpected(line: dict, busy: set[str]) -> bool:
    """`busy`: the nodes that are short of processor time or disk, by the same report."""
    if line["result"] != "warn":
        return line["result"] == "fail"
    if line["check"] == "try" and line["text"].endswith("the node is busy, or something hangs"):
        return not busy.issuperset(line["places"])
    if line["check"] == "health":
        return not _BUSY.search(line["text"])
    return line["check"] not in TRUE_OF_THE_SITE


def _say(text: str) -> None:
    sys.stdout.write(f"{time.strftime('%T')} {text}\n")
    sys.stdout.flush()
