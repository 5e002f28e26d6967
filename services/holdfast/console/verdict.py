"""What `holdfast status` finds, for the commands whose success must mean the same."""

import contextlib
from collections.abc import Collection

from holdfast.bus.bus import Bus
from holdfast.client.configurations import newest
from holdfast.client.findings import Finding, degradations, findings, last_resorts
from holdfast.client.leader import LEADER_WITHIN, read_status, status_where
from holdfast.client.terminal import report
from holdfast.config.light_witness import LightWitness
from holdfast.config.model import ClusterFile
from holdfast.errors import HoldfastError
from holdfast.history import channels
from holdfast.wire import StatusReply

HEALTHY_WITHIN, MENTIONED_AFTER = 30.0, 3.0


async def of_channels(
    bus: Bus, own: ClusterFile, applied: int
) -> tuple[list[channels.ChannelReport], list[Finding]]:
    """The state of the notification channels, and the findings about them."""
    try:
        names = (await newest(bus, own, applied)).notifications.channels
    except HoldfastError as error:
        return [], [Finding(f"the state of notifications is unknown: {error.problem}", wrong=False)]
    return await channels.check(bus, names)


def of_light_witnesses(own: ClusterFile, status: StatusReply) -> list[Finding]:
    """Return what to type for each light witness that is silent. The leader reports the silence."""
    silent = filter(None, (LightWitness.of(own, name) for name in status.silent_voters))
    return [Finding(f"{light.place} is a light witness: {light.advice}", False) for light in silent]


async def conclude(
    bus: Bus, own: ClusterFile, within: float = HEALTHY_WITHIN, known: Collection[Finding] = ()
) -> bool:
    """Print what is still missing for a failover or a notification. Return whether nothing is.

    The cluster gets `within` seconds to become healthy. `known` are problems that `status` will
    find only later. Raises HoldfastError.
    """
    status = await status_where(bus, lambda now: not any(degradations(now)), within, certain=True)
    status = status or await read_status(bus, LEADER_WITHIN)
    _, notices = await of_channels(bus, own, status.configuration)
    wrong = [finding for finding in (*findings(status), *notices, *known) if finding.wrong]
    for finding in wrong:
        report(f"still wrong: {finding.text}", style="yellow")
    for sentence in last_resorts(wrong):
        report(sentence)
    return not wrong


async def mention(bus: Bus, own: ClusterFile) -> None:
    """Conclude briefly, after a command whose success does not depend on the cluster's health."""
    with contextlib.suppress(HoldfastError):
        await conclude(bus, own, MENTIONED_AFTER)
