"""A new configuration: the objections to applying it, its events, and its effect on the state.

Groups that are in both files keep their view. For a new group the bucket may hold the record of an
earlier one of that name, which the shell passes along.
"""

from holdfast.applied.signed import signed
from holdfast.config.capacity import refused
from holdfast.config.comparison import same
from holdfast.config.live import fixed, with_live
from holdfast.config.model import ClusterFile
from holdfast.events.system import ConfigurationApplied, OperatorRequest
from holdfast.failover_decider.core.messages import Configured, DevicesTimed
from holdfast.failover_decider.core.moves import writing
from holdfast.failover_decider.core.nodes import device_checks
from holdfast.failover_decider.core.state import GroupView, State
from holdfast.failover_decider.core.step import Step
from holdfast.ownership import OwnershipRecord, Phase
from holdfast.structs import replace
from holdfast.wire.configurations import Configuration

MOST = 5
"""Problems named in one refusal."""


def changed_meanwhile(wanted: Configuration, in_use: str, latest: Configuration | None) -> str:
    """That somebody else was faster; empty: nobody was. `in_use` is the digest of the one in use,
    `latest` the last that was applied."""
    if latest is not None and wanted.number <= latest.number:
        why = f": {latest.reason}" if latest.reason else ""
        return (
            f"{latest.operator} applied configuration {latest.number} meanwhile{why}; review "
            "`holdfast config diff`, and apply yours again if you still want it"
        )
    if wanted.replaces != in_use:
        return f"it was made from {wanted.replaces[:12]}, but {in_use[:12]} is in use: try again"
    return ""


def objection(state: State, own: ClusterFile, new: ClusterFile) -> str:
    """Why it cannot be taken over while the cluster runs; empty: it can. Pure.

    `own` is the file in use, with everything in it.
    """
    found = [f"{one.key} {one.problem}: {one.cure}" for one in fixed(own, new)]
    found += [f"{one.problem}: {one.cure}" for one in refused(new, own)]
    found += [
        f"group {view.group} may still be running, and would be left unmanaged: run `holdfast "
        f"stop {view.group}` first"
        for view in state.groups.values()
        if view.group not in new.groups and not _down(view)
    ]
    more = f"; and {len(found) - MOST} more" if len(found) > MOST else ""
    return "; ".join(found[:MOST])[:900] + more


def _down(view: GroupView) -> bool:
    """Whether an operator stopped it, or it never ran."""
    record = view.writing or view.record
    if record.owner is not None or record.phase not in (Phase.HELD, Phase.STOPPED):
        return False
    return record.ordered_down or record.epoch == 0


def requested(wanted: Configuration) -> OperatorRequest:
    """The event that an operator asked for it: with his signature, so that the record proves it."""
    arguments = {
        "number": str(wanted.number),
        "digest": wanted.digest,
        "replaces": wanted.replaces,
        "reason": wanted.reason,
        "key": wanted.key,
    }
    return OperatorRequest(
        operator=wanted.operator,
        request="config apply",
        arguments=arguments,
        signed=signed(wanted),
        signature=wanted.signature,
    )


def difference(wanted: Configuration, old: ClusterFile, new: ClusterFile) -> ConfigurationApplied:
    """The event that it is the cluster's now. Pure."""
    both = old.groups.keys() & new.groups.keys()
    return ConfigurationApplied(
        number=wanted.number,
        digest=wanted.digest,
        operator=wanted.operator,
        reason=wanted.reason,
        added=[name for name in new.groups if name not in both],
        changed=[
            name
            for name in new.groups
            if name in both and not same(old.groups[name], new.groups[name])
        ],
        removed=[name for name in old.groups if name not in both],
    )


def on_devices_timed(step: Step, timed: DevicesTimed) -> None:
    """Use these times from now on, so that no order expires while its agent may still run."""
    cluster = step.state.cluster
    node = cluster.nodes.get(timed.node)
    if node is None or len(node.fence) != len(timed.seconds):
        return
    fence = [replace(one, timeout=s) for one, s in zip(node.fence, timed.seconds, strict=True)]
    nodes = {**cluster.nodes, timed.node: replace(node, fence=fence)}
    step.state = replace(step.state, cluster=replace(cluster, nodes=nodes))


def on_configured(step: Step, happened: Configured) -> None:
    """Judge by the new file from now on."""
    state = step.state
    cluster = with_live(state.cluster, happened.cluster)
    groups = {
        name: state.groups.get(name) or GroupView(name, OwnershipRecord(group=name))
        for name in cluster.groups
    }
    step.state = replace(
        state,
        cluster=cluster,
        configuration=happened.number,
        configured_at=step.now,
        groups=groups,
        windows=state.windows & groups.keys(),
        redundancy=replace(state.redundancy, review_at=0.0),
    )
    for node in happened.new_devices:
        device_checks.on_new_devices(step, node)
    for seen in happened.records:
        writing.on_record_seen(step, seen)
