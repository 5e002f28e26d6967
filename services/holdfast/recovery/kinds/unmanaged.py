"""A resource with `managed = false`: its group may start, fail and stop, and it is not touched.

Its stop proves nothing, which is why the cluster file allows such a group only one node.
"""

from holdfast.kinds.adoptable import Adoptable
from holdfast.kinds.base import ResourceState, RunAction, Running, Stopped, Unable, epoch_instance
from holdfast.workloads.deadman import DeadMan


class UnmanagedKind:
    """`name` is what the dead man's switch knows it by while it is managed."""

    def __init__(self, kind: Adoptable, dead_man: DeadMan, name: str) -> None:
        self._kind, self._dead_man, self._name = kind, dead_man, name

    async def start(self, action: RunAction) -> Running:
        """Succeeds if it runs already. The instance tells the monitor how many parts to expect."""
        parts = await self._kind.running()
        if not parts:
            raise Unable("it does not run, and has `managed = false`: start it, or remove that key")
        return Running(f"{epoch_instance(action)}/{len(parts)}")

    async def stop(self, action: RunAction) -> Stopped:
        """Leave it as it is."""
        return Stopped(found=False)

    def alive(self, known: ResourceState) -> bool:
        """As its kind sees it."""
        return self._kind.alive(known)

    def hold(self, known: ResourceState) -> None:
        """Let go of it, in case it was managed until now."""
        self._dead_man.let_go(self._name)
        self._kind.release()
