"""Which losses a cluster file survives on paper: of a node or a machine (N+1), of voters. Pure."""

from collections.abc import Collection, Iterator, Mapping

from holdfast.config import machines, placement
from holdfast.config.model import MAX_REPLICAS, ClusterFile, VolumeResource
from holdfast.config.problem import Problem
from holdfast.config.volume_check import copied

DISTANT = "it is at another site, to which only an operator moves a group"
_MORE_ROOM = "raise a `capacity`, lower a `load`, add nodes to the group, or leave it out"
_SPREAD = "spread the places over more machines, each with a fence device for its power"


def weaknesses(cluster: ClusterFile) -> list[str]:
    """What the file promises too much, one sentence each; none when every loss could be borne."""
    return [found.problem for found in _weaknesses(cluster).values()]


def refused(cluster: ClusterFile, in_use: ClusterFile | None = None) -> list[Problem]:
    """Return the weaknesses as problems if the file says `enforce`.

    This is never asked when a file is loaded, so a weak cluster goes on. A weakness that an
    enforcing file `in_use` has already prevents no change.
    """
    if cluster.cluster.admission != "enforce":
        return []
    known = _weaknesses(in_use) if in_use and in_use.cluster.admission == "enforce" else {}
    return [found for key, found in _weaknesses(cluster).items() if key not in known]


def _weaknesses(cluster: ClusterFile) -> dict[tuple[str, str], Problem]:
    """Return the weaknesses by what is lost and by what suffers from it."""
    homes = place(cluster, {})
    found = {
        ("", group): Problem(key="groups", problem=f"{group} has no place: {why}", cure=_MORE_ROOM)
        for group, why in _homeless(cluster, homes, ())
    }

    def add(lost: str, reasons: Mapping[str, str], cure: str) -> None:
        for subject, why in reasons.items():
            if why:
                problem = f"the cluster could not survive the loss of {lost}: {why}"
                found[lost, subject] = Problem(key="groups", problem=problem, cure=cure)

    for node in cluster.nodes:
        add(node, _displaced(cluster, homes, [node]), _MORE_ROOM)
    used = {node for group in cluster.groups.values() if group.redundant for node in group.nodes}
    for machine, places in machines.named(cluster).items():
        reasons = {"the votes": machines.without_majority(cluster, places)}
        reasons |= {f"node {n}": machines.unprovable(cluster, n) for n in places if n in used}
        if len(cluster.nodes.keys() & places) > 1:
            reasons |= _displaced(cluster, homes, places)
        add(f"machine {machine}", reasons, _SPREAD)
    return found


def _displaced(
    cluster: ClusterFile, homes: Mapping[str, str | None], lost: Collection[str]
) -> dict[str, str]:
    return {
        group: f"{group} would have no place: {why}"
        for group, why in _homeless(cluster, place(cluster, homes, lost), lost)
        if homes[group] and cluster.groups[group].redundant
    }


def place(
    cluster: ClusterFile, homes: Mapping[str, str | None], lost: Collection[str] = ()
) -> dict[str, str | None]:
    """Return each group's node, or None, if all nodes but the `lost` ones are well.

    The groups in `homes` stay where they are unless that node is lost.
    """
    kept = {group: node for group, node in homes.items() if node and node not in lost}
    waiting = [name for name, group in cluster.groups.items() if group.enabled and name not in kept]
    options = {
        name: {
            node: ()
            for node in cluster.groups[name].nodes
            if node not in lost
            and not _unable(cluster, name, node, lost if homes.get(name) else ())
        }
        for name in waiting
    }
    new = [name for name in waiting if not homes.get(name)]
    placed = kept | placement.place(cluster, {g: [node] for g, node in kept.items()}, options, new)
    return {group: placed.get(group) for group in cluster.groups}


def _unable(cluster: ClusterFile, group: str, node: str, lost: Collection[str]) -> str:
    """Return why the leader would not choose the node for the group, whatever else runs there."""
    if cluster.nodes[node].distant:
        return DISTANT
    for resource in cluster.groups[group].resources.values() if lost else ():
        name = resource.volume if isinstance(resource, VolumeResource) else ""
        volume = copied(cluster).get(name) if name else None
        if volume is not None and volume.asynchronous and not volume.allowed_loss:
            return f"only an operator may accept what its copy of volume {name} lacks"
    return ""


def _homeless(
    cluster: ClusterFile, homes: Mapping[str, str | None], lost: Collection[str]
) -> Iterator[tuple[str, str]]:
    """Yield each enabled group that has no node, and why."""
    layout = placement.Layout(cluster, {group: [node] for group, node in homes.items() if node})
    for name, group in cluster.groups.items():
        if homes[name] or not group.enabled:
            continue
        reasons = [
            f"{node}: {_unable(cluster, name, node, lost) or layout.reason(name, node)}"
            for node in group.nodes
            if node not in lost
        ]
        if missing := [other for other in group.requires if not homes[other]]:
            reasons = [f"it requires {', '.join(missing)}, which would not run"]
        yield name, "; ".join(reasons) or "it may run on no other node"


def voter_weaknesses(cluster: ClusterFile) -> list[str]:
    """One sentence each; none when the records outlive whatever loss the votes outlive."""
    voters = len(cluster.cluster.voters)
    if voters <= MAX_REPLICAS:
        return []
    borne = MAX_REPLICAS // 2
    return [
        f"the loss of {borne + 1} of {voters} voters may stop every failover: NATS keeps the "
        f"records at {MAX_REPLICAS} of them at most; {MAX_REPLICAS} voters survive every loss of "
        f"{borne}, and agree sooner"
    ]
