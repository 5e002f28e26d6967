"""A voter's checks of whether it could lead in an emergency: its clock, operators and disk.

The leader verifies each signed request by its own clock and list, and any voter may come to lead.
Each `problem` returns a sentence with the cure, or "".
"""

import asyncio
from pathlib import Path

from msgspec import UNSET

from holdfast.failover_decider.shell.voter import Voter
from holdfast.keys import clocks, operators
from holdfast.local import facts
from holdfast.local.threads import SharedCall

RECOVERED = 0.8
"""A problem ends below this share of its limit, so that a value at the limit does not flap."""


class ClockCheck:
    """The probe `clock`."""

    def __init__(self, place: str, voter: Voter) -> None:
        self._place, self._voter, self._problem = place, voter, ""

    async def problem(self) -> str:
        """Compare the clock with the others. One alone that differs cannot show which is wrong."""
        others = await clocks.compare(self._read)
        limit = clocks.TOO_FAR * (RECOVERED if self._problem else 1.0)
        if len(others) > 1 or (others and not others[0].beyond(limit)):
            own = clocks.OWN.against(clocks.usual([clocks.OWN, *others]))
            text = f"the clock of {self._place} is {own} the other voters, so {clocks.HARM}"
            self._problem = f"{text}: {clocks.CURE}" if own.beyond(limit) else ""
        return self._problem

    async def _read(self) -> list[float]:
        return [reply.wall for reply in await self._voter.ask_others() if reply.wall is not UNSET]


class OperatorsCheck:
    """The probe `operators`."""

    def __init__(self, place: str, secrets: Path, voter: Voter) -> None:
        self._place, self._secrets, self._voter = place, secrets, voter
        self._serials: dict[str, int] = {}
        """What each voter said last, so that a list stays outdated while the others are off."""

    async def problem(self) -> str:
        """Read the list as a signed request would, and compare it with the others."""
        try:
            own = (await asyncio.to_thread(operators.read, self._secrets)).serial
        except operators.OperatorsUnreadable as error:
            return (
                f"{self._place} cannot read {error.place}, so it would refuse every operator's "
                "command if it led: run `holdfast deploy`, or copy that file from another place"
            )
        self._voter.operators = own
        for reply in await self._voter.ask_others():
            if reply.operators is not UNSET:
                self._serials[reply.voter] = reply.operators
        if own >= max(self._serials.values(), default=0):
            return ""
        return (
            f"{self._place} has an outdated list of operators, so it would refuse new keys and "
            "accept removed ones if it led: run `holdfast deploy`, or copy its keys by hand"
        )


class SyncCheck:
    """The probe `sync`."""

    def __init__(self, place: str, state: Path) -> None:
        self._place, self._problem = place, ""
        plan = facts.Plan(state=str(state.absolute()))
        self._disks = SharedCall(
            lambda: list(map(facts.disk, facts.state_folders(plan, Path("/"))))
        )

    async def problem(self) -> str:
        """Time some synced writes. A folder that takes none is left to the probe `files`."""
        try:
            slowest = max(disk.sync for disk in await self._disks(facts.GATHER_WITHIN))
        except TimeoutError:
            slowest = facts.GATHER_WITHIN
        slow = slowest >= facts.TOO_SLOW_SYNC * (RECOVERED if self._problem else 1.0)
        text = (
            f"{self._place} needs a second or more to sync a write to its state, and a failover "
            f"waits for several: {facts.FASTER_DISK}"
        )
        self._problem = text if slow else ""
        return self._problem
