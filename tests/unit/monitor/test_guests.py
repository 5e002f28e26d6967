"""Which checks a guest may excuse, and when. tests/system/guests/test_probes.py has real guests."""

import asyncio

import pytest

from holdfast import clock
from holdfast.config.load import load
from holdfast.events.fields import Health
from holdfast.kinds.vm.answers import Agent
from holdfast.kinds.vm.judgement import Look
from holdfast.kinds.vm.states import State
from holdfast.kinds.vm.watch import VmWatcher
from holdfast.local.stopping import end
from holdfast.monitor.shell.probes import resource_probes
from holdfast.monitor.shell.probes.guests import GuestProbe, Guests
from holdfast.wire import WatchedResource
from tests.support.cluster_file import write_cluster_file
from tests.support.waiting import until

CHECKS = 'checks = [{ kind = "command", command = ["/bin/false"], deadline = 30, interval = 60 }]'
GROUP = f"""
[groups.erp]
nodes = ["alpha", "beta"]
resources.before = {{ kind = "process", command = ["/bin/true"], {CHECKS} }}
resources.guest = {{ kind = "vm", domain = "erp", {CHECKS} }}
resources.inside = {{ kind = "guest_service", service = "db", {CHECKS} }}
resources.behind = {{ kind = "process", command = ["/bin/true"], {CHECKS} }}
"""


@pytest.mark.parametrize(
    ("agent", "expected"), [(Agent.ANSWERS, Health.FAILED), (Agent.FROZEN, Health.UNKNOWN)]
)
async def test_a_failed_check_waits_for_a_look_at_the_guest(tmp_path, monkeypatch, agent, expected):
    may_look = asyncio.Event()

    async def look(*_):
        at = clock.monotonic()
        await may_look.wait()
        return Look(at=at, state=State("running", "booted"), agent=agent)

    monkeypatch.setattr(VmWatcher, "_look", look)
    monkeypatch.setenv("PATH", str(tmp_path))  # no virsh, so this machine's libvirt is left alone
    cluster, guests = load(write_cluster_file(tmp_path, [], extra=GROUP)), Guests()
    probes, checked = [], {}
    for name, section in cluster.groups["erp"].resources.items():
        watched = WatchedResource(group="erp", resource=name, instance="1")
        probes += guests.extend(resource_probes(section, "alpha", watched), cluster, watched)
    (guest,) = (one for one in probes if isinstance(one, GuestProbe))

    def report(seen):
        if seen.subject.probe == "command-1":
            checked[seen.subject.entity.rpartition("/")[2]] = seen.state

    tasks = [asyncio.create_task(one.run(report)) for one in probes]
    try:
        evidence = guest.watcher.checks
        await until(lambda: checked and sum(bool(c.failing_since) for c in evidence.values()) == 2)
        assert checked == {"before": Health.FAILED}
        may_look.set()
        await until(lambda: len(checked) == 4)
        assert [checked[name] for name in ("guest", "inside", "behind")] == [expected] * 3
        assert len(evidence) == 2
    finally:
        await end(*tasks)
