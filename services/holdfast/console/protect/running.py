"""One use of `holdfast protect`: the plan, the operator's answer, the steps and the result."""

import shlex
from collections.abc import Sequence
from dataclasses import dataclass, replace

from holdfast.bus.bus import Bus
from holdfast.client.configurations import Revision
from holdfast.client.connection import Target
from holdfast.client.terminal import Console
from holdfast.console.frame.endings import OnlyPlanned, Refusal, Unchanged, confirm, exit_code
from holdfast.console.progress import roughly
from holdfast.console.protect import addition, further_checks, joining, plan_text, preflight
from holdfast.console.protect.changing import GroupChange
from holdfast.console.protect.data_move import DataMove
from holdfast.console.protect.draft import Draft, Found
from holdfast.console.protect.guest import proposal as guests
from holdfast.console.protect.guest.steps import GuestMove
from holdfast.console.protect.guest.switching import Switch
from holdfast.console.protect.observation import Observation, of_the_system
from holdfast.console.protect.proposal import GroupOptions, propose
from holdfast.console.protect.result import conclude, deny, reassess
from holdfast.console.protect.takeover import Takeover, Unreached
from holdfast.kinds.adoptable import may_stay
from holdfast.kinds.folders.task import printable
from holdfast.local import aside
from holdfast.parsing.sizes import spelled


