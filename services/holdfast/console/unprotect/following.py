"""Removes a group that `protect --follow` has made. The service is not touched on any node."""

from holdfast.client.groups import stopped
from holdfast.config import ClusterFile
from holdfast.console.frame.endings import confirm
from holdfast.console.protect.changing import GroupChange
from holdfast.console.unprotect.files import Files
from holdfast.kinds.address.section import AddressResource


def only_follows(cluster: ClusterFile, name: str) -> bool:
    """Return whether the group is nothing but addresses that follow a service."""
    group = cluster.groups.get(name)
    if group is None or not group.follows:
        return False
    return all(isinstance(one, AddressResource) for one in group.resources.values())


async def remove(change: GroupChange, *, yes: bool, dry_run: bool, timeout: float) -> None:
    """Show the plan, ask, and remove the addresses and then the group. Raises HoldfastError."""
    console, name, now = change.console, change.group, await change.in_use()
    group = now.cluster().groups[name]
    without = Files(text=now.text, group=name, node="", others=[]).removed(None)
    console.print(f"the service of {name} keeps running on {', '.join(group.nodes)}", style="bold")
    for resource in group.resources.values():
        console.print(f"  the address {resource.ending()} is removed: clients must use another")
    await confirm("Stop protecting it?", yes=yes, dry_run=dry_run)
    if (why := await change.order("stop", stopped, timeout)) is not None:
        raise change.failed(f"its address is not removed: {why}")
    await change.apply(without, "remove the group")
    console.print(f"{name} is no longer protected", style="green")
