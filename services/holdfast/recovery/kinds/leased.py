"""A resource that is no process of ours: with the lease it is cut off, in its own kind's way."""

from holdfast import clock
from holdfast.kinds.base import (
    ActionFailed,
    ResourceState,
    RunAction,
    Running,
    Severable,
    Stopped,
)
from holdfast.workloads.deadman import DeadMan
from holdfast.workloads.launcher import LATE


class LeasedKind:
    """Under the dead man's switch from before its start until it was seen to be stopped."""

    def __init__(self, kind: Severable, dead_man: DeadMan, name: str) -> None:
        self._kind, self._dead_man, self._name = kind, dead_man, name

    async def start(self, action: RunAction) -> Running:
        """Unless the lease is about to end."""
        if clock.monotonic() >= self._dead_man.due_at():
            raise ActionFailed(LATE)
        self._dead_man.cut_off(self._name, self._kind.sever)
        return await self._kind.start(action)

    async def stop(self, action: RunAction) -> Stopped:
        """And let go of it."""
        stopped = await self._kind.stop(action)
        self._dead_man.let_go(self._name)
        return stopped

    def alive(self, known: ResourceState) -> bool:
        """As its kind sees it."""
        return self._kind.alive(known)

    def hold(self, known: ResourceState) -> None:
        """What may run is under the switch again."""
        if known.state != "stopped" and known.instance:
            self._dead_man.cut_off(self._name, self._kind.sever)
        self._kind.hold(known)
