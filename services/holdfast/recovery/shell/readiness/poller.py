"""Polls whether this node is ready for a stopped group, so that it is known before a failover."""

import asyncio
import contextlib
import logging
from collections.abc import Callable, Coroutine, Iterator

from msgspec import UNSET, UnsetType

from holdfast import clock
from holdfast.codes import Code, code_of
from holdfast.events import Health
from holdfast.kinds.adoptable import stays_behind
from holdfast.local.stopping import end
from holdfast.probes import ProbeName
from holdfast.recovery.core.plan import GroupPlan
from holdfast.recovery.core.state import GroupState
from holdfast.recovery.core.strays import can_stray, mount_points
from holdfast.recovery.shell.readiness import ability, inspection, jobs, settings, strays
from holdfast.recovery.shell.readiness.guests import LiveMoves, StayingState
from holdfast.recovery.shell.readiness.holders import Holders, Processes
from holdfast.recovery.shell.readiness.instance import InstanceWatch
from holdfast.recovery.shell.readiness.local_data import left_behind
from holdfast.recovery.shell.readiness.owners import FileOwners
from holdfast.recovery.shell.readiness.written_data import WrittenData
from holdfast.structs import replace
from holdfast.wire import PreflightReply, PreflightRequest
from holdfast.wire.comparisons import with_cure
from holdfast.wire.rehearsals import Standing

POLL_INTERVAL = 60.0
"""Seconds between two checks of what is certain, and of obstacles for as long as there are any."""
FILES_EVERY = 20.5
INSPECT_EVERY = 86_400.0
BACKGROUND_WITHIN = 6.0
"""Seconds for a check that no move waits for."""
SEARCH_WITHIN = 15.0
"""Seconds for which `holdfast try` waits for the search for written data."""
_log = logging.getLogger("holdfast.recovery")


