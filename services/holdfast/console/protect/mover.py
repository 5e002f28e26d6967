"""Moves a group's data to or from its volume: passes while the service runs, then one restart."""

import asyncio

import msgspec

from holdfast.client.leader import POLL
from holdfast.clock import monotonic
from holdfast.console.progress import Progress, roughly
from holdfast.console.protect import folders
from holdfast.console.protect.changing import AGAIN, GroupChange
from holdfast.errors import HoldfastError
from holdfast.kinds import registry
from holdfast.kinds.adoptable import Adoptable
from holdfast.kinds.base import ActionFailed, Host
from holdfast.kinds.folders import task as notes
from holdfast.kinds.folders.task import Copying, Outcome, Request, Side, Started, Task
from holdfast.kinds.section import ResourceSection
from holdfast.local.boot import boot_id
from holdfast.wire import GroupStatus

MOST_PASSES = 8
LONGEST_MOVE = 3000.0
"""Seconds; less than the `start_timeout` of folders that move."""
_WHERE = {"volume": "the volume", "local": "the local disk"}


async def run_of(service: ResourceSection) -> list[str]:
    """The ids of the service's present run on this host; none if it is down or cannot be asked."""
    kind = registry.make(service, Host("", boot_id()))
    try:
        return await kind.running() if isinstance(kind, Adoptable) else []
    except ActionFailed:
        return []


class Mover:
    """On `node`, which runs the group. `service` restarts with the folders, and is waited for."""

    def __init__(
        self, change: GroupChange, task: Task, service: ResourceSection, node: str, timeout: float
    ) -> None:
        self._change, self._task, self._service, self._timeout = change, task, service, timeout
        self._node = node
        self.side: Side | None = None
        """Which side has the data; None while that is not known."""
        self.took = 0.0
        """Seconds from the last request until the service was seen to run."""

    async def read_side(self) -> Side:
        """From the record on the volume. Raises HoldfastError."""
        said = await folders.run(self._task, "side", self._node)
        self.side = "volume" if msgspec.json.decode(said) == "volume" else "local"
        return self.side

    async def copy(self, verb: str = "copy") -> float:
        """Until the passes get no shorter; the seconds of the last. Raises HoldfastError."""
        took = await self._pass(verb, 1)
        for number in range(2, MOST_PASSES + 1):
            before, took = took, await self._pass(verb, number)
            if took < 2 or (number > 2 and took > 0.8 * before):
                break
        return took

    async def _pass(self, verb: str, number: int) -> float:
        began = monotonic()
        with Progress(f"pass {number}") as progress:

            def show(line: str) -> None:
                now = msgspec.json.decode(line, type=Copying)
                progress.update(now.done, now.total)

            await folders.run(self._task, verb, self._node, hear=show)
        took = monotonic() - began
        self._change.details.print(f"pass {number} took {took:.1f} s")
        return took

    def check_downtime(self, expected: float, limit: float) -> None:
        """Raises HoldfastError if the stop would take too long."""
        if expected > limit:
            problem = f"the service would be stopped for about {roughly(expected)}"
            cure = f"choose a quieter hour or raise --max-downtime, and {AGAIN}"
            raise HoldfastError(problem, place=f"group {self._change.group}", cure=cure)
        self._change.details.print(f"expected downtime, by the last pass: {roughly(expected)}")

    async def switch(self, to: Side, within: float) -> None:
        """Restart the service on that side, or else back on the other. Raises HoldfastError."""
        console, started = self._change.console, notes.read(self._task, Started)
        runs, problem = await self.restart(to, within)
        # The pass onto the volume copies ids as they are.
        same_ids = started is not None and not started.translation.needed
        returns = self.side != "local" if to == "volume" else self.side == "local" and same_ids
        if not runs and returns:
            console.print(f"it does not start on {_WHERE[to]}: {problem}; moving the data back")
            back: Side = "local" if to == "volume" else "volume"
            runs, why = await self.restart(back, LONGEST_MOVE, start=True)
            problem = "; ".join(filter(None, [f"it did not start on {_WHERE[to]}: {problem}", why]))
        if not runs or self.side != to:
            raise self._change.failed(problem or "the last pass was interrupted")
        console.print(f"it runs on {_WHERE[to]}; the restart took {self.took:.1f} s")

    async def restart(self, to: Side, within: float, *, start: bool = False) -> tuple[bool, str]:
        """Have recovery move the data. Whether the service runs again, and what went wrong.

        `start`: the group may have been given up, and is started then.
        """
        task, before, known = self._task, await run_of(self._service), self.side
        patience = self._timeout + self._service.stop_timeout
        began, self.side = monotonic(), None
        notes.remove(task, Outcome)
        notes.write(task, Request(to=to, within=within, expires=began + patience))
        try:
            while notes.requested(task):
                if start:
                    await self._change.ask_to_start()
                await asyncio.sleep(POLL)
        finally:
            if withdrawn := notes.remove(task, Request):
                self.side = known
        if withdrawn:
            raise self._change.failed(f"recovery has not restarted it within {patience:g} s")
        failure = await self._restarted(before, began, within)
        outcome = notes.read(task, Outcome)
        if not failure:
            await self.read_side()
        elif outcome is not None:
            self.side = outcome.side
        return not failure, (outcome.problem if outcome else "") or failure

    async def _restarted(self, before: list[str], began: float, within: float) -> str:
        """Why the service does not run again; "" once it does. `within` limits the copy."""
        start_takes = self._timeout + self._service.start_timeout
        deadline, reason = monotonic() + within + start_takes, "no decider answers"
        while monotonic() < deadline:
            if notes.read(self._task, Outcome):
                deadline = min(deadline, monotonic() + start_takes)
            group = await self._change.until(lambda _: True, self._timeout)
            if group is not None and _given_up(group):
                return group.reason or f"its group is {group.phase}"
            reason, self.took = group.reason if group else reason, monotonic() - began
            # A status may be from before the restart, so it counts only after the new run was seen.
            new = group and group.runs and await run_of(self._service) not in ([], before)
            if new and await self._change.until(lambda one: one.runs, POLL):
                return ""
            await asyncio.sleep(POLL)
        return f"it has not started within {self.took:.0f} s: {reason}"


def _given_up(group: GroupStatus) -> bool:
    return group.phase in ("held", "stopped") and not group.storing
