"""Notices that a lost place is back: its side of the network may not know where addresses are."""

from collections.abc import Callable

from holdfast.wire import MonitorPulse


class Returns:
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
