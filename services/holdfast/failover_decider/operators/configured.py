"""The cluster file has changed while the decider runs: what that does to what it knows. Pure.

Groups that are in both files keep their view, so nothing begins anew for them. Of a new one the
bucket may hold a record, of a group that had its name before: the shell gives it along.
"""

from holdfast.config.live import with_live
from holdfast.failover_decider.fencing import checkups
from holdfast.failover_decider.messages import Configured
from holdfast.failover_decider.moves import writing
from holdfast.failover_decider.state import GroupView
from holdfast.failover_decider.turn import Turn
from holdfast.ownership import OwnershipRecord
from holdfast.structs import replace


def on_configured(turn: Turn, happened: Configured) -> None:
    """Judge by the new file from now on."""
    state = turn.state
    cluster = with_live(state.cluster, happened.cluster)
    groups = {
        name: state.groups.get(name) or GroupView(name, OwnershipRecord(group=name))
        for name in cluster.groups
    }
    turn.state = replace(
        state,
        cluster=cluster,
        configuration=happened.number,
        configured_at=turn.now,
        groups=groups,
        windows=state.windows & groups.keys(),
        redundancy=replace(state.redundancy, review_at=0.0),
    )
    for node in happened.new_devices:
        checkups.on_new_devices(turn, node)
    for seen in happened.records:
        writing.on_record_seen(turn, seen)
