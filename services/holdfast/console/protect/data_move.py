"""Taking a service over together with its data. It is safe to end at any point.

1. The group starts on this node with the volume. The service is not managed, so nothing that
   happens to the volume can stop it.
2. The data is copied in passes while the service runs.
3. The service becomes managed: from now on only recovery starts it, and after its folders.
4. Recovery restarts folders and service, with the last pass in between (`kinds/folders/moving.py`).
   It needs this command only for the request.
5. The other nodes join, once their copies are in sync.
"""

import asyncio

import msgspec

from holdfast.client.leader import POLL, status_where
from holdfast.clock import monotonic
from holdfast.console.progress import Progress, roughly
from holdfast.console.protect import folders
from holdfast.console.protect.data_plan import SWITCH_TAKES
from holdfast.console.protect.proposal import survey
from holdfast.console.protect.takeover import AGAIN, Takeover
from holdfast.errors import HoldfastError
from holdfast.kinds.folders import task as notes
from holdfast.kinds.folders.task import Copying, Outcome, Request, Side, Task
from holdfast.wire import GroupStatus, StatusReply

MOST_PASSES = 8
CREATED_WITHIN = 120.0
"""Seconds beyond the time-out, for a volume and its file system."""
LONGEST_MOVE = 3000.0
"""Seconds; less than the `start_timeout` of folders that move."""


