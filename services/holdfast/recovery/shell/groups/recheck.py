"""Runs a failed check once more, just before the restart that its signal would cause.

A signal may be seconds old, and a service that works again is best left alone. The core receives a
signal only after the recheck, so a recheck changes no state and uses up no attempt. The monitor
repeats its signal with every pulse, so a failure that lasts is rechecked.
"""

import dataclasses
import logging
from collections.abc import Awaitable, Callable
from dataclasses import dataclass

from holdfast import checks, clock, ids
from holdfast.checks import CheckResult, probe
from holdfast.events import Draft, Health
from holdfast.events.health import HealthSignal
from holdfast.probes import ProbeName
from holdfast.recovery.core.plan import GroupPlan
from holdfast.structs import replace
from holdfast.wire import SignalSummary

RUN_EVERY = 2.0
"""Seconds between two runs of the checks of a resource that counts as failed."""
_log = logging.getLogger("holdfast.recovery")


@dataclass(slots=True)
class _Rechecks:
    """The rechecks of one signal. No other begins before `not_before`, in monotonic seconds."""

    event: str
    not_before: float = 0.0
    last: CheckResult | None = None


class Recheck:
    """For the resources of one group."""

    def __init__(self, plan: GroupPlan, emit: Callable[[Draft], object]) -> None:
        self._plan, self._emit = plan, emit
        self._rechecks: dict[tuple[str, str], _Rechecks] = {}
        self._next_run: dict[str, float] = {}

    async def confirms(self, resource: str, epoch: int, signal: SignalSummary) -> bool:
        """Whether to act on a failed signal now. What is no check, as an exit, counts at once."""
        if (found := self._check(resource, epoch, signal.probe)) is None:
            return True
        check, run = found
        rechecks = self._rechecks.get((resource, signal.probe))
        if rechecks is None or rechecks.event != signal.event:
            rechecks = self._rechecks[resource, signal.probe] = _Rechecks(signal.event)
        if clock.monotonic() < rechecks.not_before:
            return False
        rechecks.not_before = float("inf")
        try:
            result = await run()
        except Exception:  # a recheck must not end the service that holds the lease
            _log.exception("group %s: second look at %s", self._plan.group, resource)
            return True
        finally:
            rechecks.not_before = 0.0
        before, rechecks.last = rechecks.last, result
        if result.busy and not (before and before.busy):
            # The monitor may have seen only time-outs so far. Its next check names their cause.
            rechecks.not_before = clock.monotonic() + check.interval + check.deadline
            return False
        # An inconclusive recheck delays the restart until the monitor has probed again.
        if not result.alive and (not result.unknown or (before is not None and not before.alive)):
            return True
        rounds = 1 if result.alive else check.failures
        rechecks.not_before = clock.monotonic() + rounds * (check.interval + check.deadline)
        if before is None:
            self._emit(self._not_restarted(signal, result))
        return False

    async def passes(self, resource: str, epoch: int) -> bool:
        """Whether all checks of the resource pass now. False if they have run a moment ago."""
        if clock.monotonic() < self._next_run.get(resource, 0.0):
            return False
        self._next_run[resource] = float("inf")
        plan, config = self._plan, self._plan.resources[resource]
        setting = checks.Setting.of(config, plan.group, resource, epoch, plan.node)
        try:
            if (own := probe.Own.of(config, setting)) is not None:
                return (await own.run()).alive
            for check in checks.active(config).values():
                if not (await checks.run(check, setting)).alive:
                    return False
        except Exception:  # as for a recheck
            _log.exception("group %s: checks of %s", plan.group, resource)
            return False
        finally:
            self._next_run[resource] = clock.monotonic() + RUN_EVERY
        return True

    def updated(self, resource: str, signal: SignalSummary) -> SignalSummary:
        """The confirmed signal, which is `slow` if its recheck exceeded the deadline."""
        rechecks = self._rechecks.get((resource, signal.probe))
        if rechecks is None or rechecks.event != signal.event or rechecks.last is None:
            return signal
        return replace(signal, slow=rechecks.last.slow)

    def _check(
        self, resource: str, epoch: int, name: str
    ) -> tuple[checks.ActiveCheck, Callable[[], Awaitable[CheckResult]]] | None:
        """The check whose signals have this probe name, and how to run it."""
        plan, config = self._plan, self._plan.resources[resource]
        setting = checks.Setting.of(config, plan.group, resource, epoch, plan.node)
        if (check := checks.active(config).get(name)) is not None:
            return check, lambda: checks.run(check, setting)
        if name != ProbeName.PROBE or (own := probe.Own.of(config, setting)) is None:
            return None
        # Twice the time tells a probe that is slow from one that hangs.
        extended = dataclasses.replace(
            own, check=replace(own.check, deadline=2 * own.check.deadline)
        )
        return own.check, extended.run

    def _not_restarted(self, signal: SignalSummary, result: CheckResult) -> Draft:
        data = HealthSignal(
            layer=signal.layer,
            node=signal.node,
            observer=self._plan.node,
            probe=ProbeName.SECOND_LOOK,
            state=result.health,
            previous=Health.FAILED,
            reason=f"not restarted, because {signal.probe} no longer fails: {result.reason}",
            instance=signal.instance,
        )
        return Draft(
            id=ids.uuid7(),
            data=data,
            entity=signal.entity,
            incident=signal.incident,
            cause=signal.event,
        )
