"""Stops what is left of a cluster, and starts a new one around its data. Raises HoldfastError."""

import asyncio
import contextlib

import msgspec

from holdfast import clock
from holdfast.client.leader import ask
from holdfast.client.recording import login
from holdfast.client.terminal import report
from holdfast.config.model import ClusterFile
from holdfast.config.volume_check import copied, replicated, volumes_of
from holdfast.console.deploy import disaster_steps
from holdfast.console.deploy.bundle import parsed
from holdfast.console.deploy.drivers import Place, on_each, side_by_side
from holdfast.console.deploy.ports import require_open
from holdfast.console.deploy.rollout import Rollout
from holdfast.console.deploy.running import AGAIN
from holdfast.console.disaster import fallback, renewing, sources
from holdfast.console.disaster.rebuild_plan import Plan
from holdfast.console.disaster.survivors import Machines, Survivor
from holdfast.console.provision import key_list
from holdfast.errors import HoldfastError
from holdfast.events.fields import volume_entity
from holdfast.rescue import files, notices
from holdfast.rescue.mark import REBUILT, Rebuilt, epoch_above
from holdfast.structs import replace
from holdfast.wire import GroupRequest, Refused
from holdfast.wire.volumes import CreateVolume

ASK_AGAIN = 1.0


async def halt(rollout: Rollout, plan: Plan, machines: Machines) -> Plan:
    """Install and try everything, and only then stop the groups. Returns the final plan."""
    cluster = parsed(rollout.text)
    await rollout.survey(rebuilds=True)
    await require_open(cluster, rollout.places)
    absent = [name for name in cluster.cluster.all_voters() if name in plan.absent]
    await rollout.prepare(running=False)
    told, halted = _notices(cluster, machines), dict[str, Survivor]()
    plan = replace(plan, running=sources.running(cluster, machines.survivors))

    async def stop(place: Place) -> None:
        mark = replace(machines.survivors[place.name].mark(), id=plan.id, ending=True, notices=told)
        text, host = msgspec.json.encode(mark).decode(), place.name in cluster.nodes
        await place.remote.run(disaster_steps.halt, text, place.environment, host)
        halted[place.name] = Survivor(await place.remote.run(disaster_steps.survey))

    report(f"{', '.join(machines.survivors)}: stopping")
    places = [one for one in rollout.places if one.name in machines.survivors]
    # Only a host that was still in its cluster can have taken a group over since the plan.
    members = [name for name, one in machines.survivors.items() if not one.mark().id]
    async with fallback.on_failure(rollout, plan, members):
        await on_each("rebuild", "stopping", stop, places)
        chosen = sources.choose(cluster, halted, plan.discard)
        if chosen.keys() != plan.copies.keys():
            raise HoldfastError("have changed since the plan", place="the copies", cure=AGAIN)
    epoch = epoch_above(epoch for one in halted.values() for epoch in one.epochs())
    plan, register = replace(plan, copies=chosen), key_list.read_register(rollout.home.path)
    made = Rebuilt(
        epoch=epoch,
        notices=told,
        volumes=sources.records(cluster, halted, chosen, epoch),
        owners=_owners(cluster, plan),
        lagging=sources.lagging(cluster, halted, chosen),
        absent={name: register[f"{notices.SIGNER}@{name}"] for name in absent},
    )
    files.store(rollout.home.path / REBUILT, made)
    return plan


def _notices(cluster: ClusterFile, machines: Machines) -> list[notices.Notice]:
    """Those of earlier rebuilds, and one for the machines that are lost now."""
    found: dict[str, notices.Notice] = {}
    for name, survivor in machines.survivors.items():
        found |= {one.key: one for one in (*survivor.rebuilt().notices, *survivor.mark().notices)}
        own = notices.Notice(
            cluster=cluster.cluster.name, node=name, groups=[], at=clock.wall_time()
        )
        with survivor.keys() as keys, contextlib.suppress(HoldfastError):  # its keys may be lost
            own = notices.sign(own, keys)
            found[own.key] = own
    return sorted(found.values(), key=lambda one: one.at)[-notices.MOST_NOTICES :]


async def start(rollout: Rollout, plan: Plan, *, resumed: bool) -> None:
    """Make a cluster of the halted survivors. `resumed`: an earlier run may have started it."""
    file, home = parsed(rollout.text), rollout.home
    admitted = home.admitted(file)
    async with fallback.on_failure(rollout, plan, admitted if resumed else ()):
        await side_by_side(
            home.remote(rollout.text, name).run(
                disaster_steps.reset, home.bundle(rollout.text, name)
            )
            for name in admitted
        )
        await rollout.survey()
        await rollout.prepare(running=False)
    async with fallback.on_failure(rollout, plan, admitted):
        await rollout.start(rollout.places)
        await side_by_side(one.remote.run(rollout.steps.ready, one.files) for one in rollout.places)
        cluster, hosts = await rollout.cluster(), [one.name for one in rollout.places]
        for volume, node in plan.copies.items():
            if node and volume not in replicated(file):
                request = CreateVolume(operator=login(), volume=volume)
                await renewing.demand(cluster.bus, node, request)
        await side_by_side(_start_on(rollout, *one) for one in _owners(file, plan).items())
    filled = {one: renewing.copies_on(file, one) for one in hosts}
    for node, volumes in filled.items():
        # A blank machine begins its replicated copies by itself.
        due = [one for one in volumes if node not in plan.blank or one not in replicated(file)]
        await renewing.renew(
            cluster.bus, file, node, [one for one in due if plan.copies.get(one, node) != node]
        )
    for node, volumes in filled.items():
        await renewing.await_copies(cluster.bus, node, [v for v in volumes if v in plan.copies])
    incomplete = {v for one in plan.absent for v in renewing.copies_on(file, one)}
    cluster.ignored |= set(map(volume_entity, incomplete | (copied(file).keys() - plan.copies)))
    await rollout.finish(concludes=False)


def _owners(cluster: ClusterFile, plan: Plan) -> dict[str, str]:
    """By group, the host that has its data."""
    found = {one.group: one.node for one in plan.rescues if one.node not in plan.discard}
    for name in cluster.groups:
        if hosts := [plan.copies[one] for one in volumes_of(cluster, name) if plan.copies.get(one)]:
            found.setdefault(name, hosts[0])
    return {name: node for name, node in found.items() if cluster.groups[name].enabled}


async def _start_on(rollout: Rollout, group: str, node: str) -> None:
    """Until the group is active. The cluster starts it by itself, but not after a failure."""
    cluster, why = await rollout.cluster(), ""
    request = GroupRequest(
        action="start", group=group, target=node, operator=login(), reason="rebuild"
    )
    deadline = clock.monotonic() + cluster.timeout
    while clock.monotonic() < deadline:
        now = next(one for one in (await cluster.status()).groups if one.group == group)
        if now.phase == "active":
            report(f"{group} runs on {now.owner}")
            return
        why = now.reason
        if now.phase == "stopped" and isinstance(reply := await ask(cluster.bus, request), Refused):
            why = reply.reason
        await asyncio.sleep(ASK_AGAIN)
    raise HoldfastError(f"has not started: {why}", place=group, cure=AGAIN)
