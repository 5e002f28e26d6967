"""Tries the file systems below a failed resource, before that resource is restarted.

A service often fails before the monitor has looked at its file system. A restart on a dead mount
would only use up its attempts.
"""

import asyncio
import logging
from collections.abc import Callable, Iterable, Sequence

from holdfast import clock, ids
from holdfast.events import Draft, Health, Layer
from holdfast.events.fields import resource_entity
from holdfast.events.health import HealthSignal
from holdfast.kinds.filesystem import watch
from holdfast.kinds.filesystem.disk import Disk
from holdfast.kinds.filesystem.section import FilesystemResource
from holdfast.kinds.filesystem.task import Problem
from holdfast.local import mounts
from holdfast.probes import ProbeName
from holdfast.recovery.core.plan import GroupPlan
from holdfast.recovery.core.state import GroupState
from holdfast.structs import replace
from holdfast.wire import SignalSummary

ANSWERS_WITHIN = 3.0
"""Seconds. A file system that is slower is left to the monitor, and the restart goes ahead."""
DISCONNECTED_WITHIN = 30.0
"""The same if its device seems disconnected: a starved host is slow to start the look at all."""
_log = logging.getLogger("holdfast.recovery")


class StorageBelow:
    """The file systems of one group."""

    def __init__(self, plan: GroupPlan, emit: Callable[[Draft], object]) -> None:
        self._plan, self._emit = plan, emit
        self._emitted: dict[str, SignalSummary] = {}
        self.asking: set[str] = set()
        """The resources for which a look is under way."""

    async def failure(
        self,
        resource: str,
        state: GroupState,
        signals: Sequence[SignalSummary],
        incident: str,
        cause: str,
    ) -> tuple[str, SignalSummary] | None:
        """The first file system that `resource` needs and that has failed, with its signal.

        That is the monitor's if `signals` has one; else it is emitted here, after `cause`.
        """
        plan = self._plan
        below = {
            name: config.on_node(plan.node)
            for name, config in plan.resources.items()
            if isinstance(config, FilesystemResource) and state.resource(name).state == "running"
            if name != resource and resource in plan.with_dependents(name)
        }
        instances = {name: state.resource(name).instance for name in below}
        for name, instance in instances.items():
            if signal := self._failed(name, instance, signals):
                return name, signal
        self.asking.add(resource)
        try:
            reasons = await asyncio.gather(*map(_fault, below.values()))
        finally:
            self.asking.discard(resource)
        for name, reason in zip(below, reasons, strict=True):
            if reason:
                signal = self._failed(name, instances[name], self._emitted.values())
                return name, signal or self._report(name, instances[name], reason, incident, cause)
        return None

    def _failed(
        self, name: str, instance: str, signals: Iterable[SignalSummary]
    ) -> SignalSummary | None:
        wanted = resource_entity(self._plan.group, name), ProbeName.FILESYSTEM, instance
        for signal in signals:
            same = (signal.entity, signal.probe, signal.instance) == wanted
            if same and signal.state is Health.FAILED:
                return signal
        return None

    def _report(
        self, name: str, instance: str, reason: str, incident: str, cause: str
    ) -> SignalSummary:
        node = self._plan.node
        signal = self._emitted[name] = SignalSummary(
            entity=resource_entity(self._plan.group, name),
            node=node,
            layer=Layer.APPLICATION,
            probe=ProbeName.FILESYSTEM,
            state=Health.FAILED,
            reason=reason[:900],
            event=ids.uuid7(),
            incident=incident,
            since=clock.monotonic(),
            instance=instance,
        )
        data = HealthSignal(
            layer=signal.layer,
            node=node,
            observer=node,
            probe=signal.probe,
            state=signal.state,
            previous=Health.OK,
            reason=signal.reason,
            instance=instance,
        )
        self._emit(
            Draft(id=signal.event, data=data, entity=signal.entity, incident=incident, cause=cause)
        )
        return signal


async def _fault(config: FilesystemResource) -> str:
    """Why the file system has failed; "" if it works, or if the look cannot tell."""
    try:
        within = DISCONNECTED_WITHIN if await _seems_disconnected(config) else ANSWERS_WITHIN
        health, reason = watch.judge(await watch.look(config, within), silent=0.0)
    except Exception:  # a look must not end the service that holds the lease
        _log.exception("the look at %s", config.mountpoint)
        return ""
    return reason if health is Health.FAILED else ""


async def _seems_disconnected(config: FilesystemResource) -> bool:
    try:
        async with asyncio.timeout(ANSWERS_WITHIN):
            return bool(config.volume and await asyncio.to_thread(_disconnected, config))
    except OSError, Problem:  # also the time-out
        return False


def _disconnected(config: FilesystemResource) -> str:
    return Disk(replace(config.task(), mountpoint=mounts.resolve(config.mountpoint))).disconnected()
