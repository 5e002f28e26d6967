"""Names the neighbour that uses most of what a resource waits for. Pure."""

import re
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass

from holdfast.local.rehearsing import in_rehearsal
from holdfast.monitor.core.strain import Scarce

MEBIBYTE = 1024 * 1024
NOTABLE: dict[Scarce, float] = {"cpu": 0.05, "memory": 16 * MEBIBYTE, "io": 64 * 1024}
"""Nobody is blamed for less: processors, bytes, bytes per second."""
REHEARSAL = "on this node"
"""The name under which all processes of a rehearsal count."""
_DOMAIN = re.compile(r"machine-qemu-\d+-(.+)\.scope|qemu-\d+-(.+)\.libvirt-qemu")
_UNIT = re.compile(r".+\.(service|scope)")


@dataclass(frozen=True, slots=True)
class Usage:
    """A counter of one process. The kernel adds to it that of each child that ends."""

    program: str
    parent: int
    amount: float


def used_before(before: Mapping[int, Usage], living: Collection[int]) -> dict[int, float]:
    """The part of each living process's counter that was used up to the reading `before`.

    That includes what its descendants, which have ended since, had used by then.
    """
    used = defaultdict[int, float](float)
    for pid, one in before.items():
        heir, passed = pid, set()
        while heir not in living and heir in before and heir not in passed:
            passed.add(heir)
            heir = before[heir].parent
        used[heir] += one.amount
    return dict(used)


@dataclass(frozen=True, slots=True, kw_only=True)
class User:
    """One process, and how much it uses, in the unit of NOTABLE."""

    program: str
    amount: float
    cgroup: str = ""
    """Empty if the control group says nothing about the process, as the root does."""
    resource: str = ""
    """`group/resource`, if Holdfast runs the process."""
    domain: str = ""


@dataclass(frozen=True, slots=True)
class Neighbour:
    """A resource, domain, control group or program, with all its processes."""

    name: str
    amount: float
    text: str


def domain_of(part: str) -> str:
    """The domain for which libvirt gives a control group this name; empty for any other name."""
    found = _DOMAIN.fullmatch(part.replace("\\x2d", "-"))
    return (found[1] or found[2]) if found else ""


def busiest(users: Iterable[User], scarce: Scarce) -> Neighbour | None:
    """The neighbour that uses most; None if nobody uses a notable amount."""
    programs = defaultdict[tuple[str, str], Counter[str]](Counter)
    for user in users:
        programs[_owner(user)][user.program] += round(user.amount * 1000)
    if not programs:
        return None
    (kind, name), used = max(programs.items(), key=lambda item: item[1].total())
    amount = used.total() / 1000
    if amount < NOTABLE[scarce]:
        return None
    mostly = "" if kind == "program" else f" (mostly {used.most_common(1)[0][0]})"
    much = {
        "cpu": f"{amount:.0%} of a processor",
        "memory": f"{amount / MEBIBYTE:.0f} MiB",
        "io": f"{amount / MEBIBYTE:.1f} MiB/s",
    }[scarce]
    return Neighbour(name, amount, f"the {kind} {name}{mostly} uses {much}")


def _owner(user: User) -> tuple[str, str]:
    if in_rehearsal(user.cgroup):
        return "rehearsal", REHEARSAL
    if user.resource:
        return "resource", user.resource
    parts = user.cgroup.strip("/").split("/")
    if domain := user.domain or next(filter(None, map(domain_of, parts)), ""):
        return "domain", domain
    if not parts[0]:
        return "program", user.program
    # The groups below a unit are its own business.
    units = [number for number, part in enumerate(parts, start=1) if _UNIT.fullmatch(part)]
    return "control group", "/".join(parts[: units[-1]] if units else parts)
