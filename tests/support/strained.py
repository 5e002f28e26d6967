"""The probes of one resource, run in the test's own process."""

import asyncio
import contextlib

from holdfast.config.model import CommandCheck, ProcessResource
from holdfast.events.fields import Health
from holdfast.local import proctable
from holdfast.local.stopping import end
from holdfast.monitor.shell.probes import resource_probes
from holdfast.monitor.shell.probes.strain import Strains
from holdfast.wire import Watch, WatchedResource
from holdfast.wire.orders import WatchedProcesses
from tests.support.waiting import until

HANGING = CommandCheck(command=["sleep", "60"], deadline=0.8, interval=60.0, failures=1)


@contextlib.asynccontextmanager
async def observed(pid: int, checks=(), cgroups=(), after=False):
    """What the probes report of `server`; with `after`, the checks are those of `inside`."""
    instance = f"{pid}:{proctable.start_ticks(pid)}"
    server = WatchedResource(group="web", resource="server", instance=instance, pid=pid)
    inside = WatchedResource(group="web", resource="inside", instance="epoch:1.1")
    sections = {server: ProcessResource(command=["x"], checks=[] if after else list(checks))}
    if after:
        sections[inside] = ProcessResource(command=["x"], checks=list(checks), after=["server"])
    where = WatchedProcesses(group="web", resource="server", cgroups=list(map(str, cgroups)))
    strains, seen, tasks = Strains("alpha"), [], []
    strains.watch(Watch(node="alpha", boot="b", resources=list(sections), processes=[where]))
    for watched, section in sections.items():
        probes = resource_probes(section, "alpha", watched, strains.sampled)
        probes = strains.around(probes, section, watched)
        tasks += [asyncio.create_task(probe.run(seen.append)) for probe in probes]
    try:
        yield seen
    finally:
        await end(*tasks)


async def until_failed(seen):
    """What was not ok, up to the first failure. Probes repeat what they see, and the monitor
    signals only the changes: so each probe's state counts once."""
    await until(lambda: any(one.state is Health.FAILED for one in seen))
    first = {}
    for one in seen:
        first.setdefault((one.subject, one.state), one)
    return [one for one in first.values() if one.state is not Health.OK]
