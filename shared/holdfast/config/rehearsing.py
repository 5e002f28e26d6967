"""A group as it is rehearsed, and what is wrong with its keys `rehearse_*`. Pure."""

from collections.abc import Iterator

from holdfast.config.model import Group, ProcessCheck, Resource, VolumeResource
from holdfast.config.ordering import guest_of
from holdfast.config.problem import Problem, did_you_mean
from holdfast.kinds.systemd.section import SystemdResource
from holdfast.kinds.vm.section import VmResource
from holdfast.parsing import durations
from holdfast.structs import replace

SHORTEST_PERIOD = 60.0


def calm_time(every: float) -> float:
    """Seconds after a boot or a move in which a schedule begins no rehearsal."""
    return min(600.0, every / 6)


def rehearsed(group: Group) -> Group:
    """The group without what its `rehearse_without` names."""
    without = group.rehearse_without or []
    resources = {}
    for name, resource in group.resources.items():
        if name not in without:
            # A check that is never asked holds the place, so that the others keep their names.
            named = zip(_check_names(name, resource), resource.checks, strict=True)
            checks = [ProcessCheck() if one in without else check for one, check in named]
            after = [other for other in resource.after if other not in without]
            resources[name] = replace(resource, checks=checks, after=after)
    return replace(group, resources=resources)


def with_followed(group: Group) -> Group:
    """Return the group with the unit that it follows as a resource, so that a copy is started."""
    if not group.follows or not group.follows.unit:
        return group
    return replace(
        group, resources=group.resources | {"follows": SystemdResource(unit=group.follows.unit)}
    )


def problems(name: str, group: Group) -> Iterator[Problem]:
    """Everything wrong with the keys `rehearse_*` of a well-typed group."""
    if group.rehearse_every and group.rehearse_every < SHORTEST_PERIOD:
        cure = f'give at least {durations.spelled(SHORTEST_PERIOD)}, or `"never"`'
        yield Problem(key=f"groups.{name}.rehearse_every", problem="too short", cure=cure)
    if not group.rehearse_without:
        return
    known = set(group.resources)
    known.update(*(_check_names(*each) for each in group.resources.items()))
    key = f"groups.{name}.rehearse_without"
    for index, left_out in enumerate(group.rehearse_without):
        if left_out not in known:
            problem = f"the group has no resource or check `{left_out}`"
            yield Problem(
                key=f"{key}[{index}]", problem=problem, cure=did_you_mean(left_out, known)
            )
    kept = rehearsed(group).resources
    for resource in kept:
        for needed in _runs_on(group, resource) - kept.keys():
            problem = f"`{resource}` cannot start without `{needed}`"
            yield Problem(key=key, problem=problem, cure="leave out both, or neither")
    if not kept:
        yield Problem(key=key, problem="nothing is left to rehearse", cure="leave fewer out")


def _runs_on(group: Group, name: str) -> set[str]:
    """The guest in which a resource runs, and the resource that provides its volume."""
    section = group.resources[name]
    volumes = {claim.name for claim in section.claims() if claim.type == "volume"}
    if isinstance(section, VmResource) and section.state_volume:
        volumes.add(section.state_volume)
    return {
        other
        for other, resource in group.resources.items()
        if other == guest_of(group.resources, name)
        or (isinstance(resource, VolumeResource) and resource.volume in volumes)
    }


def _check_names(name: str, resource: Resource) -> list[str]:
    """Such as `app/http-2`: the resource, and the probe name of the check."""
    numbered = enumerate(resource.checks, start=1)
    return [f"{name}/{check.__struct_config__.tag}-{number}" for number, check in numbered]
