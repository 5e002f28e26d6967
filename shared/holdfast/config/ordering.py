"""The start order of a group's resources, and the search for dependency cycles. Pure."""

from collections.abc import Mapping, Sequence

from holdfast.kinds.section import ResourceSection


def starting_order(resources: Mapping[str, ResourceSection]) -> tuple[str, ...]:
    """As written in the file, but each after those that it names in `after`."""
    waiting, ordered = list(resources), dict[str, None]()
    while waiting:
        ready = (
            name
            for name in waiting
            if all(other in ordered for other in resources[name].after if other in resources)
        )
        # In a circle, which no file has that loads, whoever is first.
        following = next(ready, waiting[0])
        waiting.remove(following)
        ordered[following] = None
    return tuple(ordered)


def with_dependents(resources: Mapping[str, ResourceSection], resource: str) -> tuple[str, ...]:
    """The resource and all that, directly or not, needs it: what restarts with it, in order.

    A resource needs those that it names in `after`. Unless that leads to data, it also needs all
    the data that is brought up before it (I17). A service in a guest needs that guest.
    """
    order = starting_order(resources)
    names_data = set[str]()
    for name in order:
        named = [other for other in resources[name].after if other in resources]
        if any(resources[other].brings_data or other in names_data for other in named):
            names_data.add(name)
    touched = [resource]
    for name in order[order.index(resource) + 1 :]:
        section = resources[name]
        data = any(resources[other].brings_data for other in touched)
        needed = {*section.after, guest_of(resources, name)}
        chooses = name in names_data or (section.in_guest and section.after)
        if (data and not chooses) or needed.intersection(touched):
            touched.append(name)
    return tuple(touched)


def guest_of(resources: Mapping[str, ResourceSection], resource: str) -> str | None:
    """The guest in which a resource runs: the one in its `after`, or the only one before it."""
    section = resources[resource]
    if not section.in_guest:
        return None
    order = starting_order(resources)
    before = [name for name in order[: order.index(resource)] if resources[name].is_guest]
    guests = [name for name in before if name in section.after] or before
    return guests[0] if len(guests) == 1 else None


def find_cycle(waits: Mapping[str, Sequence[str]]) -> list[str]:
    """A circle, in order; empty when all can be taken one after another. Unknown names count not.

    `waits` says for each thing what must come before it.
    """
    waiting = {
        name: [other for other in others if other in waits] for name, others in waits.items()
    }
    while ready := [name for name, others in waiting.items() if not set(others) & set(waiting)]:
        for name in ready:
            del waiting[name]
    if not waiting:
        return []
    # What is left waits for something that is left, so this walk must come round.
    path = [next(iter(waiting))]
    while True:
        following = next(other for other in waiting[path[-1]] if other in waiting)
        if following in path:
            return path[path.index(following) :]
        path.append(following)