@dataclass(frozen=True, kw_only=True)
class Run:
    """`guest` and `service` return the exit code. `details` prints only with --verbose."""

    bus: Bus
    where: Target
    console: Console
    details: Console
    now: Revision
    dry_run: bool
    yes: bool
    reason: str
    timeout: float
    max_downtime: float

    async def guest(self, found: Found, options: GroupOptions, switch: Switch) -> int:
        """Raises HoldfastError."""
        planned = await guests.propose(self.bus, self.now, found, options, switch)
        guests.show(self.console, planned)
        await self._confirm(planned.problems)
        plan, takeover = planned.plan, self.takeover(planned.plan.draft, planned.base)
        move = GuestMove(takeover, plan, switch, self.timeout)
        if plan.stage == "protected":
            await move.redefine()
            problems = await reassess(takeover, found, within=self.timeout)
            return deny(self.console, found, problems) if problems else 0
        await move.run()
        paths = [plan.guest.layers[target][0] for target in plan.destinations]
        return await conclude(takeover, paths, _name_originals(paths), self.timeout)

    async def service(self, found: Found, options: GroupOptions) -> int:
        """Raises HoldfastError."""
        cluster = self.now.cluster()
        has = preflight.group_with(cluster, found.service)
        if has and preflight.whole(cluster.groups[has]):
            return await self._amend(has, found, options)
        observation = Observation(found)
        proposed = await propose(self.bus, self.now, found, options, observation)
        plan_text.show(self.console, self.console if self.dry_run else self.details, proposed)
        await self._confirm(proposed.problems)
        draft, takeover = proposed.draft, self.takeover(proposed.draft, proposed.base)
        try:
            if draft.data and proposed.volume:
                task, copy = draft.data.folders.task(), proposed.volume.members[draft.nodes[0]].path
                move = DataMove(takeover, task, timeout=self.timeout, limit=self.max_downtime)
                await move.run(copy)
            else:
                await takeover.run(self.timeout)
        except Unreached as error:
            plan_text.refuse(self.console, [f"{error.problem}: {error.cure}"])
            return 1
        moved = draft.data.folders.paths if draft.data else []
        if not options.local_data and len(draft.nodes) > 1:
            more = await observation.outside([*moved, *options.leave])
            if more and not await self._bring(takeover, more):
                return 1
            moved = [*moved, *more]
        checks = await further_checks.identify(takeover, draft.found.members)
        takeover.draft = replace(takeover.draft, checks=checks)
        return await conclude(takeover, moved, _name_originals(moved), self.timeout)

    async def _bring(self, takeover: Takeover, folders: list[str]) -> bool:
        """Move the folders that only the takeover has shown. Whether they have moved."""
        found, named = takeover.draft.found, printable(", ".join(folders))
        self.console.print(f"meanwhile it has also written to {named}", style="bold")
        if not any(map(of_the_system, folders)):
            try:
                await self._add(takeover, found, folders, [])
                return True
            except Refusal:
                pass
            except Unchanged:
                return True
        options = [word for path in folders for word in ("--data", path)]
        command = shlex.join(["holdfast", "protect", found.title, "--move-data", *options])
        self.console.print(printable(f"to move that, after any cure above: {command}"))
        self.console.print("if each node may have its own, give --leave in place of --data")
        self.console.print(
            f"{found.title} is not protected yet: a failover would leave {named} behind",
            style="bold red",
        )
        return False

    async def _amend(self, group: str, found: Found, options: GroupOptions) -> int:
        self.console.print(f"{found.title} is in the group {group} already")
        change = self.change(group)
        changed = await further_checks.add_named(change, found, yes=self.yes)
        paths = options.move.more if options.move else None
        try:
            await self._add(change, found, paths, options.leave)
            changed = True
        except Refusal, OnlyPlanned:
            raise
        except Unchanged as unchanged:
            self.console.print(str(unchanged))
        staying = await joining.staying(change, (await change.in_use()).cluster(), found)
        return await self.end_repeated(change, found, options, staying, changed=changed)

    async def end_repeated(
        self,
        change: GroupChange,
        found: Found,
        options: GroupOptions,
        known: Sequence[str] = (),
        *,
        changed: bool,
    ) -> int:
        """End a run for a service that had its group. Raises Unchanged without a change."""
        problems = await reassess(
            change, found, known, within=self.timeout, any_firewall=options.any_firewall
        )
        if not problems:
            return exit_code(0, changed=changed)
        code = deny(self.console, found, problems)
        if not changed:
            raise Refusal
        return code

    def change(self, group: str) -> GroupChange:
        """Return the means to change a group that exists."""
        return GroupChange(
            self.bus,
            self.where,
            self.console,
            group=group,
            now=self.now,
            command="protect",
            reason=self.reason,
            details=self.details,
        )

    async def _add(
        self, change: GroupChange, found: Found, paths: Sequence[str] | None, leave: Sequence[str]
    ) -> None:
        cluster, plan = (await change.in_use()).cluster(), addition.Addition()
        new = await joining.propose(change, cluster, found, leave, paths)
        if paths is not None and (not leave or paths or new.data):
            wanted = [path for path in (*paths, *new.data) if path not in leave]
            plan = await addition.propose(change, cluster, found, wanted, leave)
        _, config = preflight.resource_of(cluster.groups[change.group], found.service)
        leave = [path for path in leave if path not in may_stay(config)]
        for unit, _ in new.units:
            self.console.print(f"  the group gets {unit.title}")
        for path, used in plan.used.items():
            self.console.print(printable(f"  the volume gets {path}: {spelled(used)}"))
        for path in leave:
            self.console.print(printable(f"  stays on each node: {path}"))
        if plan.used:
            self.console.print(f"estimated downtime: {roughly(plan.downtime)}", style="bold")
        for warning in new.warnings:
            self.console.print(printable(f"! {warning}"), style="yellow")
        plan_text.refuse(self.console, problems := [*new.problems, *plan.problems])
        if not (plan.used or leave or new.units or problems):
            raise Unchanged("nothing is changed")
        await self._confirm(problems, "Change its group?")
        if new.units:
            await joining.join(change, new, leave, self.timeout)
            self.console.print(
                f"{change.group} runs with {', '.join(u.title for u, _ in new.units)}"
            )
        if leave:
            await addition.leave(change, found, leave)
        if plan.used:
            await addition.move(change, found, plan, self.timeout, self.max_downtime)
            kept = printable(_name_originals(list(plan.used)))
            self.console.print(f"it runs with that on the volume; this node keeps {kept}")
        await further_checks.identify(change, [unit for unit, _ in new.units])

    async def _confirm(self, problems: list[str], question: str = "Protect it?") -> None:
        await confirm(question, yes=self.yes, dry_run=self.dry_run, refused=bool(problems))

    def takeover(self, draft: Draft, base: bytes) -> Takeover:
        """Return the steps that give the cluster file `base` this group."""
        return Takeover(
            self.bus,
            self.where,
            self.console,
            draft=draft,
            base=base,
            now=self.now,
            reason=self.reason,
            details=self.details,
        )


def _name_originals(paths: Sequence[str]) -> str:
    """Return where the originals are now. A block device keeps its name."""
    return ", ".join(
        path if path.startswith("/dev/") else aside.find(path, aside.KEPT) or f"a copy of {path}"
        for path in paths
    )
