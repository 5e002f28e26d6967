"""The differences between two cluster files, and the effects that `whatif` predicts. Pure."""

from collections.abc import Collection, Iterator, Sequence
from typing import Any

import msgspec

from holdfast.channels import registry
from holdfast.config import ClusterFile
from holdfast.config.comparison import Change, changes, same
from holdfast.config.model import Group, ProcessResource, Resource, VolumeResource
from holdfast.config.ordering import starting_order
from holdfast.kinds.adoptable import unmanaged
from holdfast.kinds.vm.section import VmResource
from holdfast.rules import Rule

LONGEST = 80
ABSENT = "nothing"


class Difference(msgspec.Struct, frozen=True, kw_only=True):
    """A key of the file, with both values as people read them."""

    key: str
    old: str
    new: str

    @property
    def group(self) -> str:
        """The group that it is about; empty: none."""
        section, _, rest = self.key.partition(".")
        return rest.partition(".")[0] if section == "groups" else ""


def differences(old: ClusterFile, new: ClusterFile) -> list[Difference]:
    """Every key that differs; a table that one of them lacks is one difference."""
    return [_described(change) for change in changes(old, new)]


def _described(change: Change) -> Difference:
    key = ".".join(change.key)
    if change.reordered:
        return Difference(key=key, old=", ".join(change.old), new=", ".join(change.new))
    shown = _as_secret if registry.is_secret(key) else _as_text
    old, new = msgspec.to_builtins((change.old, change.new))
    return Difference(key=key, old=shown(old), new=shown(new))


def _as_secret(value: Any) -> str:
    return ABSENT if value is None else "a secret"


def _as_text(value: Any) -> str:
    if value is None:
        return ABSENT
    if isinstance(value, dict) and isinstance(value.get("nodes"), list):  # a group
        return _shortened(f"{', '.join(value['resources'])} on {', '.join(value['nodes'])}")
    if isinstance(value, dict):
        return _shortened(", ".join(value) or "an empty table")
    return _shortened(msgspec.json.encode(value).decode())


def _shortened(text: str) -> str:
    return text if len(text) <= LONGEST else f"{text[: LONGEST - 1]}…"


class Plan(msgspec.Struct, frozen=True, kw_only=True):
    """`effects`: a sentence each. `later`: groups that run, and change at their next start."""

    differences: list[Difference]
    effects: list[str]
    later: list[str]
    promised: dict[str, bool] = {}
    """The groups that it starts or moves (True) and stops (False)."""


def plan(
    old: ClusterFile,
    new: ClusterFile,
    answer: dict[str, Any] | None,
    steps: Sequence[str] = (),
    *,
    moves: bool = False,
    stopped: Collection[str] = (),
) -> Plan:
    """The plan of a change, which promises only what the change causes.

    `answer` is that of `whatif`, or None if it could not be asked. `steps` is what the command
    itself does, and `moves` says that these steps move groups. `stopped` names the removed groups
    that an operator had stopped, of which `whatif` knows nothing.
    """
    found = differences(old, new)
    if answer is None:
        return Plan(differences=found, effects=list(steps), later=[])
    held = [name for name in new.groups if name in stopped]
    caused = [decision for decision in answer["decisions"] if not decision["anyway"]]
    answer = {**answer, "decisions": [d for d in caused if d["group"] not in held]}
    later = list(_later(old, new, answer))
    effects = [*steps, *_taken_over(old, new), *_decided(answer), *_unserved(old, new, answer)]
    blocked = [one for one in answer["refusals"] if one["rule"] == Rule.MOVE_BLOCKED]
    effects += [f"does not move {one['group']}: {one['reason']}" for one in blocked]
    effects += [f"leaves {name} stopped, as before: `holdfast start {name}`" for name in held]
    effects += [f"changes {name} at its next start, not now" for name in later]
    effects += [*_of_guests(old, new), *_removed(old, new)]
    quiet = [verb for verb, happens in _disturbing(answer, moves=moves) if not happens]
    if quiet:
        effects.append(", ".join(f"{verb} nothing" for verb in quiet))
    promised = {
        name: True for name in new.groups if name not in held and _new_volumes(old, new, name)
    }
    promised |= {one["group"]: one["target"] is not None for one in answer["decisions"]}
    return Plan(differences=found, effects=effects, later=later, promised=promised)


