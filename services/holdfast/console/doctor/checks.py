"""The table of the doctor's checks, and the lines that they yield. Pure."""

import textwrap
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import get_args

import msgspec

from holdfast.console.doctor import cluster_checks, machine_checks, network_checks
from holdfast.console.doctor.evidence import Evidence, Examined, Result, Verdict
from holdfast.probes import ProbeName
from holdfast.structs import replace

Judge = Callable[[Evidence], Iterable[Verdict]]


@dataclass(frozen=True)
class Check:
    """A row of the table in docs/doctor.md, which is generated from these.

    Whatever would defeat a failover or an emergency command must be told without the doctor.
    """

    judge: Judge
    finds: str
    told_by: tuple[ProbeName, ...]
    """The probes that tell its findings unasked, in `status` and by a notification."""
    otherwise: str
    """How the remaining findings are told, or why they need not be. Empty if none remain."""


def _each(check: Callable[[Evidence, str, Examined], Iterable[Verdict]]) -> Judge:
    def on_all(evidence: Evidence) -> Iterator[Verdict]:
        for place, found in evidence.examined.items():
            yield from (replace(one, place=place) for one in check(evidence, place, found))

    return on_all


# The names are values of `--json`, and so are public.
# fmt: off
CHECKS: dict[str, Check] = {
    "places": Check(cluster_checks.places, "Machines that do not answer",
        (ProbeName.PULSE, ProbeName.VOTE), ""),
    "config": Check(cluster_checks.configuration, "Mistakes in the cluster file",
        (ProbeName.REDUNDANCY, ProbeName.CLUSTER_FILE),
        "The other weaknesses are risks that you have configured."),
    "install": Check(_each(machine_checks.install), "Missing prerequisites on a new machine",
        (), "No cluster runs there yet."),
    "versions": Check(network_checks.versions, "Machines with different or outdated software",
        (ProbeName.SETUP, ProbeName.FILES),
        "Groups also move between versions of Holdfast and of the kernel."),
    "keys": Check(cluster_checks.keys, "An outdated list of keys",
        (ProbeName.OPERATORS,),
        "The command that changes other keys fails if it misses a place."),
    "backup": Check(cluster_checks.backup, "Keys that exist only once",
        (), "It is a note of `status`, since only your key folder shows it."),
    "clocks": Check(network_checks.clocks, "Clocks that are more than a second off",
        (ProbeName.CLOCK,),
        "Your own clock is a note of `status`. Less than five minutes defeats nothing."),
    "ports": Check(_each(network_checks.ports), "[Closed ports](firewall.md), and unknown names",
        (ProbeName.PORTS,), "A port that the clients may well reach is only a doubt."),
    "mtu": Check(_each(network_checks.mtu), "Large packets that do not arrive",
        (ProbeName.ROUTES,), "Between copies, a volume then reports the copy as lost."),
    "fsync": Check(_each(machine_checks.fsync),
        "A state folder that is full, slow, in memory or on a file server",
        (ProbeName.FILES, ProbeName.SYNC, ProbeName.REBOOT),
        "A sync of less than a second only delays a failover."),
    "boot": Check(_each(machine_checks.boot), "Units that are not enabled",
        (ProbeName.REBOOT,), "A container cannot see the unit of its engine."),
    "security": Check(_each(machine_checks.security),
        "SELinux or AppArmor rules that may block Holdfast",
        (), "These are suspicions. A rule that a guest lacks belongs to `try`."),
    "lvm": Check(_each(machine_checks.lvm), "A host's LVM that could activate a guest's volumes",
        (), "That can only happen while the copy is closed, and `status` then names the copy."),
    "watchdog": Check(_each(machine_checks.watchdog), "A watchdog that is missing, taken or weak",
        (ProbeName.WATCHDOG,), "softdog is a risk that you have chosen."),
    "agents": Check(_each(machine_checks.fence_agents), "Missing fence agents, and wrong options",
        (ProbeName.FENCE_AGENTS, ProbeName.FENCE), ""),
    "power": Check(cluster_checks.fence_power,
        "Fencing that gives no proof, or loses power with its host",
        (ProbeName.REDUNDANCY,),
        "Devices that need their machine are a note of `status`. `lease-only` is your choice."),
    "health": Check(cluster_checks.health, "Whatever `holdfast status` reports",
        (), "It is `status` itself."),
    "try": Check(cluster_checks.groups, "Nodes that could not run or stop a group",
        (ProbeName.READINESS,),
        "An owner that could not stop refuses a switchover at once, and is fenced in a failover."),
    "setup": Check(cluster_checks.setup, "Standbys that differ from the owner",
        (ProbeName.SETUP,), ""),
    "rehearse": Check(cluster_checks.rehearsed, "Rehearsals that have failed or are overdue",
        (ProbeName.REHEARSAL,), ""),
    "moved": Check(cluster_checks.moved, "Groups whose failover has never been tried",
        (), "It is no fault."),
    "attach": Check(cluster_checks.attachments, "The way in which each volume is attached",
        (), "It is no fault."),
    "notify": Check(cluster_checks.notifications, "Missing or failing notification channels",
        (ProbeName.REBOOT,), "`status` names the channels, and a notifier that does not run."),
    "upgrade": Check(cluster_checks.rollout, "Obstacles to `deploy` and `upgrade`",
        (), "`status` names each of them."),
}
# fmt: on
_INDENT = len("pass  ") + max(map(len, CHECKS)) + 2


class Line(msgspec.Struct, frozen=True, kw_only=True):
    """One verdict, with all the places that got it. The fields are keys of `--json`."""

    check: str
    result: Result
    places: list[str]
    text: str
    cure: str


def lines(evidence: Evidence) -> list[Line]:
    """The results of all checks, in the order of the table."""
    found: dict[tuple[str, Verdict], list[str]] = {}
    for name, check in CHECKS.items():
        for verdict in check.judge(evidence):
            found.setdefault((name, replace(verdict, place="")), []).append(verdict.place)
    return [
        Line(
            check=name,
            result=verdict.result,
            places=list(dict.fromkeys(filter(None, places))),
            text=verdict.text,
            cure=verdict.cure,
        )
        for (name, verdict), places in found.items()
    ]


def counts(found: list[Line]) -> dict[str, int]:
    """How many lines have each result."""
    counted = Counter(one.result for one in found)
    return {result: counted[result] for result in get_args(Result)}


def as_text(found: list[Line], width: int) -> str:
    """For people. Control characters, which a remote machine could send, become blanks."""
    rows = []
    for one in found:
        text = f"{', '.join(one.places)}: {one.text}" if one.places else one.text
        rows += _wrapped(f"{one.result}  {one.check}", text, width)
        rows += _wrapped("", f"cure: {one.cure}", width) if one.cure else []
    total = ", ".join(f"{count} {result}" for result, count in counts(found).items())
    return "\n".join([*rows, "", total])


def _wrapped(head: str, text: str, width: int) -> list[str]:
    return textwrap.wrap(
        "".join(letter if letter.isprintable() else " " for letter in text),
        max(width, _INDENT + 20),
        initial_indent=head.ljust(_INDENT),
        subsequent_indent=" " * _INDENT,
        break_on_hyphens=False,
    )
