"""One example on two hosts with systemd, under a client that never stops asking."""

import contextlib
import itertools
import re
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

from tests.hosts import power
from tests.hosts.host import machines
from tests.hosts.machine import WholeMachine
from tests.hosts.network import OBSERVER
from tests.support import debian, lab
from tests.system.storage.cluster import BIN, KEPT
from tests.system.storage.examples import outside
from tests.system.storage.examples.software import EXAMPLES, NETWORK, PATIENCE

PAUSE = 0.1
ENOUGH = 20
"""Answers that show that a service works."""


def for_the_lab(text, profile):
    """An example with the lab's voters, addresses, power switch and disks, and the same group."""
    text = outside.voting(debian.adapted(text)).replace("10.0.0.", f"{NETWORK}.")
    device = f'agent = "{power.AGENT}"\noptions = {{ ip = "{OBSERVER}" }}'
    text, devices = re.subn(r'agent = "fence_ipmilan"\noptions = .*', device, text)
    assert devices == 2
    text = re.sub(r'size = ".*"', 'size = "192MiB"', text)
    text = text.replace("/var/lib/holdfast-volumes", KEPT)
    return text.replace("[cluster]", f'[cluster]\nprofile = "{profile}"')


class Client(threading.Thread):
    """Sends numbered requests, and notes when each was acknowledged."""

    def __init__(self, software, namespace):
        super().__init__(daemon=True)
        self._software, self._namespace = software, namespace
        self._answers, self._error = [], None
        self._news = threading.Condition()
        self.done = threading.Event()

    def run(self):
        numbers = itertools.count()
        with lab.inside(self._namespace):
            while not self.done.wait(PAUSE):
                try:
                    self._software.request(number := next(numbers))
                except (OSError, subprocess.SubprocessError) as error:
                    self._error = error
                    continue
                with self._news:
                    self._answers.append((number, time.monotonic()))
                    self._news.notify()

    def served(self):
        """Waits for further answers; returns number and time of all so far."""
        with self._news:
            wanted = len(self._answers) + ENOUGH
            answered = self._news.wait_for(lambda: len(self._answers) >= wanted, PATIENCE)
            assert answered, f"no service for {PATIENCE} s: {self._error}"
            return list(self._answers)


class Outcome(NamedTuple):
    outage: float
    """The longest time between two answers, in seconds."""
    acknowledged: int
    """Requests before the host was lost."""
    lost: int | None


class Scenario:
    def __init__(self, software, cluster, hosts):
        self.cluster, self.client = cluster, Client(software, hosts[0].namespace)
        self._software = software
        self._hosts = {host.name: host for host in hosts}

    def owner(self, *, other_than=None):
        """The host where the group is active, once every living host has all of the data."""

        def settled(status):
            group = status.groups[0]
            copies = [one.pulse.standing for one in status.volumes if one.node in self._hosts]
            there = group.owner in self._hosts.keys() - {other_than}
            return (
                there and group.phase == group.reported == "active" and set(copies) <= {"in_sync"}
            )

        return self._hosts[self.cluster.until(settled, "active").groups[0].owner]

    def holdfast(self, arguments):
        code, said = self.cluster.holdfast(arguments, within=PATIENCE)
        assert code == 0, said
        return said

    def switch_over(self):
        old = self.owner().name
        group = self.cluster.until(bool, "answering").groups[0].group
        self.holdfast(f"switchover {group}")
        self.owner(other_than=old)
        self.client.served()

    def cut_power(self):
        old = self.owner()
        before = len(self.client.served())
        old.cut_power()
        del self._hosts[old.name]
        numbers, times = zip(*self.client.served(), strict=True)
        outage = max(later - earlier for earlier, later in itertools.pairwise(times[before - 1 :]))
        new = self.owner()
        with lab.inside(new.namespace):
            stored = self._software.stored(new)
        lost = None if stored is None else len(set(map(str, numbers)) - set(stored))
        return Outcome(outage, before, lost)


def _prepare(host, software):
    host.memory, host.systemd = 1024 << 20, True
    host.boot()
    host.run(f"set -e\n{software.on_hosts}", within=PATIENCE)
    # A guest reads a file slowly the first time, and recovery would take that for a hang.
    host.run(f"{BIN}/python -c 'import psutil, dbus_fast.aio'")


@contextlib.contextmanager
def serving(software, folder, profile):
    """The example is set up as its page says, and its client is being served."""
    whole = for_the_lab((EXAMPLES / software.file).read_text(), profile)
    first = whole[: whole.index(software.added_later)] if software.added_later else whole
    (folder / "whole.toml").write_text(whole)
    with machines(folder, "alpha", "beta", "client", kind=WholeMachine) as (*hosts, client):
        with ThreadPoolExecutor() as pool:
            list(pool.map(lambda host: _prepare(host, software), hosts))
        if software.needs_machine:
            client.boot()
        with power.switch(hosts), outside.running(folder, first, hosts) as cluster:
            scenario = Scenario(software, cluster, hosts)
            try:
                scenario.owner().run(f"set -e\n{software.on_volume}", within=PATIENCE)
                if first != whole:
                    group = software.added_later.split(".")[1]
                    scenario.holdfast(f"config apply {folder}/whole.toml --yes --restart {group}")
                with lab.inside(client.namespace):
                    software.connect(client)
                scenario.client.start()
                scenario.client.served()
                yield scenario
            except AssertionError as error:
                error.add_note(cluster.holdfast("events --since all")[1][-12_000:])
                raise
            finally:
                scenario.client.done.set()
