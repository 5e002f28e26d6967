"""The steps of a rotation, and when the cluster is ready for the next one. Pure.

Every place trusts the old and the new keys before any uses the new, and all use the new before any
drops the old. So the cluster works after each step, and can stay there.
"""

from collections.abc import Collection
from enum import StrEnum

import msgspec

from holdfast.keys.operators import OPERATOR
from holdfast.keys.route_tokens import RouteTokens
from holdfast.wire import StatusReply


class Phase(StrEnum):
    """In this order."""

    TRUST = "trust"
    HAND_OUT = "hand_out"
    USE = "use"
    DROP = "drop"
    RETIRE = "retire"


class Step(msgspec.Struct, frozen=True):
    """One phase at one place; without a place, in the key folder."""

    phase: Phase
    place: str = ""


class Scope(msgspec.Struct, frozen=True, kw_only=True):
    """What is replaced. A holder is a place or a person, by the name in its certificates."""

    holders: list[str] = []
    token: bool = False
    authority: bool = False


class Rotation(msgspec.Struct, frozen=True, kw_only=True):
    """A rotation and its progress, as the key folder stores them."""

    scope: Scope
    places: list[str]
    """All places of the cluster, in the order in which they are changed."""
    old_keys: dict[str, str] = {}
    """The public nkeys of services and the reader that are replaced, by user of the bus."""
    done: list[Step] = []
    prepared: Step | None = None
    """The last step for which the key folder was changed."""

    def people(self) -> list[str]:
        """The holders that are no places."""
        return [one for one in self.scope.holders if one not in self.places]

    def operators(self) -> list[str]:
        """The holders that are operators."""
        return [one for one in self.people() if one.partition("@")[0] == OPERATOR]


def steps(rotation: Rotation, absent: Collection[str] = ()) -> list[Step]:
    """All steps, done or not. `absent`: places that were revoked or removed meanwhile."""
    places, scope = [one for one in rotation.places if one not in absent], rotation.scope
    # Any place may have a copy of the operator's folder.
    everywhere = scope.token or OPERATOR in scope.holders
    return [
        *(Step(Phase.TRUST, one) for one in places),
        *([Step(Phase.HAND_OUT)] if rotation.people() else []),
        *(Step(Phase.USE, one) for one in places if everywhere or one in scope.holders),
        *(Step(Phase.DROP, one) for one in places),
        *([Step(Phase.RETIRE)] if rotation.operators() else []),
    ]


def remaining(rotation: Rotation, absent: Collection[str] = ()) -> list[Step]:
    """The steps that are not done."""
    return [one for one in steps(rotation, absent) if one not in rotation.done]


def pauses(rotation: Rotation) -> bool:
    """Whether people have new folders, and nothing has begun that ends their old ones."""
    return rotation.prepared == Step(Phase.HAND_OUT) and rotation.prepared in rotation.done


def tokens_in_use(rotation: Rotation, place: str, *, old: str, new: str) -> RouteTokens:
    """The tokens of a place from its step `use` to its step `drop`.

    A nats-server demands one token only. Of two places, the one that has changed calls the other
    with the old token until that one changes too, and calls back with the new. So one direction
    always works, and no route is ever without a token.
    """
    later = rotation.places[rotation.places.index(place) + 1 :]
    return RouteTokens(new, dict.fromkeys(later, old))


def reconnects(rotation: Rotation, step: Step) -> bool:
    """Whether the step may close routes or the connections of services."""
    of_places = rotation.scope.token or len(rotation.people()) < len(rotation.scope.holders)
    return of_places and step.phase in (Phase.USE, Phase.DROP)


def setbacks(before: StatusReply, now: StatusReply, absent: Collection[str] = ()) -> list[str]:
    """Why the next step must wait. Trouble from `before` that keys cannot cause does not count."""
    silent = {*now.silent_voters, *(one.node for one in now.nodes if one.state != "alive")}
    leased = {one.node for one in before.nodes if one.lease_valid}
    leased -= {one.node for one in now.nodes if one.lease_valid}
    return [
        *(f"{place} is not heard" for place in sorted(silent - set(absent))),
        *(f"{node} has no lease" for node in sorted(leased - silent - set(absent))),
        *(
            f"the copy of {volume} on {node} is not connected and up to date"
            for volume, node in sorted(_replicating(before) - _replicating(now))
            if node not in absent
        ),
    ]


def _replicating(status: StatusReply) -> set[tuple[str, str]]:
    """Volume and node of each copy that is up to date, unless its primary misses it."""
    heard = [one for one in status.volumes if one.heard]
    current = {
        (one.pulse.volume, one.node)
        for one in heard
        if one.pulse.standing in ("in_sync", "following")
    }
    return current - {
        (one.pulse.volume, member.node)
        for one in heard
        for member in one.pulse.members
        if not member.connected
    }
