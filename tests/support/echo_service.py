"""A service for tests: it listens to pulses, and a pulse with `now` 666 makes it fail."""

from holdfast import service, wire
from holdfast.service import Runtime, run

PATIENCE = 60.0
"""Seconds for what it sends last: tests look for that, however slow disk and collector are."""


async def main(rt: Runtime) -> None:
    """Listen until asked to stop."""
    service.FLUSH_DEADLINE = PATIENCE
    if rt.telemetry:
        from holdfast.telemetry import otlp  # slow to load

        otlp.SHUTDOWN_WITHIN = PATIENCE

    def hear(pulse: wire.MonitorPulse) -> None:
        if pulse.now == 666:
            raise KeyError("a defect")

    await rt.bus.subscribe("ha.pulse.*", wire.MonitorPulse, hear)
    await rt.stopping.wait()


if __name__ == "__main__":
    run("echo", main)
