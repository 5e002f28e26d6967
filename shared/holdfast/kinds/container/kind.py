"""Starting and stopping containers, adopting what runs, and ending what must not."""

import asyncio
import contextlib
import threading

from holdfast.kinds.base import (
    ActionFailed,
    Data,
    Host,
    ResourceState,
    RunAction,
    Running,
    Stopped,
    Unable,
    epoch_instance,
)
from holdfast.kinds.container.connection import NoEngine, Refused, Unsure
from holdfast.kinds.container.data import mounts_of, written
from holdfast.kinds.container.engine import Engine, find
from holdfast.kinds.container.footprint import of_containers
from holdfast.kinds.container.guard import Guard, calm, fixed_policy
from holdfast.kinds.container.members import Members, explain_start_failure, layers
from holdfast.kinds.container.models import KILLED
from holdfast.kinds.container.options import mount
from holdfast.kinds.container.readiness import bring_up, ended
from holdfast.kinds.container.section import ContainerResource
from holdfast.local import action_time
from holdfast.local.program_logs import ProgramLog
from holdfast.workloads.footprint import Footprint

KILL_GRACE = 4.0
"""Seconds for what SIGKILL ends to be gone, and for the engine to say so."""
POLL_AGAIN = 0.2
REPORT_WITHIN = 3.0
"""Seconds before a start's time is over in which a service that fails is reported with its log."""


def make(config: ContainerResource, host: Host) -> ContainerKind:
    """For recovery."""
    return ContainerKind(config, host.node)


async def missing(config: ContainerResource) -> str:
    """Why this node could not run it."""
    try:
        return await Members(config).lacking(find(config.engine))
    except (Unable, NoEngine) as error:
        return str(error)
    except ActionFailed:
        return ""  # the engine cannot be asked now


async def stray(config: ContainerResource) -> list[str]:
    """The command that stops those of its containers that run."""
    engine = find(config.engine)
    names = [container.called for container in await Members(config).find(engine) if container.up]
    client, option = ("podman", "--url") if "podman" in engine.socket else ("docker", "--host")
    where = [f"{option}=unix://{config.engine}"] if config.engine else []
    return [client, *where, "stop", *names] if names else []


async def data(config: ContainerResource) -> list[Data]:
    """What its containers write on this node."""
    engine = find(config.engine)
    if config.image:
        mounts = [mount(one) for one in config.volumes]
    else:
        mounts = mounts_of(await Members(config).services(engine))
    return await written(engine, mounts, podman="podman" in engine.socket)


