"""What follows from the answers of a group's nodes to `holdfast try`. Pure."""

from collections.abc import Iterator

from holdfast.wire import Tried


def migrations(group: str, tried: list[Tried], only: str | None) -> Iterator[tuple[bool, str]]:
    """For each standby of a group with a live guest, or for `only`: whether a move to it would be
    live, and the sentence about that."""
    source = next((f"{one.node}: {one.not_live}" for one in tried if one.runs and one.not_live), "")
    for one in tried:
        if one.not_live is None or one.runs or only not in (None, one.node):
            continue
        if why := one.unable or source or one.not_live:
            cure = "" if one.unable else f". `holdfast switchover {group} --offline` reboots it"
            yield False, f"the guest could not migrate live to {one.node}: {why}{cure}"
        else:
            doubt = ", unless what the table names prevents it" if one.obstacles else ""
            yield True, f"a move to {one.node} would be a live migration{doubt}"


def differing(tried: list[Tried]) -> Iterator[str]:
    """Resources of which other packages are installed on some nodes than on others."""
    for resource in dict.fromkeys(name for one in tried for name in one.versions):
        found = {one.node: one.versions[resource] for one in tried if resource in one.versions}
        if len(set(found.values())) > 1:
            versions = ", ".join(f"{package} on {node}" for node, package in found.items())
            yield f"{resource} differs: {versions}"
