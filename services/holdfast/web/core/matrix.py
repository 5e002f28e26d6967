"""The matrix: groups down, places across."""

from typing import Literal

import msgspec

from holdfast.client import migrations, rehearsals
from holdfast.client.findings import life
from holdfast.client.groups import seen
from holdfast.config.model import ClusterFile
from holdfast.structs import replace
from holdfast.web.core.actions import Action, Offer, offer
from holdfast.web.core.verdict import Tone, stopped, why_unserved
from holdfast.wire import GroupStatus, MarkStatus, NodeStatus, StatusReply
from holdfast.wire.replies import RehearsalStatus, StandbysReply
from holdfast.wire.requests import Seen

IN_SIGHT = 12
"""With more groups than this, those that are not well come first."""


class Cell(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One group on one place. `never`: the place is not among the group's nodes."""

    state: Literal[
        "active", "starting", "stopping", "down", "ready", "doubtful", "unable", "never", "unknown"
    ]
    why: str = ""
    word: str = ""
    """In place of the state's own word: that of a host that is the reason, or `receiving`."""
    rehearsal: str = ""
    """A standby's last rehearsal, and its age."""


class Column(msgspec.Struct, frozen=True, kw_only=True):
    """A place."""

    name: str
    host: bool
    state: str
    tone: Tone
    leads: bool
    offers: list[Offer] = []


class Row(msgspec.Struct, frozen=True, kw_only=True):
    """A group. `state` is empty if nothing is to be said beside its cells."""

    name: str
    owner: str | None
    seen: Seen
    state: str
    tone: Tone
    why: str
    since: str
    cells: list[Cell]
    offers: list[Offer]


class Matrix(msgspec.Struct, frozen=True, kw_only=True):
    """`offers` are about the whole cluster."""

    columns: list[Column]
    rows: list[Row]
    offers: list[Offer]


def matrix(status: StatusReply, cluster: ClusterFile, standbys: StandbysReply | None) -> Matrix:
    """`standbys` None: not known, and so is whether any node is ready."""
    columns = [_host(status, node) for node in status.nodes]
    columns += [_witness(status, cluster, name) for name in cluster.witnesses]
    rows = [_row(status, cluster, group, columns, standbys) for group in status.groups]
    if len(rows) > IN_SIGHT:
        rows.sort(key=lambda row: (row.tone != "critical", row.tone != "warn"))
    work = _mark(status, "maintenance", "cluster", status.cluster)
    return Matrix(columns=columns, rows=rows, offers=[_maintenance(work)])


def _mark(status: StatusReply, kind: str, scope: str, name: str) -> MarkStatus | None:
    found = (one for one in status.marks if (one.kind, one.scope, one.name) == (kind, scope, name))
    return next(found, None)


def _maintenance(
    work: MarkStatus | None, *, node: str | None = None, group: str | None = None
) -> Offer:
    if work is None:
        return offer("Maintenance", Action(kind="maintenance_on", node=node, group=group))
    label = "End the drain" if work.drained else "End maintenance"
    return offer(label, Action(kind="maintenance_off", node=node, group=group))


def _host(status: StatusReply, node: NodeStatus) -> Column:
    name = node.node
    work = _mark(status, "maintenance", "node", name)
    state: str = "up"
    tone: Tone = "ok"
    if node.state != "alive":
        state, tone = life(node), "note" if work or node.leaving else "critical"
    elif work is not None:
        state, tone = "drained" if work.drained else "maintenance", "note"
    elif _mark(status, "quarantine", "node", name):
        state, tone = "quarantine", "warn"
    elif not node.lease_valid:
        state, tone = "no lease", "warn"
    elif name in status.silent_voters:
        state, tone = "voter silent", "warn"
    groups = {one.group: one.epoch for one in status.groups if one.owner == name}
    drain = Action(kind="drain", node=name, seen_groups=groups)
    offers = [offer("Drain", drain), _maintenance(work, node=name)]
    return Column(
        name=name,
        host=True,
        state=state,
        tone=tone,
        leads=name == status.leader,
        offers=offers[::-1] if work else offers,
    )


def _witness(status: StatusReply, cluster: ClusterFile, name: str) -> Column:
    state: str = "votes"
    tone: Tone = "warn" if name in status.notices else "ok"
    if name not in cluster.cluster.all_voters():
        state, tone = "no vote", "unknown"
    elif name in status.silent_voters:
        state, tone = "silent", "critical"
    return Column(name=name, host=False, state=state, tone=tone, leads=name == status.leader)


def _row(
    status: StatusReply,
    cluster: ClusterFile,
    group: GroupStatus,
    columns: list[Column],
    standbys: StandbysReply | None,
) -> Row:
    name, unserved = group.group, why_unserved(group, status)
    work = _mark(status, "maintenance", "group", name)
    quarantine = _mark(status, "quarantine", "group", name)
    state, why = "", ""
    tone: Tone = "ok"
    if stopped(group):
        state, tone, why = "stopped", "note", group.reason
    elif unserved:
        state, tone, why = "down", "note" if work else "critical", unserved
    elif group.migration:
        state, tone, why = "migrating", "note", f"it {migrations.describe(group.migration)}"
    elif mark := work or quarantine:
        state, tone, why = mark.kind, "note" if work else "warn", mark.reason
    # This place's configuration may lag behind the leader's for a moment.
    nodes = cluster.groups[name].nodes if name in cluster.groups else None
    rehearsed = {last.node: last for last in status.rehearsals if last.group == name}
    cells = [
        _owner(group, unserved)
        if one.name == group.owner
        else _rehearsed(_standby(group, one, nodes, standbys), rehearsed.get(one.name))
        for one in columns
    ]
    move = (
        []
        if unserved or group.migration
        else [offer("Switchover", Action(kind="switchover", group=name, seen=seen(group)))]
    )
    return Row(
        name=name,
        owner=group.owner,
        seen=seen(group),
        state=state,
        tone=tone,
        why=why,
        since="" if unserved else group.since,
        cells=cells,
        offers=[*move, _maintenance(work, group=name)],
    )


def _owner(group: GroupStatus, unserved: str) -> Cell:
    if not unserved:
        return Cell(state="active")
    if group.phase in ("starting", "stopping"):
        return Cell(state="starting" if group.phase == "starting" else "stopping", why=unserved)
    return Cell(state="down", why=unserved)


def _rehearsed(cell: Cell, last: RehearsalStatus | None) -> Cell:
    """A failure is said once, with its age. Its reason is among the findings."""
    if last is None:
        return cell
    why = "" if last.quoted_in(cell.why) else cell.why
    return replace(cell, rehearsal=rehearsals.brief(last), why=why)


def _standby(
    group: GroupStatus, column: Column, nodes: list[str] | None, standbys: StandbysReply | None
) -> Cell:
    place = column.name
    if group.migration and group.migration.target == place:
        return Cell(state="starting", word="receiving")
    if nodes is not None and place not in nodes:
        return Cell(state="never")
    if nodes is None or standbys is None or place not in standbys.nodes:
        return Cell(state="unknown")
    index = standbys.nodes.index(place)
    if (reason := standbys.unable.get(group.group, {}).get(index)) is not None:
        word = {"note": column.state, "critical": f"host {column.state}"}.get(column.tone, "")
        return Cell(state="unable", why=standbys.reasons[reason], word=word)
    if (reason := standbys.doubtful.get(group.group, {}).get(index)) is not None:
        return Cell(state="doubtful", why=standbys.reasons[reason])
    if failed := group.failed_starts.get(place):
        return Cell(state="doubtful", why=failed)
    return Cell(state="ready")
