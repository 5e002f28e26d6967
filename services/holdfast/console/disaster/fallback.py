"""Brings the groups back by a rescue when a rebuild has stopped them and cannot start them."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Collection

import msgspec

from holdfast import clock
from holdfast.client.leader import status_where
from holdfast.client.recording import login
from holdfast.client.terminal import report
from holdfast.config.model import ClusterFile
from holdfast.config.volume_check import volumes_of
from holdfast.console.deploy import disaster_steps
from holdfast.console.deploy.bundle import parsed
from holdfast.console.deploy.rollout import Rollout
from holdfast.console.disaster import rebuild_plan, sources, survivors
from holdfast.console.disaster.rebuild_plan import Plan
from holdfast.console.disaster.survivors import Survivor
from holdfast.errors import HoldfastError
from holdfast.ids import uuid7
from holdfast.rescue import notices
from holdfast.rescue.mark import Mark, Rescue, epoch_above
from holdfast.structs import replace

ASK_WITHIN = 5.0


@contextlib.asynccontextmanager
async def on_failure(rollout: Rollout, plan: Plan, may_own: Collection[str]) -> AsyncIterator[None]:
    """Rescue the groups that ran before if the block raises HoldfastError, and none of them runs.

    A host in `may_own` may have taken a group over, so nothing is rescued unless it has stopped.
    """
    try:
        yield
    except HoldfastError as error:
        if plan.running and not await _serves(rollout, plan):
            report(f"the rebuild has failed, so {', '.join(plan.running)} is brought back")
            try:
                await _rescue(rollout, plan, may_own)
            except HoldfastError as later:
                error.problem += f"\nthe groups are not back: {later.place}: {later.problem}"
                error.cure += "; until then, `holdfast rescue` on a host starts them"
        raise


async def _serves(rollout: Rollout, plan: Plan) -> bool:
    """Whether the new cluster runs or is starting one of the groups, and so must not be stopped."""
    with contextlib.suppress(HoldfastError):
        bus = (await rollout.cluster()).bus
        if status := await status_where(bus, lambda _: True, ASK_WITHIN):
            ours = (group for group in status.groups if group.group in plan.running)
            return any(group.phase == "active" or group.reported == "starting" for group in ours)
    return False


async def _rescue(rollout: Rollout, plan: Plan, may_own: Collection[str]) -> None:
    cluster = parsed(rollout.text)
    rebuild_plan.forget(rollout.home.path)  # the notices below end the cluster of that plan
    names = rollout.home.admitted(cluster)
    results = await asyncio.gather(
        *(_halt(rollout, plan, name) for name in names), return_exceptions=True
    )
    halted = {}
    for name, result in zip(names, results, strict=True):
        if isinstance(result, Survivor):
            halted[name] = result
        elif result is not None:
            harmless = name not in cluster.nodes or name not in {*may_own, *plan.running.values()}
            if not (harmless and isinstance(result, HoldfastError)):
                raise result
    chosen = sources.choose(cluster, halted, [name for name in plan.discard if name in halted])
    lost = sources.without_data(cluster, chosen)
    owners = {
        group: next(filter(None, map(chosen.get, volumes_of(cluster, group))), node)
        for group, node in plan.running.items()
        if group not in lost
    }
    epoch = epoch_above(epoch for host in halted.values() for epoch in host.epochs())
    for node in halted.keys() & owners.values():
        groups = [group for group, owner in owners.items() if owner == node]
        mark = _mark(cluster, halted[node], groups, epoch)
        remote = rollout.home.remote(rollout.text, node)
        await remote.run(disaster_steps.resume, msgspec.json.encode(mark).decode(), groups)
        report(f"{', '.join(groups)} runs on {node} again, as after `holdfast rescue`")


async def _halt(rollout: Rollout, plan: Plan, name: str) -> Survivor | None:
    """Take the place out of whichever cluster it is in. A blank machine gives None."""
    remote = rollout.home.remote(rollout.text, name)
    if (found := await survivors.look_at(remote)) is None:
        return None
    rescues = [rescue for rescue in plan.rescues if rescue.node == name]
    mark = replace(found.mark(), id=uuid7(), rescues=rescues, ending=True)
    environment = next((place.environment for place in rollout.places if place.name == name), "")
    host = name in parsed(rollout.text).nodes
    await remote.run(disaster_steps.halt, msgspec.json.encode(mark).decode(), environment, host)
    return Survivor(await remote.run(disaster_steps.survey))


def _mark(cluster: ClusterFile, host: Survivor, groups: list[str], epoch: int) -> Mark:
    now, earlier = clock.wall_time(), {rescue.group: rescue for rescue in host.mark().rescues}
    why = {"operator": login(), "reason": "a rebuild has failed", "at": now, "loss": ""}
    rescues = [
        replace(earlier[group], epoch=epoch)
        if group in earlier
        else Rescue(group=group, node=host.place, epoch=epoch, **why)
        for group in groups
    ]
    told = {notice.key: notice for notice in (*host.rebuilt().notices, *host.mark().notices)}
    own = notices.Notice(cluster=cluster.cluster.name, node=host.place, groups=groups, at=now)
    with host.keys() as keys, contextlib.suppress(HoldfastError):  # its keys may be lost
        own = notices.sign(own, keys)
        told[own.key] = own
    return Mark(id=uuid7(), rescues=rescues, notices=list(told.values()))
