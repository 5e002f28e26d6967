"""The checks that compare places with each other: ports, packet sizes, clocks, versions. Pure."""

from collections.abc import Iterator

from holdfast.client.trials import differing
from holdfast.console.doctor.evidence import Evidence, Examined, Verdict
from holdfast.keys.clocks import CURE, HARM, OWN, TOO_FAR, Clock, usual
from holdfast.local.facts import Endpoint

SKEW = 1.0
"""Seconds from which the record's times mislead about the order of events."""
_ALONE = Verdict("skip", "no other place was there to try", "name several with --host")
_NOT_HELD = {
    "EADDRINUSE": ("{at} is taken by another program", "stop it, or choose another port"),
    "EADDRNOTAVAIL": ("{address} is no address of this machine", "correct the address"),
    "name": ("the name {address} is not known there", "use the machine's IP address"),
    "loopback": (
        "{address} is 127.0.1.1 there, where no other place would reach it",
        "use the machine's IP address, or write that beside its name in /etc/hosts",
    ),
}
_OPEN = "open that TCP port in the firewall of {place}, and in those between"
_NOT_REACHED = {
    "ETIMEDOUT": ("no answer", f"if {{place}} is on, {_OPEN}"),
    "ECONNREFUSED": ("refused", f"if the services of {{place}} run, {_OPEN}"),
    "name": ("the name is not known", "add it to DNS or /etc/hosts, or use the IP address"),
}
_NO_ROUTE = ("unreachable or rejected", f"check routes and cables, and {_OPEN}")


def ports(evidence: Evidence, place: str, found: Examined) -> Iterator[Verdict]:
    """Whether the place can have its own ports, and whether a firewall closes any."""
    problems = []
    for one in found.held:
        if one.outcome != "open":
            unknown = ("{at} cannot be opened: " + one.outcome, "correct the address or the port")
            text, cure = _NOT_HELD.get(one.outcome, unknown)
            problems.append(Verdict("fail", text.format(at=_at(one), address=one.address), cure))
    problems += [
        Verdict("fail" if closed.certain else "warn", closed.problem, closed.cure())
        for closed in evidence.closed
        if closed.place == place
    ]
    # Without the bus, only its ports are tried, by plain connections.
    told = {(need.source, need.place, need.port) for each in evidence.closed for need in each.needs}
    for one in found.facts.reached:
        of_bus = one.purpose in ("clients", "routes")
        if of_bus and one.outcome != "open" and (place, one.place, one.port) not in told:
            why, cure = _NOT_REACHED.get(one.outcome, _NO_ROUTE)
            text = f"does not reach {one.place} at {_at(one)}: {why}"
            problems.append(Verdict("fail", text, cure.format(place=one.place)))
    well = Verdict("pass", "no port is seen to be closed")
    yield from problems or [well if found.facts.reached else _ALONE]


def _at(port: Endpoint) -> str:
    return f"[{port.address}]:{port.port}" if ":" in port.address else f"{port.address}:{port.port}"


def mtu(evidence: Evidence, place: str, found: Examined) -> Iterator[Verdict]:
    """Small packets, such as heartbeats, pass where a resync or a status would hang."""
    problems, measured = [], [one for one in found.facts.reached if one.mtu]
    for one in measured:
        other = evidence.examined.get(one.place)
        back = {r.mtu for r in other.facts.reached if r.mtu and r.place == place} if other else ()
        if not one.carries:
            text = f"packets of {one.mtu} bytes do not reach {one.place} at {one.address}"
            cure = "lower the MTU of both ends to that of the switches and tunnels between them"
            problems.append(Verdict("fail", text, cure))
        elif back and one.mtu > max(back):
            text = f"its MTU to {one.place} is {one.mtu}, and {max(back)} on the way back"
            problems.append(Verdict("warn", text, "set one MTU on all places of a network"))
    unmeasured = Verdict("skip", "no other place was reached")
    yield from problems or [Verdict("pass", "full-size packets arrive") if measured else unmeasured]


def clocks(evidence: Evidence) -> Iterator[Verdict]:
    """Leases do not use wall clocks, but signatures, certificates and the record do."""
    found = {name: one.clock for name, one in evidence.examined.items()}
    if not found:
        yield Verdict("skip", "no place was examined")
        return
    middle = usual(found.values())
    problems = [
        _skew(off, "its clock", "the other places", name)
        for name, clock in found.items()
        if (off := clock.against(middle)).beyond(SKEW)
    ]
    if (own := OWN.against(middle)).beyond(SKEW):
        problems.append(_skew(own, "the clock of this machine", "the places", ""))
    yield from problems or [Verdict("pass", f"no clock is seen to be more than {SKEW:.0f} s off")]


def _skew(clock: Clock, whose: str, others: str, place: str) -> Verdict:
    if clock.beyond(TOO_FAR):
        return Verdict("fail", f"{whose} is {clock} {others}, so {HARM}", CURE, place)
    text = f"{whose} is {clock} {others}, so times in the record mislead"
    return Verdict("warn", text, CURE, place)


def versions(evidence: Evidence) -> Iterator[Verdict]:
    """Holdfast on all places; the system and the protected programs on the hosts."""
    systems = {name: one.facts.system for name, one in evidence.examined.items()}
    known = {name: one for name, one in systems.items() if one is not None}
    cluster = evidence.cluster
    hosts = {name: one for name, one in known.items() if cluster is None or name in cluster.nodes}
    own = {name: one.holdfast for name, one in known.items() if one.holdfast}
    alike = "update the hosts alike, so that a group finds the same on each"
    problems = [
        *_differs("Holdfast", own, "finish the upgrade: `holdfast upgrade`"),
        *_differs("the system", {name: one.release for name, one in hosts.items()}, alike),
        *_differs("the kernel", {name: one.kernel for name, one in hosts.items()}, alike),
    ]
    for group, tried in evidence.running.tried.items() if evidence.running else ():
        problems += [Verdict("warn", f"in {group}, {text}", alike) for text in differing(tried)]
    few = Verdict("skip", "fewer than two places were examined")
    yield from problems or [Verdict("pass", "no difference is seen") if len(known) > 1 else few]


def _differs(what: str, found: dict[str, str], cure: str) -> Iterator[Verdict]:
    if len(kinds := dict.fromkeys(found.values())) > 1:
        where = [f"{one} on {', '.join(n for n in found if found[n] == one)}" for one in kinds]
        yield Verdict("warn", f"{what} differs: {'; '.join(where)}", cure)
