"""Sends an operator's signed confirmation about a silent node, and waits for its effect."""

import getpass
from datetime import UTC, datetime
from typing import Literal

from holdfast.bus.bus import Bus
from holdfast.client.connection import Which, connected
from holdfast.client.leader import ask, read_status, status_where
from holdfast.client.terminal import report
from holdfast.clock import monotonic
from holdfast.console.frame.endings import Refusal, Unchanged
from holdfast.console.provision.credentials import seed_file
from holdfast.errors import HoldfastError
from holdfast.keys.confirmation import OPERATOR, sign, signer_name
from holdfast.timing import PROFILES
from holdfast.wire import Begun, FenceRequest, Refused, StatusReply

EFFECT_WITHIN = 10.0


async def send(
    action: Literal["confirm", "allow"],
    node: str,
    boot: str | None,
    which: Which,
    timeout: float = EFFECT_WITHIN,
) -> int:
    """Returns the exit code. Raises Unchanged, Refusal or HoldfastError."""
    where = which.find()
    async with connected(where) as bus:
        request = sign(
            seed_file(where.secrets, OPERATOR),
            cluster=where.cluster.cluster.name,
            action=action,
            node=node,
            boot=boot or await _boot(bus, node),
            operator=signer_name(where.secrets, getpass.getuser()),
            now=datetime.now(UTC),
        )
        await _await_silence(bus, node, PROFILES[where.cluster.cluster.profile].ttl)
        term = (await read_status(bus)).leader_term
        reply = await ask(bus, request)
        taken = isinstance(reply, Begun) and action == "confirm"
        lost = taken and not await _has_effect(bus, request, term, timeout)
    if isinstance(reply, Refused):
        raise (Unchanged if reply.needless else Refusal)(reply.reason)
    word = "is confirmed to be off" if action == "confirm" else "may be switched off"
    report(f"{node} {word} (boot {request.boot}); incident {reply.incident}")
    if lost:
        again = "if the node is still off, confirm again"
        report(f"the leader changed before this took effect: {again}", "bold red")
    return int(lost)


async def _await_silence(bus: Bus, node: str, ttl: float) -> None:
    """The leader believes that a node is off only after it has been silent for a lease."""
    await read_status(bus, brief=True)
    began = monotonic()

    def certain(status: StatusReply) -> bool:
        suspected = (one for one in status.nodes if (one.node, one.state) == (node, "suspected"))
        return not any(monotonic() - began < one.silent_for < ttl for one in suspected)

    await status_where(bus, certain, ttl, brief=True)


async def _has_effect(bus: Bus, request: FenceRequest, term: int, timeout: float) -> bool:
    """False if the leader of `term`, which alone knows the word, is gone before it was of use.

    True as well if that cannot be seen in time: then groups may wait for something else.
    """

    def waits(status: StatusReply) -> bool:
        return any(one.owner == request.node and one.phase == "fencing" for one in status.groups)

    def decided(status: StatusReply) -> bool:
        return not status.loading and (status.leader_term != term or not waits(status))

    status = await status_where(bus, decided, timeout)
    return status is None or not waits(status)


async def _boot(bus: Bus, node: str) -> str:
    """The boot of a node that the leader heard last, or the one before it, if that keeps its lease.

    Raises HoldfastError.
    """
    status = await read_status(bus)
    found = next((one for one in status.nodes if one.node == node), None)
    if found is None or not found.boot:
        known = ", ".join(one.node for one in status.nodes if one.boot)
        raise HoldfastError("no boot of it is known", place=node, cure=f"known are: {known}")
    return found.lease_kept_for or found.boot