class Readiness:
    """Of one group. `changed` is called when there is something new to report."""

    def __init__(
        self,
        plan: GroupPlan,
        state: Callable[[], GroupState],
        changed: Callable[[], None],
        processes: Processes = lambda _: ([], []),
    ) -> None:
        self._plan, self._state, self._changed = plan, state, changed
        self._unable = self._stray = ""
        self._obstacle: str | None = None
        """None until it was inspected."""
        self._inspect_at = clock.monotonic() + POLL_INTERVAL
        self._jobs = jobs.Jobs(plan, changed)
        self._of_containers: dict[str, str] = {}
        self._staying, self._of_guests = StayingState(plan), dict[str, str]()
        self._holders = Holders(plan, state, processes)
        self.instance = InstanceWatch(plan, changed)
        self.live_moves = LiveMoves(plan)
        self.written = WrittenData(plan, lambda: state().phase, changed)
        self.owners = FileOwners(plan, lambda: state().phase, changed)
        self._differs: str | UnsetType | None = None if settings.comparable(plan) else UNSET
        self.rehearsal: Standing | UnsetType | None = UNSET
        """Unset until `rehearsed` was called."""

    def basis(self) -> object:
        """All that the properties and `signals` follow from: a pulse reuses what is unchanged."""
        found = self._unable, self._stray, self._obstacle, self.differs, self.rehearsal
        data = self.written.found, self.written.known, self._of_containers, self._of_guests
        others = self.instance.report, self._jobs.found, self.owners.conflict
        return self._state().phase, found, data, others

    @property
    def local_data(self) -> dict[str, str]:
        """By resource, the data that would stay on this node."""
        return self.written.found | self._of_containers | self._of_guests

    @property
    def jobs(self) -> str:
        """The timers and cron jobs here that use the group's data, and do not follow it."""
        return self._jobs.found or ""

    @property
    def differs(self) -> str | UnsetType | None:
        """As `GroupReport.differs`."""
        if self.written.older.waits and self._differs is not UNSET:
            return None  # the leader then compares the nodes soon
        return "" if self._differs and not self._stopped else self._differs

    def compared(self, differs: str | None) -> None:
        """Take the leader's result. With None the last one stands."""
        self._differs = (self._differs or "") if differs is None else differs
        self._changed()

    def rehearsed(self, standing: Standing | None) -> None:
        """Take how the group's rehearsals on this node stand."""
        if standing != self.rehearsal:
            self.rehearsal = standing
            self._changed()

    def signals(self) -> Iterator[tuple[ProbeName, Health, str]]:
        """The state of each probe that recovery reports about the group, with its reason."""
        group, node = self._plan.group, self._plan.node
        why = self.reason
        ready = f"is not ready to run it: {why}" if why else "is ready to run it again"
        yield ProbeName.READINESS, self.health, f"{node} {ready}"
        if written := next(iter((self.written.found | self._of_guests).items()), None):
            yield ProbeName.LOCAL_DATA, Health.DEGRADED, stays_behind(group, *written)
        elif self.written.known or self._stopped:
            yield ProbeName.LOCAL_DATA, Health.OK, f"it writes no data to the disks of {node}"
        if self.jobs:
            yield ProbeName.JOBS, Health.DEGRADED, self.jobs
        elif self._jobs.found is not None:
            yield ProbeName.JOBS, Health.OK, f"no job on {node} would miss its data"
        if self.differs:
            yield ProbeName.SETUP, Health.DEGRADED, with_cure(group, self.differs)
        elif self.differs is not None:
            yield ProbeName.SETUP, Health.OK, f"no difference of {node} is reported any more"
        if self.owners.conflict:
            yield ProbeName.IDS, Health.DEGRADED, self.owners.conflict
        else:
            yield ProbeName.IDS, Health.OK, f"no id is known to mean somebody else on {node}"
        yield ProbeName.REHEARSAL, *self._rehearsal_health()
        yield ProbeName.INSTANCE, *self.instance.signal()

    def _rehearsal_health(self) -> tuple[Health, str]:
        last, group, node = self.rehearsal, self._plan.group, self._plan.node
        again = f"`holdfast rehearse {group} --on {node}`"
        if self._state().phase == "active":
            return Health.OK, f"it runs on {node}"
        if last is UNSET or not self._stopped:
            return Health.UNKNOWN, ""
        if last and last.outcome == "failed":
            failed = f"its last rehearsal failed on {node}: {last.reason}"
            return Health.FAILED, f"{failed}; {again} shows the cause"
        if last and last.overdue:
            return (
                Health.DEGRADED,
                f"its rehearsal on {node} is overdue: {last.overdue}; try {again}",
            )
        passed = last and last.outcome == "passed"
        return Health.OK, "its last rehearsal passed" if passed else "no rehearsal is overdue"

    @property
    def unable(self) -> str:
        """Why a start here would fail for certain."""
        return self._unable if self._stopped else ""

    @property
    def stray(self) -> str:
        """What runs here although the group is stopped, with the cure."""
        return self._stray if self._stopped else ""

    @property
    def obstacle(self) -> str:
        """Why it might."""
        last = self.rehearsal
        failed = ""
        if last and last.outcome == "failed":
            failed = f"its last rehearsal failed: {last.reason}"
        return (self._stray or self._obstacle or failed) if self._stopped else ""

    @property
    def reason(self) -> str:
        """Why `health` is not well."""
        behind = (stays_behind(self._plan.group, *one) for one in self._of_containers.items())
        found = self._unable or self._stray or self._obstacle or next(behind, "")
        return found if self._stopped else ""

    @property
    def health(self) -> Health:
        """Both in one word."""
        if self.reason:
            return Health.FAILED if self.unable or self.stray else Health.DEGRADED
        inspected = self._stopped and self._obstacle is not None
        return Health.OK if inspected or self._state().phase == "active" else Health.UNKNOWN

    @property
    def _stopped(self) -> bool:
        return self._state().phase == "stopped"

    async def answer(self, asked: PreflightRequest) -> PreflightReply:
        """What speaks against a move from or to this node, and against a live one."""
        phase, within = self._state().phase, BACKGROUND_WITHIN if asked.thorough else ability.WITHIN
        found = self.inspect(idle=asked.idle) if asked.thorough else self.preflight()
        if asked.idle or phase not in ("active", "stopped"):
            return await found
        live = self.live_moves.not_live(asked.guest or None, owner=phase == "active", within=within)
        reply, not_live = await asyncio.gather(found, live)
        return replace(reply, not_live=not_live or UNSET)

    async def preflight(self) -> PreflightReply:
        """Before a move. If that takes too long, the last finding stands."""
        found, search, reviewed, _ = await asyncio.gather(
            self._ability(ability.WITHIN),
            self._holders.search(ability.WITHIN),
            self.written.catch_up(ability.WITHIN),
            self._recheck_jobs(),
        )
        unable = self.unable if found is None else found
        if search is None or not (reviewed or search.held or self._stopped):
            return PreflightReply(unable=unable, pending=not unable)
        return PreflightReply(unable=unable or search.held, held=search.held)

    async def _recheck_jobs(self) -> None:
        """Search again, so that a job that has just been corrected no longer refuses the move."""
        if self.jobs and not self._stopped:
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(self._jobs.refresh(), ability.WITHIN)

    async def inspect(self, *, idle: bool) -> PreflightReply:
        """For `holdfast try`. `idle`: the group runs on no node."""
        if self._state().phase != "active":
            return await self._inspect(idle=idle)
        reply, searched, search = await asyncio.gather(
            self._inspect(idle=idle),
            self.written.search_now(SEARCH_WITHIN),
            self._holders.search(SEARCH_WITHIN),
        )
        late = [] if searched else [f"where it writes {inspection.too_slow(SEARCH_WITHIN)}"]
        held, doubts = (search.held, search.doubts) if search else ("", [])
        unobserved = filter(None, [self.written.unobserved])
        obstacles = [*reply.obstacles, *late, *doubts, *unobserved][:32]
        return replace(reply, unable=reply.unable or held, held=held, obstacles=obstacles)

    async def _inspect(self, *, idle: bool) -> PreflightReply:
        found = await self._ability(BACKGROUND_WITHIN)
        obstacles, _, _ = await asyncio.gather(
            self._obstacles(idle=idle), self._find_stray(), self._jobs.refresh(now=True)
        )
        obstacles = [*filter(None, [self.stray]), *obstacles]
        if found is None:
            found, obstacles = self.unable, [*obstacles, inspection.too_slow(BACKGROUND_WITHIN)]
        versions, _ = await asyncio.gather(inspection.versions(self._plan), self._find_local_data())
        obstacles = obstacles[:32]
        unchecked = [index for index, one in enumerate(obstacles) if code_of(one) == Code.UNCHECKED]
        return PreflightReply(
            unable=found, obstacles=obstacles, unchecked=unchecked, versions=versions
        )

    async def refresh(self) -> None:
        """What is due, every POLL_INTERVAL and when the group's phase has changed."""
        if not self._stopped:
            self._unable, self._stray, self._obstacle = "", "", None
            self._inspect_at = clock.monotonic() + POLL_INTERVAL
        try:
            await self._holders.note_own()
            if self._stopped:
                await self._ability(BACKGROUND_WITHIN)
                await self._find_stray()
                if self._obstacle or clock.monotonic() >= self._inspect_at:
                    self._inspect_at = clock.monotonic() + INSPECT_EVERY
                    await self._obstacles(idle=False)
            if self._state().phase in ("stopped", "active"):  # a start is not slowed down
                await self._find_local_data()
                await self._jobs.refresh()
        except Exception:  # a kind from another package must not end the polling
            _log.exception("group %s: its readiness is not known", self._plan.group)

    async def until_due(self, phase_changed: Coroutine[None, None, None]) -> None:
        """Wait for the next `refresh`. A standby looks for missing files and strays meanwhile."""
        waits = [asyncio.create_task(one) for one in (phase_changed, self._files_changed())]
        try:
            await asyncio.wait(waits, timeout=POLL_INTERVAL, return_when=asyncio.FIRST_COMPLETED)
        finally:
            await end(*waits)

    async def _files_changed(self) -> None:
        while True:
            await asyncio.sleep(FILES_EVERY)
            with contextlib.suppress(Exception):  # `refresh` logs it
                await self._find_stray(probes=bool(self._stray))
                if self._stopped and await ability.missing(self._plan) != self._unable:
                    return

    async def _ability(self, within: float) -> str | None:
        before = self._state()
        found = await ability.unable(self._plan, before, within)
        if found is not None and self._rested(before) and found != self._unable:
            self._unable = found
            self._changed()
        return found

    async def _find_stray(self, *, probes: bool = True) -> None:
        """Without `probes`, none of the group's programs is run."""
        plan, before = self._plan, self._state()
        if not (self._stopped and plan.sees_only_its_own) or self._rehearses:
            return
        folders = mount_points(plan, *plan.startable)
        found = await strays.running(plan, can_stray(plan), before.epoch, folders, probes=probes)
        if self._rested(before) and not self._rehearses and found != self._stray:
            self._stray = found
            if not found and self._obstacle:  # the stray may have been what took a port
                await self._obstacles(idle=False)
            self._changed()

    @property
    def _rehearses(self) -> bool:
        """Whether a rehearsal runs, whose programs a probe could take for a stray."""
        return bool(self.rehearsal and self.rehearsal.running)

    async def _obstacles(self, *, idle: bool) -> list[str]:
        before = self._state()
        found = await inspection.obstacles(self._plan, idle=idle) if self._stopped else []
        if not self._rested(before):
            return []  # what seemed to be in its way may be the group itself
        # Some obstacles to a first start are normal once the group runs on another node.
        if not idle or not found:
            self._obstacle = "; ".join(found)[:500]
            self._changed()
        return found

    async def _find_local_data(self) -> None:
        plan = self._plan
        of_guests = await self._staying.find() if self._state().phase == "active" else {}
        if of_guests != self._of_guests:
            self._of_guests = of_guests
            self._changed()
        if plan.moving is not None:
            resources = {name: plan.resources[name] for name in plan.startable}
            found = await left_behind(resources, plan.moving)
            if found is not None and found != self._of_containers:
                self._of_containers = found
                self._changed()

    def _rested(self, before: GroupState) -> bool:
        if self._state().held_arrival():
            return False  # the arriving guest itself uses memory and sockets
        return self._stopped and (before.phase, before.epoch) == ("stopped", self._state().epoch)