def _taken_over(old: ClusterFile, new: ClusterFile) -> Iterator[str]:
    """Resources that a node looks after from now on: it stops one that runs without an order."""
    for name, group in new.groups.items():
        before = old.groups.get(name)
        by_nodes: dict[str, list[str]] = {}
        for key, resource in group.resources.items():
            if isinstance(resource, ProcessResource | VolumeResource) or unmanaged(resource):
                continue
            known = before.nodes if before is not None and key in before.resources else []
            if nodes := [node for node in group.nodes if node not in known]:
                by_nodes.setdefault(" or ".join(nodes), []).append(key)
        for where, keys in by_nodes.items():
            yield f"stops {', '.join(keys)} of {name} if already running on {where}"


def _of_guests(old: ClusterFile, new: ClusterFile) -> Iterator[str]:
    """The changes of guests that count at once."""
    unharmed = "its guest is not restarted for that"
    for name, group in new.groups.items():
        for key, guest in group.resources.items():
            before = old.groups[name].resources.get(key) if name in old.groups else None
            if not (isinstance(before, VmResource) and isinstance(guest, VmResource)):
                continue
            if guest.migrates_live() != before.migrates_live():
                way = "by" if guest.migrates_live() else "without"
                yield f"moves {name} {way} live migration from now on; {unharmed}"
            if guest.state_volume and guest.state_volume != before.state_volume:
                yield (
                    f"keeps the UEFI variables and TPM state of {name} on {guest.state_volume}, "
                    f"as soon as the group has started that volume; {unharmed}"
                )


def _removed(old: ClusterFile, new: ClusterFile) -> Iterator[str]:
    for name, group in old.groups.items():
        if name not in new.groups:
            yield f"removes {name}"
        elif gone := [key for key in group.resources if key not in new.groups[name].resources]:
            yield f"removes {', '.join(gone)} from {name}, to be stopped at the group's next stop"
    for name in old.notifications.channels:
        if name not in new.notifications.channels:
            yield f"removes the notification channel {name}"
    for name, node in new.nodes.items():
        if name in old.nodes and not same(old.nodes[name].fence, node.fence):
            yield (
                f"checks the fence devices of {name} on every voter, then uses them"
                if node.fence
                else f"removes the fence devices of {name}"
            )


def _new_volumes(old: ClusterFile, new: ClusterFile, name: str) -> list[str]:
    """Those for which a new, enabled group waits."""
    if name in old.groups or not new.groups[name].enabled:
        return []
    return sorted(_volumes(new.groups[name]) - old.volumes.keys())


def _decided(answer: dict[str, Any]) -> Iterator[str]:
    for one in answer["decisions"]:
        group, source, target = one["group"], one["source"], one["target"]
        if target is None:
            yield f"stops {group} on {source}"
        elif source is None:
            yield f"starts {group} on {target}"
        elif source == target:
            yield f"restarts {group} on {target}, by rule {one['rule']}"
        else:
            verb = "migrates" if one["live"] else "moves"
            yield f"{verb} {group} from {source} to {target}, by rule {one['rule']}"


def _unserved(old: ClusterFile, new: ClusterFile, answer: dict[str, Any]) -> Iterator[str]:
    """New groups that nobody would run."""
    ends = {one["group"]: one for one in answer["groups"]}
    reasons = {one["group"]: one["reason"] for one in answer["refusals"]}
    for name in new.groups:
        if name not in old.groups and new.groups[name].enabled and not ends[name]["served"]:
            if made := _new_volumes(old, new, name):
                yield f"makes the volume {' and '.join(made)}, then starts {name}"
                continue
            why = reasons.get(name) or ends[name]["reason"] or "no decision would be made"
            yield f"leaves {name} down: {why}"


def _volumes(group: Group) -> set[str]:
    """Those on which it rests."""
    return {one.volume for one in group.resources.values() if isinstance(one, VolumeResource)}


def _later(old: ClusterFile, new: ClusterFile, answer: dict[str, Any]) -> Iterator[str]:
    """Groups that run now, and go on as, and where, they were started."""
    before = {one["group"]: one["before"] for one in answer["groups"]}
    after = {one["group"]: one["owner"] for one in answer["groups"]}
    for name, group in new.groups.items():
        stays = before.get(name) is not None and before[name] == after[name]
        if stays and name in old.groups:
            elsewhere = before[name] not in group.nodes
            if elsewhere or not same(_as_started(old.groups[name]), _as_started(group)):
                yield name


def _as_started(group: Group) -> dict[str, Resource]:
    """Return the resources in starting order, without the keys that count at once."""
    return {name: group.resources[name].as_started() for name in starting_order(group.resources)}


def _disturbing(answer: dict[str, Any], *, moves: bool) -> Iterator[tuple[str, bool]]:
    """What operators fear, and whether it would happen."""
    moves = moves or any(one["source"] not in (None, one["target"]) for one in answer["decisions"])
    yield "moves", moves
    yield "fences", any("fence" in one["phases"] for one in answer["moves"])
