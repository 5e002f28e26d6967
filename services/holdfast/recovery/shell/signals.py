"""What recovery does with the signals of this node's monitor and storage service."""

from collections.abc import Callable, Mapping

from holdfast.clock import monotonic
from holdfast.events import Health
from holdfast.recovery.shell.groups.actor import Actor
from holdfast.recovery.shell.lease.holder import LeaseHolder
from holdfast.recovery.shell.lifecycle import Leaving
from holdfast.recovery.shell.maintenance import Maintenance
from holdfast.service import Runtime
from holdfast.wire import MonitorPulse, SignalSummary

PULSE_LASTS = 30.0
"""Seconds for which the signals of a service that has fallen silent still explain a failure."""


class Reconnections:
    """`back` is called for a place that was not heard for `silence` seconds, and is now."""

    def __init__(self, silence: float, back: Callable[[], None]) -> None:
        self._silence, self._back = silence, back
        self._voted: dict[str, float] = {}
        self._missed: set[str] = set()

    def voted(self, voter: str, now: float) -> None:
        """A witness is heard by its votes alone."""
        last, self._voted[voter] = self._voted.get(voter), now
        if last is None or now - last >= self._silence:
            self._back()

    def monitored(self, pulse: MonitorPulse) -> None:
        """This node's monitor names the hosts that it does not hear, voters or not."""
        if pulse.service == "monitor":
            missed = {signal.node for signal in pulse.signals} - {pulse.node}
            if self._missed - missed:
                self._back()
            self._missed = missed


class Failures:
    """Passes failures and repairs to the groups, unless maintenance or a shutdown explains them."""

    def __init__(
        self,
        rt: Runtime,
        actors: Mapping[str, Actor],
        lease: LeaseHolder,
        maintenance: Maintenance,
        leaving: Leaving,
    ) -> None:
        self._rt, self._actors, self._lease = rt, actors, lease
        self._maintenance, self._leaving = maintenance, leaving
        self._pulses: dict[str, MonitorPulse] = {}
        """The last one of each observing service of this node."""

    def heard(self, pulse: MonitorPulse) -> None:
        """Take a pulse of this node's current boot."""
        recent = {n: one for n, one in self._pulses.items() if pulse.now - one.now < PULSE_LASTS}
        self._pulses = recent | {pulse.service: pulse}
        signals = tuple(signal for one in self._pulses.values() for signal in one.signals)
        for each in self._actors.values():
            each.signals = signals
            if each.state.unwell():
                self._rt.spawn(each.notice_repairs(), "notice repairs")
        for signal in pulse.signals:
            kind, _, rest = signal.entity.partition("/")
            actor = self._actors.get(rest.partition("/")[0])
            if actor is None or self._ignored(actor, signal):
                continue
            failed = kind == "resource" and signal.state is Health.FAILED
            # Heeding costs a question to systemd and a pulse, which a starved resource pays for.
            if failed and not actor.is_repetition(signal):
                self._rt.spawn(self._on_failure(actor, signal), "heed a failure")

    async def _on_failure(self, actor: Actor, signal: SignalSummary) -> None:
        received = await actor.confirmed(signal)
        if await self._leaving.explains_a_failure() or received is None:
            return
        if not self._ignored(actor, signal):  # maintenance may have begun during the recheck
            actor.offer(received)

    def _ignored(self, actor: Actor, signal: SignalSummary) -> bool:
        group, lease_until = actor.plan.group, self._lease.valid_until
        return self._maintenance.ignores(group, signal, monotonic(), lease_until)
