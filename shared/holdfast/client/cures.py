"""What to do about a problem of `holdfast status`, as data. Pure.

A cure follows from the codes of a finding, such as its probe, and never from its words.
"""

from collections.abc import Iterable

import msgspec

from holdfast.errors import Repair
from holdfast.events.fields import Layer
from holdfast.probes import ProbeName


class Cure(msgspec.Struct, frozen=True, kw_only=True):
    """The repairs that may be due on `place`, and the command to type if the problem remains."""

    place: str = ""
    repairs: tuple[Repair, ...] = ()
    command: str = ""


_RENEWED: dict[str, tuple[Repair, ...]] = {
    ProbeName.BUS_STORE: (Repair.SERVICE, Repair.DISK),
    ProbeName.COPY: (Repair.DISK,),
    ProbeName.FILES: (Repair.DISK,),
    ProbeName.SERVICE: (Repair.SERVICE, Repair.DISK),
}
"""The probes of what `holdfast replace` renews on a machine that is alive."""
_BY_PROBE: dict[str, tuple[Repair, ...]] = {
    ProbeName.DISK: (Repair.DISK,),
    ProbeName.FENCE: (Repair.NETWORK, Repair.SOFTWARE),
    ProbeName.FENCE_AGENTS: (Repair.SOFTWARE,),
    ProbeName.FILESYSTEM: (Repair.DISK,),
    ProbeName.WATCHDOG: (Repair.SOFTWARE,),
}
_BY_LAYER: dict[str, tuple[Repair, ...]] = {
    Layer.HARDWARE: (Repair.MACHINE,),
    Layer.NETWORK: (Repair.NETWORK,),
    Layer.STORAGE: (Repair.DISK,),
}


def of_silence(place: str) -> Cure:
    """The cure for a place that is not heard, or of which only some services are."""
    return _renewal(place, (Repair.MACHINE, Repair.NETWORK, Repair.SERVICE, Repair.DISK))


def of_copy(place: str) -> Cure:
    """The cure for a copy of a volume that is unusable or behind."""
    return _renewal(place, (Repair.SERVICE, Repair.DISK, Repair.NETWORK))


def of_standby(place: str) -> Cure:
    """The cure for a standby that could not run a group."""
    return Cure(place=place, repairs=(Repair.SOFTWARE, Repair.DISK, Repair.SERVICE))


def of_probe(place: str, probe: str, layer: str) -> Cure:
    """The cure for a signal about a place."""
    if probe in _RENEWED:
        return _renewal(place, _RENEWED[probe])
    if probe == ProbeName.OPERATORS:
        return Cure(place=place, command="holdfast deploy")
    repairs = _BY_PROBE.get(probe) or _BY_LAYER.get(layer, (Repair.SERVICE,))
    return Cure(place=place, repairs=repairs)


def of_notice(place: str, probes: Iterable[str]) -> tuple[Cure, ...]:
    """The cures for what a voter has found about its own place."""
    known = (probe for probe in ProbeName if probe in probes)
    return tuple(of_probe(place, probe, probe.layers[0]) for probe in known)


def _renewal(place: str, repairs: tuple[Repair, ...]) -> Cure:
    return Cure(place=place, repairs=repairs, command=f"holdfast replace {place}")
