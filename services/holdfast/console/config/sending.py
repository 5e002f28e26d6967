"""Sends a configuration to the cluster, and waits until places and groups follow the plan."""

import getpass
from collections.abc import Iterator, Mapping
from datetime import UTC, datetime

from rich.console import Console
from rich.text import Text

from holdfast.applied.signed import sign
from holdfast.bus.bus import Bus
from holdfast.client import configurations, migrations
from holdfast.client.connection import Target
from holdfast.client.leader import status_where
from holdfast.client.presence import heard
from holdfast.clock import monotonic
from holdfast.config.comparison import same
from holdfast.console.config import copies, verified, versions
from holdfast.console.config.validation import New
from holdfast.console.provision.credentials import seed_file
from holdfast.console.provision.encryption import TlsMissing, is_exposed
from holdfast.keys.confirmation import OPERATOR, signer_name
from holdfast.wire import Refused, StatusReply
from holdfast.wire.configurations import ApplyRequest, Configuration

TAKEN_WITHIN = 15.0
"""Seconds in which every living place has a new configuration; most take one."""


async def send(
    bus: Bus,
    where: Target,
    new: New,
    now: configurations.Revision,
    reason: str,
    console: Console,
    details: Console | None = None,
) -> bool:
    """Sign it, give it to the leader, and wait until every living place has it.

    A file in use that nobody applied is stored first, so that a rollback finds it; but only if
    it is verified. `details` gets the lines about a success instead of `console`.
    """
    if is_exposed(new.cluster, bus):
        raise TlsMissing(new.cluster.cluster.name)
    began, details = monotonic(), details or console

    def signed(text: bytes, number: int, why: str) -> Configuration:
        return sign(
            seed_file(where.secrets, OPERATOR),
            text,
            cluster=new.cluster.cluster.name,
            number=number,
            replaces=now.digest,
            operator=signer_name(where.secrets, getpass.getuser()),
            reason=why,
            now=datetime.now(UTC),
        )

    first = not now.number and not now.doubt and now.text != new.text
    configuration = signed(new.text, now.latest + 1 + first, reason)
    if unusable := await _unusable(bus, now, new, configuration):
        console.print(Text("\n".join(f"refused: {one}" for one in unusable), "bold red"))
        return False
    if first:
        # If this one is refused, the new one is judged by itself: it may be the cure.
        before = signed(now.text, now.latest + 1, "the places' own cluster file")
        await configurations.apply(bus, ApplyRequest(configuration=before))
    reply = await configurations.apply(bus, ApplyRequest(configuration=configuration))
    if isinstance(reply, Refused):
        console.print(Text(f"refused: {reply.reason}", "bold red"))
        return False
    verified.note_applied(where.secrets, configuration)
    copies.note(where.secrets, new.text if new.in_file else None)
    if not new.in_file:
        copies.follow(where.secrets, now.text, new.text)
    number = reply.number
    details.print(Text(f"configuration {number} is stored; incident {reply.incident}", "dim"))

    def taken(status: StatusReply) -> bool:
        return status.configuration >= number and not _late(status, number)

    status = await status_where(bus, taken, TAKEN_WITHIN)
    if status is not None:
        names = ", ".join(one.node for one in status.nodes if one.state == "alive")
        took = monotonic() - began
        details.print(Text(f"in use on {names} after {took:.1f} s", "green"))
        known = dict.fromkeys([*(one.node for one in status.nodes), *status.silent_voters])
        if away := [place for place in known if not heard(status, new.cluster, place)]:
            console.print(f"{', '.join(away)} will get it after returning")
        return True
    late = await status_where(bus, lambda _: True, 1.0)
    named = "; ".join(_late(late, number)) if late else "the leader does not answer"
    console.print(Text(f"not everywhere within {TAKEN_WITHIN:.0f} s: {named}", "bold red"))
    return False


async def _unusable(
    bus: Bus, now: configurations.Revision, wanted: New, configuration: Configuration
) -> list[str]:
    """What the places have against changed fence devices and watchdogs, or against new keys."""
    old, new = now.cluster(), wanted.cluster
    before = {name: (node.fence, node.watchdog) for name, node in old.nodes.items()}
    after = {name: (node.fence, node.watchdog) for name, node in new.nodes.items()}
    keys = versions.first_used(now.text, wanted.text)
    if same(before, after) and not keys:
        return []
    replies = await configurations.ask_places(bus, new.places(), configuration)
    problems = {name: reply.problems for name, reply in replies.items()}
    members = [name for name in new.places() if name in old.places()]
    return list(versions.refusals(keys, problems, members)) or [
        f"{name}: {problem}" for name, found in problems.items() for problem in found
    ]


def _late(status: StatusReply, number: int) -> list[str]:
    """Living nodes that have not taken it over, and why."""
    return [
        f"{one.node}: {one.configuration_problem or 'no reason is known, see its log'}"
        for one in status.nodes
        if one.state == "alive" and one.configuration < number
    ]


def unmet(status: StatusReply, promised: Mapping[str, bool]) -> Iterator[str]:
    """A sentence for each group that does not run, or stop, as promised yet. Pure."""
    groups = {one.group: one for one in status.groups}
    for name, runs in promised.items():
        group = groups.get(name)
        if group is None:
            yield f"{name} is not loaded"
        elif not (group.phase == group.reported == "active" if runs else group.owner is None):
            yield f"{name} is {group.phase}" + (f": {group.reason}" if group.reason else "")
        elif group.storing:
            yield f"the record of {name} is being stored"


async def fulfilled(
    bus: Bus, promised: Mapping[str, bool], timeout: float, console: Console
) -> bool:
    """`promised`: by group, whether it is to run. Prints the progress, and what is left."""
    left = ["no decider answers"]

    def met(status: StatusReply) -> bool:
        nonlocal left
        before, left = left, list(unmet(status, promised))
        for sentence in left:
            if sentence not in before:
                console.print(Text(f"waiting: {sentence}", "dim"))
        return not left

    status = await status_where(bus, met, timeout, lambda now: migrations.advance(now.groups))
    if status is None:
        message = f"the configuration is in use, but after {timeout:g} s {'; '.join(left)}"
        console.print(Text(message, "bold red"))
        console.print("`holdfast why GROUP` explains it, `holdfast config rollback` goes back")
        return False
    for group in status.groups:
        if group.group in promised:
            state = f"runs on {group.owner}" if group.owner else "is stopped"
            console.print(Text(f"{group.group} {state}", "green"))
    return True
