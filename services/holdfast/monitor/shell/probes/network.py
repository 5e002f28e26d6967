"""The probes `interface` and `gateway`. Both read what the kernel knows, and send nothing."""

import contextlib
import errno
import socket
import sys
from collections import deque
from ipaddress import IPv4Address, IPv6Address
from pathlib import Path

from holdfast.events.fields import Health, Layer
from holdfast.findings.finding import Finding
from holdfast.local import netlink
from holdfast.local.threads import SharedCall
from holdfast.monitor.shell.probes.base import Probe, Threshold, Unsupported, host_subject
from holdfast.monitor.shell.probes.inspecting import InspectingProbe
from holdfast.probes import ProbeName

NET = Path("/proc/thread-self/net")
EVERY = 10
"""Intervals between two inspections."""
DEADLINE = 30.0
ERROR_RATE = Threshold.above(0.1, " %")
MIN_ERRORS, SAMPLES = 10, 3
"""Fewer errors than these in so many inspections are no finding: a link that comes up has some."""
FORGET_AFTER = 150
"""Intervals without a packet for a gateway, after which its silence is no longer known."""
_ROUTE_BYTES = 64 * 1024
"""Of a table of routes: that of a router is too long to be read often."""

Counters = dict[str, tuple[int, int]]
Gateway = tuple[str, IPv4Address | IPv6Address]


def probes(node: str, interval: float) -> list[Probe]:
    """Both probes. Each reads in a thread, because a driver that hangs holds the kernel's locks."""
    errors = SharedCall(InterfaceErrors().inspect)
    gateways = SharedCall(lambda: inspect_gateways(interval))
    return [
        InspectingProbe(
            subject=host_subject(node, ProbeName.INTERFACE, Layer.NETWORK),
            inspect=lambda: errors(DEADLINE),
            interval=EVERY * interval,
            deadline=DEADLINE,
        ),
        InspectingProbe(
            subject=host_subject(node, ProbeName.GATEWAY, Layer.NETWORK),
            inspect=lambda: gateways(DEADLINE),
            interval=EVERY * interval,
            deadline=DEADLINE,
            failures=2,  # every neighbour is unresolved for a moment
        ),
    ]


class InterfaceErrors:
    """Judges the errors of the last inspections. Drops do not count: sound hosts have many."""

    def __init__(self) -> None:
        self._samples: deque[Counters] = deque(maxlen=SAMPLES + 1)
        self._bad: set[str] = set()

    def inspect(self) -> list[Finding]:
        """May block."""
        return self.judge(counters((NET / "dev").read_text(errors="replace")))

    def judge(self, now: Counters) -> list[Finding]:
        """One finding for each interface."""
        self._samples.append(now)
        found = []
        for name, (packets, errors) in now.items():
            before = next(sample[name] for sample in self._samples if name in sample)
            good, bad = max(0, packets - before[0]), max(0, errors - before[1])
            percent = 100 * bad / max(1, good + bad)
            was = name in self._bad
            exceeded = bad >= (1 if was else MIN_ERRORS) and ERROR_RATE.exceeded(percent, was)
            found.append(
                Finding(
                    object=name,
                    state=Health.DEGRADED if exceeded else Health.OK,
                    reason=f"{name}: {bad} errors in its last {good + bad} packets",
                    measurements={"errors": bad, "error_percent": percent},
                )
            )
        self._bad = {one.object for one in found if one.state is Health.DEGRADED}
        return found


def counters(text: str) -> Counters:
    """The packets and the errors of both directions in /proc/net/dev, by interface. Pure."""
    found = {}
    for line in text.split("\n"):
        name, _, rest = line.strip().rpartition(":")
        with contextlib.suppress(ValueError, IndexError):
            fields = rest.split()
            if name not in ("", "lo"):
                found[name] = int(fields[1]) + int(fields[9]), int(fields[2]) + int(fields[10])
    return found


def inspect_gateways(interval: float) -> list[Finding]:
    """One finding for each default gateway that the neighbour table knows. May block."""
    gateways = default_gateways(_routes("route"), _routes("ipv6_route"))
    if not gateways:
        raise Unsupported("no default route leads through a gateway", retry=EVERY * interval)
    forget_after = FORGET_AFTER * interval
    found: dict[str, Finding] = {}
    for interface, address in gateways:
        try:
            entry = netlink.neighbour(socket.if_nametoindex(interface), address)
        except OSError as error:
            if error.errno == errno.EOPNOTSUPP:
                raise Unsupported("this kernel cannot be asked for one neighbour") from error
            continue  # the interface has just gone
        if entry is None or not (entry.resolved or (entry.state and entry.unused < forget_after)):
            continue
        name = f"{address}%{interface}" if address.is_link_local else str(address)
        answers = "answers" if entry.resolved else "does not answer"
        state = Health.OK if entry.resolved else Health.DEGRADED
        if name not in found or not entry.resolved:
            reason = f"the gateway {address} {answers} on {interface}"
            found[name] = Finding(object=name, state=state, reason=reason)
    return list(found.values())


def default_gateways(ipv4: str, ipv6: str) -> list[Gateway]:
    """The gateways of the default routes in /proc/net/route and ipv6_route. Pure."""
    found: list[Gateway] = []
    for fields in map(str.split, ipv4.split("\n")):
        with contextlib.suppress(ValueError, IndexError, OverflowError):
            if fields[1] == fields[7] == "00000000":
                found.append(
                    (fields[0], IPv4Address(int(fields[2], 16).to_bytes(4, sys.byteorder)))
                )
    for fields in map(str.split, ipv6.split("\n")):
        with contextlib.suppress(ValueError, IndexError):
            if fields[1] == "00":
                found.append((fields[9], IPv6Address(bytes.fromhex(fields[4]))))
    return [one for one in found if not one[1].is_unspecified]


def _routes(name: str) -> str:
    try:
        with (NET / name).open(errors="replace") as table:
            return table.read(_ROUTE_BYTES).rpartition("\n")[0]
    except FileNotFoundError:  # a kernel without IPv6
        return ""