class DataMove:
    """`limit`: the seconds for which the service may be stopped."""

    def __init__(self, takeover: Takeover, task: Task, *, timeout: float, limit: float) -> None:
        self._takeover, self._task, self._timeout, self._limit = takeover, task, timeout, limit
        self._draft, self._console = takeover.draft, takeover.console
        self._side: Side | None = None
        self._took = 0.0
        """Seconds from the last request until the service was seen to run."""

    async def run(self, copy: str) -> None:
        """`copy`: the file of the volume on this node. Raises HoldfastError."""
        takeover = self._takeover
        await takeover.watch(self._timeout + CREATED_WITHIN)
        try:
            await takeover.start(self._timeout + CREATED_WITHIN)
            if await self._read_side() == "local":
                takeover.announce(2, "copy the data while the service runs")
                await folders.run(self._task, "reserve", copy)
                await self._in_sync()
                await self._copy()
            await takeover.manage(3, self._timeout)
            if self._side == "local":
                takeover.announce(4, "stop it, copy the rest, and start it on the volume")
                await self._switch()
            await self._in_sync()
            await takeover.spread(5)
        except (HoldfastError, asyncio.CancelledError):
            where = {
                "local": "The data is still on the local disk",
                "volume": "The data is on the volume",
                None: "Holdfast starts it on whichever side has all the data",
            }[self._side]
            self._console.print(f"{self._draft.group} cannot move yet. {where}; to finish, {AGAIN}")
            raise

    async def _read_side(self) -> Side:
        said = await folders.run(self._task, "side")
        self._side = "volume" if msgspec.json.decode(said) == "volume" else "local"
        return self._side

    async def _copy(self) -> None:
        """Until the passes get no shorter. The last one tells how long the stop will be."""
        took = await self._pass(1)
        for number in range(2, MOST_PASSES + 1):
            before, took = took, await self._pass(number)
            if took < 2 or (number > 2 and took > 0.8 * before):
                break
        expected = SWITCH_TAKES + self._draft.found.restart_takes + took
        if expected > self._limit:
            problem = f"the service would be stopped for about {roughly(expected)}"
            cure = f"choose a quieter hour or raise --max-downtime, and {AGAIN}"
            raise HoldfastError(problem, place=self._draft.found.title, cure=cure)
        self._console.print(f"expected downtime, by the last pass: {roughly(expected)}")

    async def _pass(self, number: int) -> float:
        began = monotonic()
        with Progress(f"pass {number}") as progress:

            def show(line: str) -> None:
                now = msgspec.json.decode(line, type=Copying)
                progress.update(now.done, now.total)

            await folders.run(self._task, "copy", hear=show)
        took = monotonic() - began
        self._console.print(f"pass {number} took {took:.1f} s")
        return took

    async def _switch(self) -> None:
        runs, problem = await self._restart("volume", self._limit)
        if not runs and self._side != "local":
            self._console.print(f"it does not start on the volume: {problem}; moving the data back")
            runs, why = await self._restart("local", LONGEST_MOVE)
            problem = "; ".join(filter(None, [f"it did not start on the volume: {problem}", why]))
        if not runs or self._side != "volume":
            raise self._takeover.failed(problem or "the last pass was interrupted")
        self._console.print(f"it runs on the volume; the restart took {self._took:.1f} s")

    async def _restart(self, to: Side, within: float) -> tuple[bool, str]:
        """Have recovery move the data. Whether the service runs again, and what went wrong."""
        task, service = self._task, self._draft.found.service
        before, known = await self._run_of_service(), self._side
        patience = self._timeout + service.stop_timeout
        began, self._side = monotonic(), None
        notes.remove(task, Outcome)
        notes.write(task, Request(to=to, within=within, expires=began + patience))
        try:
            while notes.requested(task):
                if to == "local":  # the group may have been given up
                    await self._takeover.ask_to_start()
                await asyncio.sleep(POLL)
        finally:
            if withdrawn := notes.remove(task, Request):
                self._side = known
        if withdrawn:
            raise self._takeover.failed(f"recovery has not restarted it within {patience:g} s")
        failure = await self._restarted(before, began, within)
        outcome = notes.read(task, Outcome)
        if not failure:
            await self._read_side()
        elif outcome is not None:
            self._side = outcome.side
        return not failure, (outcome.problem if outcome else "") or failure

    async def _restarted(self, before: list[str], began: float, within: float) -> str:
        """Why the service does not run again; "" once it does. `within` limits the copy."""
        start_takes = self._timeout + self._draft.found.service.start_timeout
        deadline, reason = monotonic() + within + start_takes, "no decider answers"
        while monotonic() < deadline:
            if notes.read(self._task, Outcome):
                deadline = min(deadline, monotonic() + start_takes)
            group = await self._takeover.until(lambda _: True, self._timeout)
            if group is not None and _given_up(group):
                return group.reason or f"its group is {group.phase}"
            reason, self._took = group.reason if group else reason, monotonic() - began
            # A status may be from before the restart, so it counts only after the new run was seen.
            new = group and group.runs and await self._run_of_service() not in ([], before)
            if new and await self._takeover.until(lambda one: one.runs, POLL):
                return ""
            await asyncio.sleep(POLL)
        return f"it has not started within {self._took:.0f} s: {reason}"

    async def _run_of_service(self) -> list[str]:
        home = self._draft.nodes[0]
        return (await survey(self._takeover.bus, self._draft.found, None, [home]))[home].running

    async def _in_sync(self) -> None:
        """Wait for every node's copy, for as long as it makes progress."""
        deadline, reached, lacking = monotonic() + self._timeout, 0, self._draft.nodes
        with Progress("copying to the other nodes") as progress:
            while monotonic() < deadline:
                status = await status_where(self._takeover.bus, lambda _: True, self._timeout)
                if status is not None:
                    lacking, done, total = _out_of_sync(
                        status, self._draft.group, self._draft.nodes
                    )
                    if not lacking:
                        return
                    if done != reached:
                        deadline, reached = monotonic() + self._timeout, done
                        progress.update(done, total)
                await asyncio.sleep(POLL)
        problem = f"the copy on {', '.join(lacking)} is not in sync"
        cure = f"see `holdfast volume status`, then {AGAIN}"
        raise HoldfastError(problem, place=f"volume {self._draft.group}", cure=cure)


def _given_up(group: GroupStatus) -> bool:
    return group.phase in ("held", "stopped") and not group.storing


def _out_of_sync(status: StatusReply, volume: str, nodes: list[str]) -> tuple[list[str], int, int]:
    """The nodes whose copy lacks writes, and the bytes done and to do of their resyncs. Pure."""
    pulses = {v.node: v.pulse for v in status.volumes if v.heard and v.pulse.volume == volume}
    primary = pulses.get(nodes[0])
    if primary is None or primary.role != "primary":
        return nodes, 0, 0
    connected = {nodes[0], *(one.node for one in primary.members if one.connected)}
    resyncs = [one.resync for one in primary.members if one.resync]
    lacking = [node for node in nodes if node not in connected or node not in primary.in_sync]
    return lacking, sum(one.done for one in resyncs), sum(one.total for one in resyncs)
