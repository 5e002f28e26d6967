"""Two machines on one network, as namespaces: this process is in the one, and asks the other."""

import os
import time
from collections.abc import Iterator
from contextlib import contextmanager
from uuid import uuid4

import pytest
from pyroute2 import IPRoute, netns

from holdfast.kinds.address.network import where
from holdfast.local.netlink import TENTATIVE
from tests.support.waiting import POLL

NO_DAD = 0x02
"""IFA_F_NODAD: an IPv6 address that can be used at once."""


@contextmanager
def neighbours(here: list[str], there: list[str]) -> Iterator[str]:
    """Be `node` with the interface `lan0`; another machine has `there`. Gives its namespace."""
    if os.geteuid() != 0:
        pytest.skip("needs root for a network of its own")
    names = [f"holdfast-{role}-{uuid4().hex[:8]}" for role in ("node", "other")]
    for name in names:
        netns.create(name)
    try:
        netns.pushns(names[0])
        try:
            with IPRoute() as node, IPRoute(netns=names[1]) as other:
                node.link(
                    "add",
                    ifname="lan0",
                    kind="veth",
                    peer={"ifname": "lan0", "net_ns_fd": names[1]},
                )
                for machine, addresses in ((node, here), (other, there)):
                    lo, lan = machine.link_lookup(ifname="lo"), machine.link_lookup(ifname="lan0")
                    machine.link("set", index=lo[0], state="up")
                    machine.link("set", index=lan[0], state="up")
                    for address in addresses:
                        ip, _, length = address.partition("/")
                        machine.addr(
                            "add", index=lan[0], address=ip, prefixlen=int(length), flags=NO_DAD
                        )
                _wait_until_usable(node, here)
                _wait_until_usable(other, there)
            yield names[1]
        finally:
            netns.popns()
    finally:
        for name in names:
            netns.remove(name)


def _wait_until_usable(machine: IPRoute, addresses: list[str]) -> None:
    """The kernel's work queues activate a link, and then its IPv6 addresses."""
    (lan,) = machine.link_lookup(ifname="lan0")
    deadline = time.monotonic() + 60.0
    while machine.get_links(lan)[0].get("operstate") != "UP" or any(
        one["flags"] & TENTATIVE and f"{one.get('address')}/{one['prefixlen']}" in addresses
        for one in machine.get_addr(index=lan)
    ):
        assert time.monotonic() < deadline, "lan0 does not come up"
        time.sleep(POLL)


def present(address):
    """Where this machine has an address as a service address, not as its own."""
    return [one for one in where(address) if one.marked]
