"""`holdfast voters set`: another list of voters, while the groups run on.

Two rounds of restarts: after the first every service asks for both majorities, and the voters
change over by themselves (`holdfast.lease.reconfiguration`). The second drops the old list.
"""

from holdfast.config.model import Cluster
from holdfast.console.ask import status_where
from holdfast.console.deploying import drafting
from holdfast.console.deploying.bundle import parsed
from holdfast.console.deploying.rollout import USUAL, Options, Rollout, begin
from holdfast.console.deploying.running import AGAIN, say
from holdfast.errors import HoldfastError
from holdfast.lease.reconfiguration import AGREED
from holdfast.wire import StatusReply


async def set_voters(*places: str, options: Options = USUAL) -> int:
    """Give the votes to these places. All are restarted twice, one at a time; groups keep running.

    If it is interrupted, run it again.

    Parameters
    ----------
    places
        Three or five of the cluster's hosts and witnesses.
    """
    names = " ".join(places).replace(",", " ").split()
    async with begin(options, "voters set") as rollout:
        rollout.need_systemd()
        rollout.text = final = drafting.with_voters(await rollout.in_use(), names)
        await rollout.survey()
        rollout.need_all()
        if old := to_leave([parsed(one.found["text"]).cluster for one in rollout.places], names):
            say(f"asking for a majority of {', '.join(old)}, and one of {', '.join(names)}")
            await _round(rollout, drafting.with_voters(final, old, names))
            await _agreed(rollout, {*old, *names}, options.timeout)
            say(f"the voters are {', '.join(names)}: dropping the old list")
        await _round(rollout, final)
        await rollout.finish()
    return 0


def to_leave(found: list[Cluster], wanted: list[str]) -> list[str]:
    """The list that the first round leads away from, by what the places have; empty if that round
    is over, not needed, or called off before it reached them all. Raises HoldfastError."""
    if any(set(one.voters) == set(wanted) and not one.next_voters for one in found):
        return []
    for one in found:
        if one.next_voters and set(one.next_voters) != set(wanted):
            cure = f"finish it first: holdfast voters set {' '.join(one.next_voters)}"
            raise HoldfastError("another change is under way", place="the voters", cure=cure)
    return found[0].voters


async def _round(rollout: Rollout, text: str) -> None:
    rollout.text = text
    await rollout.survey()
    await rollout.prepare(None)
    await rollout.permit()
    await rollout.change()


async def _agreed(rollout: Rollout, voters: set[str], timeout: float) -> None:
    def behind(status: StatusReply) -> list[str]:
        said = {one: status.notices.get(one, "it does not vote") for one in sorted(voters)}
        return [f"{one}: {notice}" for one, notice in said.items() if notice != AGREED]

    cluster = await rollout.cluster()
    if not await status_where(cluster.bus, lambda status: not behind(status), timeout):
        problem = f"have not changed over: {'; '.join(behind(await cluster.status()))}"
        raise HoldfastError(problem, place="the voters", cure=AGAIN)
