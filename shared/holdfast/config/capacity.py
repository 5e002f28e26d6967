"""Which losses a cluster file survives on paper: of a node or a machine (N+1), of voters. Pure."""

from collections.abc import Collection, Iterator, Mapping

from holdfast.config import machines
from holdfast.config.model import MAX_REPLICAS, ClusterFile
from holdfast.config.problem import Problem


def weaknesses(cluster: ClusterFile) -> list[str]:
    """What the file promises too much, one sentence each; none when every loss could be borne."""
    homes = place(cluster, {})
    found = [f"{group} has no place: {why}" for group, why in _homeless(cluster, homes)]
    for lost in cluster.nodes:
        found += [
            f"the cluster could not survive the loss of {lost}: {why}"
            for why in _displaced(cluster, homes, [lost])
        ]
    for machine, places in machines.named(cluster).items():
        used = {node for one in cluster.groups.values() if one.redundant for node in one.nodes}
        reasons = [
            machines.without_majority(cluster, places),
            *(machines.unprovable(cluster, node) for node in places if node in used),
            *(_displaced(cluster, homes, places) if len(cluster.nodes.keys() & places) > 1 else ()),
        ]
        found += [
            f"the cluster could not survive the loss of machine {machine}: {why}"
            for why in filter(None, reasons)
        ]
    return found


def _displaced(
    cluster: ClusterFile, homes: dict[str, str | None], lost: Collection[str]
) -> Iterator[str]:
    kept = {group: node for group, node in homes.items() if node and node not in lost}
    for group, why in _homeless(cluster, place(cluster, kept, lost)):
        if homes[group] and cluster.groups[group].redundant:
            yield f"{group} would have no place: {why}"


def refused(cluster: ClusterFile) -> list[Problem]:
    """The same as problems, for `holdfast config check`, where the file says `enforce`.

    Never when a file is loaded: a cluster that lost a host, and is weak now, must go on.
    """
    if cluster.cluster.admission != "enforce":
        return []
    cure = "raise a `capacity`, lower a `load`, add nodes to the group, or leave it out"
    spread = "spread the places over more machines, each with a fence device for its power"
    return [
        Problem(key="groups", problem=one, cure=spread if "loss of machine " in one else cure)
        for one in weaknesses(cluster)
    ]


def place(
    cluster: ClusterFile, kept: Mapping[str, str | None], lost: Collection[str] = ()
) -> dict[str, str | None]:
    """A node for each group, or None. `kept` stay where they are; `lost` are no choice."""
    homes = dict(kept)
    for name, group in cluster.groups.items():
        if name not in homes:
            able = (n for n in group.nodes if n not in lost and _fits(cluster, name, n, homes))
            homes[name] = min(able, key=lambda n: _crowds(cluster, name, n, homes), default=None)
    return homes


def _crowds(cluster: ClusterFile, name: str, node: str, homes: dict[str, str | None]) -> bool:
    """Whether a group that this one is kept apart from is on the node's machine."""
    groups = cluster.groups
    return any(
        machines.machine_of(cluster, home) == machines.machine_of(cluster, node)
        for other, home in homes.items()
        if home and (other in groups[name].apart_from or name in groups[other].apart_from)
    )


def _homeless(cluster: ClusterFile, homes: dict[str, str | None]) -> list[tuple[str, str]]:
    found = []
    for name, group in cluster.groups.items():
        if homes[name] is None:
            others = " and ".join(group.nodes)
            found.append((name, f"{others} are lost, full, or kept apart from it"))
    return found


def room(capacity: float, used: float) -> float:
    """What is left of a capacity. Rounded, so that loads of 0.1 and 0.2 fit into 0.3."""
    return round(capacity - used, 9) or 0.0  # never -0


def _fits(cluster: ClusterFile, name: str, node: str, homes: dict[str, str | None]) -> bool:
    groups = cluster.groups
    there = [other for other, home in homes.items() if home == node]
    if any(other in groups[name].apart_from or name in groups[other].apart_from for other in there):
        return False
    if any(homes.get(other) not in (None, node) for other in groups[name].together_with):
        return False
    capacity = cluster.nodes[node].capacity
    used = sum(groups[other].load for other in there)
    return capacity is None or groups[name].load <= room(capacity, used)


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
