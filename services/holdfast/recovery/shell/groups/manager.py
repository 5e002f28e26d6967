"""Keeps one actor for each group of this node, also across changes of the cluster file.

A changed group gets a new actor, which resumes from the journal and adopts what runs. That happens
between two jobs: a busy actor keeps the old configuration until then.

A node, resource or group may be removed from the file while it runs. If recovery forgot it, nothing
would stop it with the lease or report it. So the configuration of what may run is stored beside the
journal, and stays in the plan until each part is seen stopped. A resource that is changed while it
runs is stopped as it was started, because the new commands could miss what the old ones left.
"""

import asyncio
import logging
from collections.abc import Callable
from dataclasses import replace

from holdfast.config.comparison import same
from holdfast.config.model import ClusterFile, Resource
from holdfast.kinds.ocf import times
from holdfast.local.stopping import end
from holdfast.recovery.core.messages import NotWanted
from holdfast.recovery.core.plan import GroupPlan, plans, with_retired
from holdfast.recovery.core.state import GroupState
from holdfast.recovery.shell.groups.actor import Actor
from holdfast.recovery.shell.groups.builder import Builder
from holdfast.recovery.shell.journal import Journal, JournalError
from holdfast.service import Runtime

_log = logging.getLogger("holdfast.recovery")


def all_plans(cluster: ClusterFile, node: str, boot: str, journal: Journal) -> dict[str, GroupPlan]:
    """The plan of every group that may run on `node`, or may be left running there; each is kept.

    Raises JournalError when what is kept cannot be read.
    """
    configured = plans(times.with_times(cluster), node, boot)
    names = dict.fromkeys([*configured, *journal.planned()])
    found = {group: plan_of(group, configured.get(group), node, boot, journal) for group in names}
    made = {group: plan for group, plan in found.items() if plan is not None}
    for plan in made.values():
        store_plan(journal, plan)
    return made


def plan_of(
    group: str, configured: GroupPlan | None, node: str, boot: str, journal: Journal
) -> GroupPlan | None:
    """The plan of one group, of which the file says `configured`. None: nothing of it is here.

    It is to be kept before anything is started by it.

    Raises JournalError when what is kept cannot be read.
    """
    state = journal.load(group)
    left = _left(journal.load_plan(group), state)
    if configured is None and not left:
        journal.forget_plan(group)
        return None
    here = configured or GroupPlan(group=group, node=node, boot=boot, resources={})
    plan = with_retired(here, left)
    if state is not None and state.boot not in ("", boot):
        # What an earlier boot ran is over, and its commands may be gone with it.
        plan = replace(plan, former={})
    if plan.retired:
        names = ", ".join(sorted(plan.retired))
        _log.warning("group %s: not run here by the file, stopped with it: %s", group, names)
    if plan.former:
        names = ", ".join(sorted(plan.former))
        _log.warning("group %s: changed while it runs, stopped as it was: %s", group, names)
    return plan


def _left(kept: dict[str, Resource], state: GroupState | None) -> dict[str, Resource]:
    """What was planned for the group and was not seen to be stopped."""
    return {
        name: config
        for name, config in kept.items()
        if state is None or state.held_arrival() or state.resource(name).state != "stopped"
    }


def store_plan(journal: Journal, plan: GroupPlan) -> None:
    """Remember what may run, for the next start of this service. Waits for the disk."""
    try:
        journal.store_plan(plan.group, {**plan.resources, **plan.former})
    except JournalError as error:
        # Nothing can be started either, for that is stored first; what runs has its old plan.
        _log.critical("group %s: %s", plan.group, error)


class GroupManager:
    """`actors` is one mapping for good, for whoever looks at all of them."""

    def __init__(
        self, rt: Runtime, journal: Journal, builder: Builder, lease_lasts: Callable[[], bool]
    ) -> None:
        """Take up what the journal holds. Raises JournalError."""
        self._rt, self._journal, self._builder = rt, journal, builder
        self._lease_lasts = lease_lasts
        self._configured = plans(times.with_times(rt.cluster), rt.place, rt.boot)
        """What the file says of each group, as its actor was made."""
        self._busy: set[str] = set()
        """Groups whose actor has an older file."""
        self._ended = False
        self._ask_agents = asyncio.Event()
        self._tasks: dict[str, asyncio.Task[None]] = {}
        self.actors: dict[str, Actor] = {
            name: builder.actor(plan, lease_lasts=lease_lasts())
            for name, plan in all_plans(rt.cluster, rt.place, rt.boot, journal).items()
        }

    def run(self) -> None:
        """Let them work."""
        for name, actor in self.actors.items():
            self._tasks[name] = self._rt.spawn(actor.run(), f"group {name}")
        rt = self._rt
        learning = times.keep_learning(lambda: rt.cluster, rt.place, self._ask_agents, self._replan)
        rt.spawn(learning, "times of agents")

    def knows_times(self, name: str) -> bool:
        """Return whether the group's OCF agents were asked how long they need."""
        plan = self._configured.get(name)
        return plan is None or times.asked(plan.resources.values())

    async def end(self) -> None:
        """They work no more; what they started goes on."""
        self._ended = True
        await end(*self._tasks.values())
        written = (actor.readiness.written for actor in self.actors.values())
        await asyncio.gather(*(one.store_unreviewed() for one in written))

    def reconfigured(self) -> None:
        """The cluster file is another one now."""
        self._ask_agents.set()
        self._replan()

    def _replan(self) -> None:
        configured = plans(times.with_times(self._rt.cluster), self._rt.place, self._rt.boot)
        for name in {*configured, *self._configured}:
            if not same(configured.get(name), self._configured.get(name)):
                self._busy.add(name)
                plan, actor = configured.get(name), self.actors.get(name)
                if actor and actor.state.held_arrival() and not (plan and plan.live_guest):
                    actor.send(NotWanted())
        self._configured = configured
        self.renew()

    def renew(self) -> None:
        """Give the new file to groups that were busy, and are no more."""
        for name in sorted(self._busy):
            self.renewed(name)

    def renewed(self, name: str) -> bool:
        """Whether the group's actor has the newest file, now at the latest."""
        if self._ended or name not in self._busy:
            return True
        old = self.actors.get(name)
        if old is not None and not old.rests:
            return False
        configured, place, boot = self._configured.get(name), self._rt.place, self._rt.boot
        try:
            plan = plan_of(name, configured, place, boot, self._journal)
        except JournalError as error:
            _log.critical("group %s keeps the old cluster file: %s", name, error)
            return False
        self._busy.discard(name)
        lasts, known = self._lease_lasts(), old is not None
        # Made before the old one ends: if that fails, the group has its old one still.
        new = self._builder.actor(plan, lease_lasts=lasts, known=known) if plan else None
        if old is not None:
            self._tasks.pop(name).cancel()
        if new is None:
            self.actors.pop(name, None)
        else:
            self.actors[name] = new
            self._tasks[name] = self._rt.spawn(self._begin(new), f"group {name}")
        return True

    def dropped(self, name: str) -> bool:
        """Whether a group that the file lacks has no actor any more: it was seen stopped here."""
        actor = self.actors.get(name)
        if actor is not None and actor.rests and actor.state.all_stopped():
            self._busy.add(name)
            self.renewed(name)
        return name not in self.actors

    async def _begin(self, actor: Actor) -> None:
        """A slow disk keeps this group waiting, and not the lease."""
        await asyncio.to_thread(store_plan, self._journal, actor.plan)
        await actor.run()
