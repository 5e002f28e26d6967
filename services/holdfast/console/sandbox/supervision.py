"""The programs of a place, and when one that ended is restarted. Pure."""

import signal
import sys
from collections.abc import Sequence
from pathlib import Path

import msgspec

from holdfast.config.model import ClusterFile
from holdfast.config.web import serving
from holdfast.timing import backoff

FIRST_DELAY = 0.2
LONGEST_DELAY = 5.0
STEADY_AFTER = 10.0
"""A program that ran this many seconds had started well: its earlier failures are forgotten."""
UNUSABLE_SETUP = 2
"""The exit code of a service that found its configuration or environment unusable."""
BUS = "nats-server"
_NODE = ("monitor", "recovery", "storage_replication", "failover_decider")
_WITNESS = ("failover_decider",)


class Program(msgspec.Struct, frozen=True, kw_only=True):
    """One program to keep running. `is_service`: its exit code 2 means what is said above, and
    it has a heartbeat."""

    name: str
    argv: list[str]
    is_service: bool = True


class Restart(msgspec.Struct, frozen=True, kw_only=True):
    """Start it again `after` so many seconds; `failures` is the count to pass in next time."""

    after: float
    failures: int


class GiveUp(msgspec.Struct, frozen=True, kw_only=True):
    """Do not start it again."""

    reason: str


def after_exit(program: Program, code: int, *, ran: float, failures: int) -> Restart | GiveUp:
    """What to do about an exit nobody asked for; `code` is negative for a signal.

    `ran` in seconds; `failures` counts exits in a row, this one not included.
    """
    if code == UNUSABLE_SETUP and program.is_service:
        return GiveUp(
            reason="it cannot start until its configuration is corrected (exit code 2): see its log"
        )
    if ran >= STEADY_AFTER:
        failures = 0
    delay = backoff(FIRST_DELAY, LONGEST_DELAY, failures)
    return Restart(after=delay, failures=failures + 1)


def describe_exit(code: int) -> str:
    """An exit in words."""
    if code >= 0:
        return f"ended with exit code {code}"
    try:
        return f"was ended by {signal.Signals(-code).name}"
    except ValueError:
        return f"was ended by signal {-code}"


def programs(
    cluster: ClusterFile,
    place: str,
    *,
    nats_server: Path,
    bus_config: Path,
    web: bool = False,
    only: Sequence[str] = (),
) -> list[Program]:
    """Return every program of a place, in the order in which they start.

    Services find their other settings in their environment.
    `only` names the services, if they are not those of a cluster on one machine.
    """
    services: tuple[str, ...] = _NODE if place in cluster.nodes else _WITNESS
    if place == notifier_place(cluster):
        services = (*services, "notifier")
    if web and place in serving(cluster.web, cluster.full_voters()):
        services = (*services, "web")
    # Exit code 2 of a Go program is a panic, which a restart may well cure.
    bus = Program(name=BUS, argv=[str(nats_server), "-c", str(bus_config)], is_service=False)
    return [
        bus,
        *(
            Program(name=name, argv=[sys.executable, "-m", f"holdfast.{name}"])
            for name in only or services
        ),
    ]


def notifier_place(cluster: ClusterFile) -> str:
    """One place runs the notifier: a witness, which no workload can starve, else the first node."""
    return next(iter(cluster.witnesses), next(iter(cluster.nodes)))
