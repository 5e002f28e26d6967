"""Ends the strays of a node around each start that brings data (I17).

The stop is the resource's usual one, so this works for every kind. `core/strays.py` chooses what is
stopped.
"""

import asyncio
from collections.abc import Callable, Sequence

from holdfast import clock
from holdfast.recovery.core import strays
from holdfast.recovery.core.messages import ActionDone, RunAction, StrayStopped
from holdfast.recovery.core.plan import GroupPlan
from holdfast.recovery.core.state import GroupState
from holdfast.recovery.shell.groups.executor import Executor
from holdfast.recovery.shell.readiness.strays import running, unclaimed
from holdfast.structs import replace

MOST_MOUNTS = 3
"""How often one start mounts, if a new stray appears each time."""


class NotEnded(Exception):
    """A stray could not be stopped. The text is the reason for the failed start."""


class Sweeper:
    """Runs the actions of one group, and stops its strays for its own mounts and for others'.

    `users` returns the sweepers of the groups that may use this group's data.
    """

    def __init__(
        self,
        plan: GroupPlan,
        state: Callable[[], GroupState],
        executor: Executor,
        tell: Callable[[StrayStopped], None],
        users: Callable[[], Sequence[Sweeper]],
    ) -> None:
        self._plan, self._state, self._executor = plan, state, executor
        self._tell, self._users = tell, users
        self._lent = asyncio.Lock()
        """Held while another group stops this one's strays, so that it stops nothing else."""

    async def run(self, action: RunAction) -> ActionDone:
        """Run the action. A start that finds a stray which it cannot end mounts nothing."""
        async with self._lent:
            pass
        began = clock.monotonic()
        own = strays.suspects(self._plan, self._state(), action)
        mounts = action.verb == "start" and strays.mounts(self._plan, action.resource)
        try:
            if mounts and not action.move:
                return await self._mount(action, own)
            await self._stop(own, action)
        except NotEnded as error:
            took, reason = clock.monotonic() - began, str(error)[:900]
            unbegun = action.resource not in own
            return ActionDone(action.number, ok=False, took=took, reason=reason, unbegun=unbegun)
        return await self._executor.run(action)

    async def _mount(self, action: RunAction, own: tuple[str, ...]) -> ActionDone:
        """A stray that appears during the mount is stopped only after an unmount."""
        await self._sweep(own, action)
        for _ in range(MOST_MOUNTS):
            done = await self._executor.run(action)
            if not done.ok or not (found := await self._appeared(own, action)):
                return done
            undone = await self._unmount(action, done.instance)
            if not undone.ok:
                return replace(undone, runs_on=False, reason=f"{found}; {undone.reason}"[:900])
            if not await self._sweep(own, action):
                # It may be a probe that says "running" because of a file in the data.
                return await self._executor.run(action)
        raise NotEnded(f"nothing is mounted, since a stray returns after each stop: {found}")

    async def _unmount(self, start: RunAction, instance: str) -> ActionDone:
        known = replace(start.known, state="running", instance=instance)
        timeout = self._plan.resources[start.resource].stop_timeout
        return await self._executor.run(replace(start, verb="stop", known=known, timeout=timeout))

    async def _sweep(self, own: tuple[str, ...], start: RunAction) -> bool:
        """Stop the strays of this group and of its users; whether any ran. Raises NotEnded."""
        folders = strays.mount_points(self._plan, start.resource)
        found = await self._stop(own, start)
        left = await unclaimed(self._plan, own, folders)
        for user in self._users():
            async with user._lent:
                found |= await user._stop(user._idle(), start)
            left = left or await user._left(folders)
        if left:
            raise NotEnded(f"nothing is mounted, since {left}")
        return found

    async def _left(self, folders: list[str]) -> str:
        """What another group's sweep leaves of this one, in words; "" if nothing is seen."""
        plan, state = self._plan, self._state()
        if state.phase == "unknown" and plan.sees_only_its_own:  # its own job tries to stop it
            return await running(plan, strays.can_stray(plan), state.epoch, folders)
        return await unclaimed(plan, self._idle(), folders)

    async def _appeared(self, own: tuple[str, ...], start: RunAction) -> str:
        """A stray of this group or of its users, in words; "" if none is seen."""
        folders = strays.mount_points(self._plan, start.resource)
        asked = [(self, own), *((user, user._idle()) for user in self._users())]
        found = await asyncio.gather(
            *(running(group._plan, names, group._state().epoch, folders) for group, names in asked)
        )
        return next(filter(None, found), "")

    def _idle(self) -> tuple[str, ...]:
        """The resources that may have strays, while the group neither runs here nor has a job."""
        state = self._state()
        idle = state.phase == "stopped" and state.work is None and state.all_stopped()
        return strays.can_stray(self._plan) if idle and self._plan.sees_only_its_own else ()

    async def _stop(self, names: tuple[str, ...], start: RunAction) -> bool:
        """Stop these resources; whether any ran. Raises NotEnded."""
        plan, found = self._plan, False
        for name in reversed(names):
            stop = strays.stop_action(plan, name, self._state().epoch, start)
            done = await self._executor.run(stop)
            if done.found or not done.ok:
                self._tell(StrayStopped(stop, done))
            if not done.ok:
                raise NotEnded(
                    f"{name} of group {plan.group} may run on {plan.node} without its data, and "
                    f"could not be stopped. End it there by hand, then run `holdfast start "
                    f"{start.group}`. Its stop said: {done.reason}"
                )
            found |= done.found
        return found
