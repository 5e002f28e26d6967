"""What follows from the answers of a group's nodes to `holdfast try`. Pure."""

from collections.abc import Iterator

from holdfast.wire import Tried


def differing(tried: list[Tried]) -> Iterator[str]:
    """Resources of which other packages are installed on some nodes than on others."""
    for resource in dict.fromkeys(name for one in tried for name in one.versions):
        found = {one.node: one.versions[resource] for one in tried if resource in one.versions}
        if len(set(found.values())) > 1:
            versions = ", ".join(f"{package} on {node}" for node, package in found.items())
            yield f"{resource} differs: {versions}"
