"""Starting and stopping a volume: the real executor and kind of recovery, as part of the hands."""

import asyncio
from typing import TYPE_CHECKING, Any

from holdfast.config.model import VolumeResource
from holdfast.kinds.volume.kind import VolumeKind
from holdfast.recovery.core.messages import ActionDone, RunAction
from holdfast.recovery.shell.groups.executor import Executor
from holdfast.structs import replace
from tests.simulation.simulator.actions import Action
from tests.simulation.simulator.live.actions import GuestAction
from tests.simulation.simulator.people.commands import CommandAction
from tests.simulation.simulator.storage.loop import VirtualLoop
from tests.simulation.simulator.storage.service import LocalBus

if TYPE_CHECKING:
    from tests.simulation.simulator.recovery import Actor, RecoveryService


class VolumeAction:
    """One action in flight. Given up, its answer is nobody's; what it did stays done."""

    def __init__(self, recovery: RecoveryService, actor: Actor, order: RunAction) -> None:
        self._recovery, self._actor, self._order = recovery, actor, order
        self._task: asyncio.Task[Any] | None = None
        self._ended = False

    def begin(self) -> None:
        """Ask the storage service."""
        recovery, order = self._recovery, self._order
        if recovery.volumes is None:
            recovery.volumes = VirtualLoop(recovery, recovery.world.volumes.wires)
        config = self._actor.plan.resources[order.resource]
        assert isinstance(config, VolumeResource)
        bus: Any = LocalBus(recovery, recovery.volumes)
        kind = VolumeKind(config, node=recovery.place.name, boot=recovery.place.boot, bus=bus)
        executor = Executor({order.resource: kind}, {order.resource: config})
        recovery.after(0.0005, recovery.volumes.enter, self._run, executor)

    def _run(self, executor: Executor) -> None:
        assert self._recovery.volumes is not None
        if not self._ended:
            self._task = self._recovery.volumes.work(self._carry_out(executor), self._order.verb)

    async def _carry_out(self, executor: Executor) -> None:
        done = await executor.run(self._order)
        if not self._ended:
            self._recovery.after(0.0, self._tell, replace(done, number=self._order.number))

    def _tell(self, done: ActionDone) -> None:
        if not self._ended:
            self._ended = True
            self._recovery.turn(self._actor, done)

    def give_up(self) -> None:
        """Another action takes its place."""
        self._ended = True
        if self._task is not None:
            self._recovery.after(0.0, self._cancel)

    def _cancel(self) -> None:
        if self._task is not None and self._recovery.volumes is not None:
            self._recovery.volumes.enter(self._task.cancel)


def action(
    recovery: RecoveryService, actor: Actor, order: RunAction
) -> Action | VolumeAction | CommandAction:
    """By the kind of the resource."""
    if isinstance(actor.plan.resources[order.resource], VolumeResource):
        return VolumeAction(recovery, actor, order)
    if actor.plan.resources[order.resource].is_guest:
        return GuestAction(recovery, actor, order)
    if recovery.world.programs is not None:
        return CommandAction(recovery, actor, order)
    return Action(recovery, actor, order)


def is_volume(actor: Actor, resource: str) -> bool:
    """Whether the storage service watches it, not the monitor."""
    return isinstance(actor.plan.resources[resource], VolumeResource)
