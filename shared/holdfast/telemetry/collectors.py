"""Where traces and metrics go: by the cluster file and OpenTelemetry's own variables. Pure.

As its specification has it (protocol/exporter.md), what a variable says of one signal goes before
what is said of all, and is the whole address.
"""

from collections.abc import Mapping

import msgspec

PROTOCOL = "http/protobuf"
EXPORTER = "otlp"
_VARIABLE = "OTEL_EXPORTER_OTLP_"


class Collectors(msgspec.Struct, frozen=True, kw_only=True):
    """An address for each signal; None: it is not sent."""

    traces: str | None = None
    metrics: str | None = None
    refused: tuple[str, ...] = ()
    """Why a signal is not sent although a collector is named, in words."""

    def __bool__(self) -> bool:
        return bool(self.traces or self.metrics)


def collectors(configured: str | None, environment: Mapping[str, str]) -> Collectors:
    """`configured`: the endpoint of `[telemetry]`, which goes before the general variable."""
    found: dict[str, str | None] = {}
    refused = []
    if environment.get("OTEL_SDK_DISABLED", "").strip().lower() == "true":
        return Collectors()
    for signal in ("traces", "metrics"):
        exporters = environment.get(f"OTEL_{signal.upper()}_EXPORTER", "").strip() or EXPORTER
        if exporters == "none":
            continue
        own = environment.get(f"{_VARIABLE}{signal.upper()}_ENDPOINT")
        base = configured or environment.get(f"{_VARIABLE}ENDPOINT")
        address = own or (f"{base.rstrip('/')}/v1/{signal}" if base else None)
        protocol = (
            environment.get(f"{_VARIABLE}{signal.upper()}_PROTOCOL")
            or environment.get(f"{_VARIABLE}PROTOCOL")
            or PROTOCOL
        )
        if address and EXPORTER not in exporters:
            refused.append(
                f"{signal} are not sent: there is no exporter {exporters} here. Cure: set "
                f"OTEL_{signal.upper()}_EXPORTER={EXPORTER}, or none"
            )
            address = None
        if address and protocol != PROTOCOL:
            refused.append(
                f"{signal} are not sent: the protocol {protocol} is not supported. Cure: name the "
                f"collector's address for {PROTOCOL}, most often port 4318, and set "
                f"{_VARIABLE}{signal.upper()}_PROTOCOL={PROTOCOL}"
            )
            address = None
        found[signal] = address
    return Collectors(
        traces=found.get("traces"), metrics=found.get("metrics"), refused=tuple(refused)
    )
