"""What a cluster file means, as lines for people. Pure."""

from collections.abc import Iterator

from holdfast.console.explain.facts import Facts, Group, Loss, Place, Resource
from holdfast.kinds.systemd.section import AS_THE_UNIT_ASKS
from holdfast.parsing.durations import spelled


def lines(facts: Facts) -> Iterator[str]:
    """The whole explanation."""
    yield (
        f"Cluster {facts.cluster}: {facts.majority} of {facts.votes} votes decide, so it goes on "
        f"without {facts.votes - facts.majority} of them. A host that stalls for up to "
        f"{spelled(facts.longest_stall)} is left alone (profile {facts.profile})."
    )
    yield from ("", "Places")
    for place in facts.places:
        yield from _place(place)
    if facts.volumes:
        yield from ("", "Volumes")
        yield from (f"  {name}: {what}" for name, what in facts.volumes.items())
    for group in facts.groups:
        yield from _group(group)
    yield from ("", "If one place is lost")
    yield from (f"  {loss.place}: {_loss(loss)}" for loss in facts.losses)
    if facts.notifications:
        yield from ("", "Notifications")
        yield from (f"  {name}: {where}" for name, where in facts.notifications.items())


def _place(place: Place) -> Iterator[str]:
    addresses = [
        address if network == "primary" else f"{address} in {network}"
        for network, address in place.addresses.items()
    ]
    ports = " and ".join(map(str, place.ports))
    vote = "with a vote" if place.votes else "without a vote"
    yield f"  {place.name}: {place.kind} {vote}, at {', '.join(addresses)}, ports {ports}"
    if place.proof:
        yield f"    what proves that it is off: {'; if that fails, '.join(place.proof)}"


def _group(group: Group) -> Iterator[str]:
    yield from ("", f"Group {group.name}")
    first, *others = group.nodes
    yield f"  runs on {first}" + (f", else on {', then '.join(others)}" if others else " only")
    yield from (f"  {policy}" for policy in group.policies)
    yield "  is started in this order, and stopped in reverse:"
    for number, resource in enumerate(group.resources, start=1):
        yield from _resource(number, resource)


def _resource(number: int, resource: Resource) -> Iterator[str]:
    after = f", after {' and '.join(resource.after)}" if resource.after else ""
    yield f"  {number}. {resource.name} ({resource.kind}){after}"
    yield from (f"     {key}: {value}" for key, value in resource.settings.items())
    stop = spelled(resource.stop_timeout)
    if resource.kind == "systemd" and resource.stop_timeout == AS_THE_UNIT_ASKS:
        stop = f"the unit's own time, at most {stop},"
    yield f"     has {spelled(resource.start_timeout)} to start and {stop} to stop"
    yield from (f"     check: {check}" for check in resource.checks)
    here = f"up to {resource.restarts} restarts here within {spelled(resource.restarts_within)}"
    yield f"     when it fails: {f'{here}, then ' if resource.restarts else ''}the group moves"


def _loss(loss: Loss) -> str:
    if not loss.majority:
        return f"{loss.votes_left} votes are left, which is no majority: nothing moves"
    if not loss.moves:
        return "nothing moves"
    return "; ".join(
        f"{group} has no failover target" if node is None else f"{group} moves to {node}"
        for group, node in loss.moves.items()
    )