class ContainerKind:
    """The engine's word says that something has stopped; once it has ended, the kernel's."""

    def __init__(self, config: ContainerResource, node: str) -> None:
        self._config, self._node = config, node
        self._members = Members(config)
        self._guard = Guard(self._members, config.engine, config.stop_timeout)
        self._killer: threading.Thread | None = None

    async def start(self, action: RunAction) -> Running:
        """Start it, or adopt what runs; up is what its health check says."""
        limit, log = action.timeout + action.patience, ProgramLog(action.group, action.resource)
        retry_until = action_time.now() + max(0.8 * limit, limit - REPORT_WITHIN)
        try:
            engine = await self._answering(0.8 * action.timeout)
            await self._guard.allow()
            containers = await self._members.make(engine, self._node)
        except (Unable, Refused) as error:
            # Nothing has begun, and nobody will stop it.
            self._guard.stand()
            raise explain_start_failure(error, self._config.image, log) from error
        try:
            await calm(engine, containers)
            project, retry_for = bool(self._config.compose), retry_until - action_time.now()
            found = await bring_up(
                engine, containers, project=project, retry_for=retry_for, log=log
            )
        except Refused as error:
            raise await self._refused(engine, error, log) from error
        running = [one for one in found if one.up]
        if not running and len(found) == 1:  # it was up for a moment
            raise await ended(engine, found[0], log)
        if not running:
            raise ActionFailed(f"nothing of {self._members.key} runs after its start")
        self._guard.hold(running)
        return Running(f"{epoch_instance(action)}/{len(running)}", lives=self._lives)

    async def stop(self, action: RunAction) -> Stopped:
        """Stop it; kill what is left when its time is over."""
        known, deadline = action.known, action_time.now() + action.timeout
        try:
            async with self._guard.stopping():
                grace = 0.8 * action.timeout if known.may_run else 0.0
                engine = await self._answering(grace, stopping=True)
                return await self._end(engine, deadline)
        except (Unable, NoEngine) as error:
            # Without an engine nothing is started. What it had started may run on.
            if self._guard.over:
                return Stopped(found=True)
            if known.may_run:
                raise ActionFailed(f"{error}. Its containers may still be running") from error
        except Unsure:
            if known.state != "stopped":
                raise
        return Stopped(found=False)

    async def footprint(self, known: ResourceState) -> Footprint:
        """Of all its containers that have a process, whatever the engine calls their state."""
        found = await self._members.find(find(self._config.engine))
        return self._guard.footprint | of_containers(found)

    def alive(self, known: ResourceState) -> bool:
        """The engine knows, and the monitor hears it."""
        return bool(known.instance)

    def hold(self, known: ResourceState) -> None:
        """What runs may run on. Of what is not known to be stopped recovery finds out."""
        if known.state == "stopped":
            self._guard.stand()
        else:
            self._guard.trust()

    def sever(self) -> None:
        """By the engine, in a thread of its own: the kernel may not show its footprint here."""
        self._guard.forbid()
        if self._killer is None or not self._killer.is_alive():
            self._killer = threading.Thread(target=self._kill, name="kill containers", daemon=True)
            self._killer.start()

    async def running(self) -> list[str]:
        """One id for each of its containers that is up."""
        found = await self._members.services(find(self._config.engine))
        return [one.run for one in found if one.up]

    async def unguardable(self) -> str:
        """That the engine would start it after a boot, and cannot be told not to."""
        engine = find(self._config.engine)
        for one in await self._members.find(engine):
            restarts = one.host_config.restart_policy.name not in ("", "no")
            if restarts and not await engine.changes_policies():
                return fixed_policy(one)
        return ""

    def release(self) -> None:
        """It may be started and stopped by hand again."""
        self._guard.dismiss()

    def _kill(self) -> None:
        with contextlib.suppress(ActionFailed):
            asyncio.run(self._kill_by_engine())

    async def _kill_by_engine(self) -> None:
        engine = find(self._config.engine)
        for one in await self._members.find(engine):
            if one.up:
                await engine.kill(one.id)

    async def _end(self, engine: Engine, deadline: float) -> Stopped:
        found = await self._members.find(engine)
        with contextlib.suppress(ActionFailed):  # whoever can be stopped is not restarted
            await calm(engine, found)
        running = [one for one in found if one.up]
        for layer in reversed(layers(running)):
            seconds = max(0.0, deadline - action_time.now())
            stops = [engine.stop(one.id, seconds) for one in layer]
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(seconds + KILL_GRACE / 2):
                    await asyncio.gather(*stops, return_exceptions=True)
        while left := [one for one in await self._members.find(engine) if one.up]:
            if action_time.now() > deadline + KILL_GRACE:
                raise ActionFailed(f"{left[0].called} is {left[0].describe()} after SIGKILL")
            for one in left:
                await engine.kill(one.id)
            await asyncio.sleep(POLL_AGAIN)
        ended, ran = await self._members.find(engine), {one.id for one in running}
        killed = any(one.id in ran and one.state.exit_code == KILLED for one in ended)
        return Stopped(found=bool(running), killed=killed)

    async def _refused(self, engine: Engine, error: Refused, log: ProgramLog) -> ActionFailed:
        """Docker looks for some of what a container needs only when it starts it."""
        reason = explain_start_failure(error, self._config.image, log)
        if isinstance(reason, Unable) and any(one.up for one in await self._members.find(engine)):
            return ActionFailed(str(reason))
        if isinstance(reason, Unable):
            self._guard.stand()
        return reason

    async def _lives(self) -> bool:
        try:
            return bool(await self.running())
        except ActionFailed:
            return True  # nobody can tell now

    async def _answering(self, within: float, *, stopping: bool = False) -> Engine:
        """The engine, once it answers: one that is restarted is back within seconds."""
        deadline = action_time.now() + within
        engine = find(self._config.engine)
        while True:
            try:
                await engine.ping()
            except NoEngine:
                if action_time.now() >= deadline or (stopping and self._guard.over):
                    raise
                await asyncio.sleep(POLL_AGAIN)
            else:
                return engine
