"""Tries every arrangement. It follows the manual, and shares no code with the placement."""

from collections.abc import Collection, Mapping

from holdfast.config.model import ClusterFile, VolumeResource

Homes = Mapping[str, str | None]


def broken_rule(file: ClusterFile, homes: Homes) -> str:
    """Return a rule about nodes, separation or capacity that is broken; empty if none is."""
    for name, node in homes.items():
        group = file.groups[name]
        if node is None:
            continue
        if node not in group.nodes or file.nodes[node].distant or not group.enabled:
            return f"{name} may not run on {node}"
        if any(homes.get(other) == node for other in group.apart_from):
            return f"{name} is not apart"
        capacity = file.nodes[node].capacity
        load = sum(file.groups[other].load for other in homes if homes[other] == node)
        if capacity is not None and load > capacity:
            return f"{node} is overfilled"
    return ""


def separated(file: ClusterFile, homes: Homes) -> set[str]:
    """Return the groups that run on another node than a group that they follow."""
    return {
        name
        for name, node in homes.items()
        if node
        and any(homes.get(other) not in (None, node) for other in file.groups[name].together_with)
    }


def can_run(file: ClusterFile, kept: Homes, groups: Collection[str], lost: str = "") -> bool:
    """Return whether all the groups can be started beside those that are `kept`."""
    if any(
        other not in {*kept, *groups} for name in groups for other in file.groups[name].requires
    ):
        return False

    def extend(homes: Homes, rest: list[str]) -> bool:
        if broken_rule(file, homes) or separated(file, homes) - kept.keys():
            return False
        nodes = file.groups[rest[0]].nodes if rest else ()
        return not rest or any(
            extend({**homes, rest[0]: node}, rest[1:]) for node in nodes if node != lost
        )

    return extend(kept, list(groups))


def needs_an_operator(file: ClusterFile, group: str) -> bool:
    """Return whether the group has an asynchronous volume without `max_lag`."""
    resources = file.groups[group].resources.values()
    volumes = [file.volumes[r.volume] for r in resources if isinstance(r, VolumeResource)]
    return any(volume.mode == "async" and volume.max_lag is None for volume in volumes)
