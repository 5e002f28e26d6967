"""One rehearsal on this node, from its views to its result, and the removal of what it has made."""

import asyncio
import contextlib
import os
import shutil
from collections.abc import Awaitable, Callable, Iterable, Sequence
from pathlib import Path

import msgspec

from holdfast import clock
from holdfast.config.model import ClusterFile
from holdfast.kinds import rehearsing
from holdfast.kinds.base import ActionFailed
from holdfast.local import programs
from holdfast.local.environment import clean_environment
from holdfast.local.files import sync_folder
from holdfast.recovery.rehearsal import planning
from holdfast.recovery.rehearsal.plan import Plan
from holdfast.recovery.rehearsal.sandbox import PROGRAM, Sandbox
from holdfast.recovery.rehearsal.slice import Slice
from holdfast.recovery.rehearsal.steps import Steps
from holdfast.wire.behaviour import Behaviour
from holdfast.wire.rehearsals import Result
from holdfast.wire.surveys import Endpoint
from holdfast.wire.views import View

END_WITHIN, REMOVE_WITHIN = 10.0, 60.0


class Run:
    """`state` is recovery's folder. All but `perform` also work in a later run of recovery."""

    def __init__(self, id: str, state: Path) -> None:
        self._id, self._notes = id, state / "rehearsal" / id
        self._slice, self._sandbox = Slice(id), Sandbox()
        self._outside: dict[str, rehearsing.Outside] = {}
        """By kind, the modules that have started something."""

    async def perform(
        self,
        cluster: ClusterFile,
        group: str,
        node: str,
        *,
        views: Iterable[View],
        command: str,
        identify: Sequence[Endpoint] = (),
        hidden: Iterable[Path],
        progress: Callable[[str], None],
        look: Callable[[], Awaitable[list[View]]],
        production: Callable[[], Awaitable[dict[str, Behaviour]]],
    ) -> Result:
        """Start and check the group, and kill it. `look` asks for the views' present state."""
        state = self._notes.parents[2]
        plan = planning.plan(self._id, cluster, group, node, views, hidden, state)
        steps = Steps(
            plan,
            cluster,
            group,
            node,
            state=state,
            groups=self._slice,
            sandbox=self._sandbox,
            progress=progress,
            look=look,
            enlist=self._enlist,
        )
        try:
            if identify:
                return await steps.identify(identify)
            return await steps.take(command, production)
        finally:
            self.kill()

    def kill(self) -> None:
        """Through the kernel. Never waits or raises."""
        self._sandbox.kill()
        self._slice.kill()
        for kind, module in self._outside.items():
            module.kill(self._id, self._notes / kind)

    async def ended(self, timeout: float) -> bool:
        """Whether the group's processes are gone in that time."""
        deadline = clock.monotonic() + timeout
        gone = await self._slice.emptied(timeout)
        return await self._sandbox.ended(max(0.0, deadline - clock.monotonic())) and gone

    async def remove(self) -> None:
        """Leave nothing of the run. Raises ActionFailed, and may then be repeated."""
        try:
            self._outside |= await asyncio.to_thread(self._enlisted)
            self.kill()
            await self.ended(END_WITHIN)
            try:
                for kind, module in self._outside.items():
                    await module.remove(self._id, self._notes / kind)
                problem = await self._unmount()
            finally:  # also fails the requests that a hung view has kept waiting
                self._slice.kill(devices=True)
            if not await self._slice.emptied(END_WITHIN, devices=True):
                raise ActionFailed(f"processes in {self._slice.whole.path} hang in the kernel")
            if problem and (problem := await self._unmount()):
                raise ActionFailed(problem)
            await self._slice.remove()
            with contextlib.suppress(FileNotFoundError):
                await asyncio.to_thread(shutil.rmtree, self._notes)
        except (OSError, ImportError) as error:
            raise ActionFailed(str(error)) from error

    async def _unmount(self) -> str:
        plan = Plan(id=self._id)
        if not plan.folder.exists():
            return ""
        given = msgspec.json.encode(plan)
        ended = await programs.run(
            [*PROGRAM, "remove"], REMOVE_WITHIN, clean_environment(), given=given
        )
        return "" if ended.ok else ended.diagnosis

    async def _enlist(self, kind: str, module: rehearsing.Outside) -> Path:
        """Store that a kind is about to start something; its folder for notes."""
        notes = self._notes / kind

        def make() -> None:
            notes.mkdir(parents=True, exist_ok=True)
            for folder in notes.parents[:3]:
                sync_folder(folder)

        await asyncio.to_thread(make)
        self._outside[kind] = module
        return notes

    def _enlisted(self) -> dict[str, rehearsing.Outside]:
        kinds = os.listdir(self._notes) if self._notes.exists() else []
        return {kind: module for kind in kinds if (module := rehearsing.outside(kind))}
