"""The table of causes, and `diagnose`, which names the cause behind a set of signals. Pure.

Recovery asks before it restarts, and the decider before it moves. The first row of `Cause` whose
conditions hold is the cause, so a failing layer stands above the layers that it explains. The names
are published and never change. docs/causes.md is generated from this file.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum
from functools import lru_cache
from typing import Self

from holdfast.events.fields import Health, Layer, node_entity, resource_entity, volume_entity
from holdfast.events.health import CauseDiagnosed
from holdfast.probes import ProbeName, effect_of
from holdfast.wire.pulses import SignalSummary

MAX_EVIDENCE = 8


class Response(StrEnum):
    """What Holdfast does about a cause."""

    FAIL_OVER = "fail_over"
    SWITCH_OVER = "switch_over"
    RESTART = "restart"
    RESET = "reset"
    MOVE_IF_LASTING = "move_if_lasting"
    REPORT = "report"


@dataclass(frozen=True, slots=True)
class Condition:
    """Holds if a signal has one of the states, and one of the probes or else the layer."""

    states: tuple[Health, ...]
    probes: tuple[str, ...] = ()
    layer: Layer | None = None

    def matching(self, signals: Iterable[SignalSummary]) -> list[SignalSummary]:
        """The signals that fulfil the condition."""
        return [one for one in signals if one.state in self.states and self._covers(one)]

    def _covers(self, signal: SignalSummary) -> bool:
        if not self.probes:
            return signal.layer == self.layer
        return signal.probe in self.probes or ProbeName.family_of(signal.probe) in self.probes


def _failed(*probes: str, layer: Layer | None = None) -> Condition:
    return Condition((Health.FAILED,), probes, layer)


def _found(*probes: str, layer: Layer | None = None) -> Condition:
    return Condition((Health.DEGRADED, Health.FAILED), probes, layer)


HARDWARE = (ProbeName.SMART, ProbeName.ECC, ProbeName.RAID, ProbeName.SENSOR, ProbeName.BMC)
_RESOURCE_FAILED = _failed(layer=Layer.APPLICATION)


class Cause(StrEnum):
    """A cause: its name, its sentence, the conditions that must all hold, and the response."""

    sentence: str
    conditions: tuple[Condition, ...]
    response: Response
    slowness_only: bool
    """The cause explains checks that time out, but no resource that has failed outright."""

    def __new__(
        cls,
        name: str,
        sentence: str,
        conditions: Sequence[Condition],
        response: Response,
        slowness_only: bool = False,
    ) -> Self:
        """The signal of the first condition names the object of the diagnosis."""
        member = str.__new__(cls, name)
        member._value_ = name
        member.sentence, member.conditions = sentence, tuple(conditions)
        member.response, member.slowness_only = response, slowness_only
        return member

    # fmt: off
    # The host is gone
    HOST_LOST = ("host_lost", "the host does not answer",
        [_failed(ProbeName.PULSE, ProbeName.HANDS, ProbeName.LEASE)], Response.FAIL_OVER)
    HOST_SHUTDOWN = ("host_shutdown", "the host shuts down",
        [_found(ProbeName.SHUTDOWN)], Response.FAIL_OVER)

    # The host answers, but a layer below the applications is failing
    EVERY_HOST = ("every_host", "every host has the same fault",
        (), Response.REPORT)
    HARDWARE_FAILING = ("hardware_failing", "the hardware is failing",
        [_failed(*HARDWARE)], Response.SWITCH_OVER)
    STORAGE_FAILING = ("storage_failing", "the storage is failing",
        [_failed(ProbeName.VOLUME, ProbeName.HUNG_IO, ProbeName.VM_DISK)], Response.SWITCH_OVER)
    HYPERVISOR_FAILING = ("hypervisor_failing", "the hypervisor is failing",
        [_failed(ProbeName.QEMU)], Response.SWITCH_OVER)

    # A resource has failed because of a layer below it
    FILESYSTEM_FAILED = ("filesystem_failed", "a file system or the storage below it has failed",
        [_failed(ProbeName.FILESYSTEM)], Response.RESTART)
    LINK_DOWN = ("link_down", "a network interface is down",
        [_found(ProbeName.LINK), _failed(ProbeName.ADDRESS)], Response.RESTART)
    HOST_OUT_OF_MEMORY = ("host_out_of_memory", "the host ran out of memory",
        [_found(ProbeName.KILLED_BY_HOST), _RESOURCE_FAILED], Response.RESTART)
    MEMORY_LIMIT = ("memory_limit", "the resource exceeded its own memory limit",
        [_found(ProbeName.KILLED_BY_LIMIT), _RESOURCE_FAILED], Response.RESTART)
    GUEST_CRASHED = ("guest_crashed", "the guest's system has crashed",
        [_failed(ProbeName.GUEST_CRASH)], Response.RESTART)
    GUEST_HUNG = ("guest_hung", "the guest's system hangs",
        [_failed(ProbeName.GUEST_HANG)], Response.RESET)

    # A resource is slow, and a restart is unlikely to cure that. It is the last resort.
    SLOW_STORAGE = ("slow_storage", "the storage is slow",
        [_found(ProbeName.HUNG_IO, ProbeName.SLOW_COPY, ProbeName.SLOW_DISK),
         _found(ProbeName.NEIGHBOUR.of("io"), ProbeName.OWN_LOAD, ProbeName.SLOW_DISK)],
        Response.REPORT, True)
    OWN_LIMIT = ("own_limit", "the resource is held back by its own limit",
        [_found(ProbeName.OWN_LIMIT)], Response.REPORT, True)
    NOISY_NEIGHBOUR = ("noisy_neighbour", "a neighbour starves the resource",
        [_found(ProbeName.NEIGHBOUR)], Response.MOVE_IF_LASTING, True)
    OWN_LOAD = ("own_load", "the resource is slowed by its own load",
        [_found(ProbeName.OWN_LOAD)], Response.REPORT, True)

    # No lower layer explains the failure
    APPLICATION = ("application", "the application has failed",
        [_RESOURCE_FAILED], Response.RESTART)

    # Nothing has failed yet
    HARDWARE_WARNING = ("hardware_warning", "the hardware needs attention",
        [_found(layer=Layer.HARDWARE)], Response.REPORT)
    HYPERVISOR_WARNING = ("hypervisor_warning", "the hypervisor needs attention",
        [_found(ProbeName.LIBVIRT, ProbeName.QEMU, ProbeName.VM_DISK)], Response.REPORT)
    STORAGE_WARNING = ("storage_warning", "the storage needs attention",
        [_found(layer=Layer.STORAGE)], Response.REPORT)
    NETWORK_WARNING = ("network_warning", "the network needs attention",
        [_found(layer=Layer.NETWORK)], Response.REPORT)
    GUEST_WARNING = ("guest_warning", "the guest's system needs attention",
        [_found(layer=Layer.GUEST_OS)], Response.REPORT)
    # Steal can last for good. It explains a host's pressure, and none of the warnings above.
    HYPERVISOR_BUSY = ("hypervisor_busy", "the hypervisor is busy",
        [_found(ProbeName.STEAL)], Response.REPORT)
    HOST_WARNING = ("host_warning", "the host's system needs attention",
        [_found(layer=Layer.HOST_OS)], Response.REPORT)
    # fmt: on

    @property
    def optional(self) -> bool:
        """Whether `report_only` may name the cause. Only maintenance suspends failovers."""
        return self.response is not Response.FAIL_OVER

    def response_under(self, report_only: Collection[str]) -> Response:
        """The cause's response, unless `report_only` names the cause.

        `application` also covers a failed file system, as it did before that had its own name.
        """
        covered = self is Cause.FILESYSTEM_FAILED and Cause.APPLICATION in report_only
        named = covered or self in report_only
        return Response.REPORT if self.optional and named else self.response

    def evidence(self, signals: Sequence[SignalSummary]) -> list[SignalSummary]:
        """The signals that fulfil the conditions; none unless all of them hold."""
        if self.slowness_only and any(not one.slow for one in _RESOURCE_FAILED.matching(signals)):
            return []
        matches = [condition.matching(signals) for condition in self.conditions]
        return [*dict.fromkeys(one for found in matches for one in found)] if all(matches) else []


WITHOUT_ACTION = (Response.REPORT, Response.MOVE_IF_LASTING)
"""The responses after which nothing is restarted or moved for now."""
_MOVES = (Response.SWITCH_OVER, Response.MOVE_IF_LASTING)
_OF_THE_HOST = (Response.FAIL_OVER, Response.SWITCH_OVER)


@dataclass(frozen=True, slots=True)
class Diagnosis:
    """A cause, the signals that show it, and what is to be done."""

    cause: Cause
    evidence: tuple[SignalSummary, ...]
    response: Response
    """That of the cause, unless `report_only` names the cause or a restart is overdue."""
    restart: bool
    """Whether recovery restarts the failed resource. It does not rely on a move that may never
    come: the decider may find no sound host."""

    @property
    def signal(self) -> SignalSummary:
        """The signal that names the object, and from which the diagnosis descends."""
        return self.evidence[0]

    @property
    def layer(self) -> Layer:
        """The layer at fault. A file system is storage, though it is watched as a resource."""
        return Layer.STORAGE if self.cause is Cause.FILESYSTEM_FAILED else self.signal.layer

    @property
    def text(self) -> str:
        """The cause and its finding, in one sentence without a full stop."""
        return f"{self.cause.sentence}: {self.signal.reason}"

    def event(self, node: str, group: str = "", resource: str = "") -> CauseDiagnosed:
        """The diagnosis as the data of an event."""
        return CauseDiagnosed(
            node=node,
            group=group,
            resource=resource,
            cause=self.cause.value,
            layer=self.layer,
            object=self.signal.object or self.signal.entity,
            response=self.response.value,
            reason=self.text,
            signals=[one.event for one in self.evidence],
        )


def concerning(
    signals: Iterable[SignalSummary], node: str, group: str = "", volumes: Iterable[str] = ()
) -> list[SignalSummary]:
    """The signals about one host, and about one group and its volumes on that host."""
    resources, of_volumes = resource_entity(group, ""), set(map(volume_entity, volumes))

    def concerns(one: SignalSummary) -> bool:
        if one.entity == node_entity(node):
            return one.layer != Layer.APPLICATION  # those are about Holdfast's own files
        return one.entity.startswith(resources) or one.entity in of_volumes

    return [one for one in signals if one.node == node and concerns(one)]


def diagnose(
    signals: Iterable[SignalSummary],
    others: Collection[Sequence[SignalSummary]] = (),
    report_only: Collection[str] = (),
    *,
    overdue: bool = False,
) -> Diagnosis | None:
    """The cause behind the signals `concerning` a host and a group on it; None if all is well.

    `others` holds the signals of each other host that the group could move to. `overdue`: the
    checks have failed for so long that only `report_only` still withholds a restart (I13).
    """
    found = _holding(tuple(signals))
    if not found:
        return None

    def response(cause: Cause) -> Response:
        if overdue and cause.slowness_only and cause not in report_only:
            return Cause.APPLICATION.response_under(report_only)
        return cause.response_under(report_only)

    local = next((cause for cause in found if cause.response not in _OF_THE_HOST), None)
    restart = local is not None and response(local) in (Response.RESTART, Response.RESET)
    cause, evidence = next(iter(found.items()))
    if cause.response in _MOVES and others and all(cause in _holding(tuple(one)) for one in others):
        cause = Cause.EVERY_HOST
    return Diagnosis(cause, evidence, response(cause), restart)


@lru_cache(maxsize=1024)
def _holding(signals: tuple[SignalSummary, ...]) -> Mapping[Cause, tuple[SignalSummary, ...]]:
    """The causes whose conditions hold, in the table's order, each with its evidence.

    Cached: while a fault stands, the decider asks for each group in every step.
    """
    ordered = sorted(signals, key=lambda one: (one.slow, one.since, one.event))
    return {one: tuple(found[:MAX_EVIDENCE]) for one in Cause if (found := one.evidence(ordered))}


def advisory(signal: SignalSummary) -> bool:
    """Whether the signal says only that a machine is busy, or is about something that no group
    needs. Such a signal does not make the node a worse choice."""
    return signal.state is not Health.FAILED and effect_of(signal.probe, signal.layer).advisory
