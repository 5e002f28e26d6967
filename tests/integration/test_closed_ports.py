"""The search for closed ports, against real firewalls in network namespaces of their own."""

import asyncio
import contextlib
import os
import re
import select
import shutil
import socket
import subprocess
import sys
from dataclasses import dataclass

import pytest

from holdfast.checks import ports as search
from holdfast.config import ports
from holdfast.config.load import understood
from holdfast.console.deploy.ports import OverSsh
from holdfast.console.deploy.remote import Remote
from tests.support import lab
from tests.support.waiting import wait_for

pytestmark = pytest.mark.slow

PLACES = ("alpha", "beta", "witness")
CLUSTER = """
[cluster]
name = "shop"
voters = ["alpha", "beta", "witness"]
fencing = "lease-only"
[nodes.alpha]
address = "10.77.0.1"
[nodes.beta]
address = "10.77.0.2"
[witnesses.witness]
address = "10.77.0.3"
[volumes.data]
driver = "replicated"
size = "64MiB"
members.alpha = { path = "/srv/data", port = 7801 }
members.beta = { path = "/srv/data", port = 7801 }
[groups.db]
nodes = ["alpha", "beta"]
resources.address = { kind = "address", address = "10.77.0.10/24" }
resources.disk = { kind = "volume", volume = "data" }
[groups.db.resources.db]
kind = "process"
command = ["db"]
checks = [{ kind = "tcp", host = "10.77.0.10", port = 5432 }]
"""
LOOPBACK_CHECK = CLUSTER.replace('host = "10.77.0.10"', 'host = "127.0.0.1"')
ALL_PORTS = {4222, 6222, 8476, 7801, 5432}
PRIVATE_FILES = """set -e; mount -t tmpfs run /run
for folder in /etc/ufw /etc/firewalld; do
    [ -d $folder ] || continue
    copy=$(mktemp -d -p /run); cp -a $folder/. $copy; mount --bind $copy $folder
done
echo ready; exec cat"""


@dataclass
class Entered(Remote):
    """Runs in the machine's namespaces what ssh would run on the machine."""

    prefix: tuple[str, ...] = ()

    async def python(self):
        return sys.executable

    def _command(self, *words):
        return (*self.prefix, *words)


class Machines:
    def __init__(self, net, stack):
        self.net, self.stack, self.enter = net, stack, {}
        for place in PLACES:
            with lab.inside(net.namespace(place)):
                holder = self.start("unshare", "--mount", "sh", "-c", PRIVATE_FILES)
            assert holder.stdout.readline() == b"ready\n"
            self.enter[place] = ("nsenter", f"--target={holder.pid}", "--net", "--mount")

    def start(self, *argv):
        process = subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        self.stack.enter_context(process)
        self.stack.callback(process.terminate)
        return process

    def run(self, place, script, check=True):
        done = subprocess.run(
            [*self.enter[place], "sh", "-ec", script], capture_output=True, text=True, timeout=120
        )
        assert not (check and done.returncode), done.stdout + done.stderr
        return done.returncode == 0

    def filter(self, place, rules, policy="accept"):
        chain = f"type filter hook input priority 0; policy {policy}; ct state established,related"
        self.run(place, f"nft 'table inet own {{ chain way_in {{ {chain} accept; {rules}; }}; }}'")

    def listen(self, place, port, host="0.0.0.0"):
        with lab.inside(self.net.namespace(place)):
            return self.stack.enter_context(socket.create_server((host, port)))

    def search(self, text=CLUSTER, at=PLACES, before=()):
        remotes = {
            place: Entered(place, "", "root", (*prefix, *before))
            for place, prefix in self.enter.items()
        }
        needs = ports.needs(understood(text.encode(), "cluster.toml").cluster)
        return asyncio.run(search.find(OverSsh(remotes), needs, at))


@pytest.fixture
def machines():
    if reason := lab.unusable():
        pytest.skip(reason)
    with lab.Lab.make(PLACES, (lab.LAN, lab.SAN)) as net, contextlib.ExitStack() as stack:
        yield Machines(net, stack)


def require(program, package):
    if not shutil.which(program, path=f"{os.environ['PATH']}:/usr/sbin"):
        pytest.skip(f"there is no {program} (Debian: {package})")


def summary(found):
    return {(each.place, each.certain): {need.port for need in each.needs} for each in found}


def type_the_cure(machines, program, text=CLUSTER):
    (closed,) = machines.search(text)
    assert summary([closed]) == {("beta", True): ALL_PORTS}
    (command,) = re.findall(r"run `([^`]+)`", str(closed))
    assert command.startswith(f"{program} "), command
    machines.run("beta", command)
    assert machines.search(text) == []


def test_without_a_firewall_nothing_is_closed_and_no_server_sees_a_client(machines):
    servers = [machines.listen("alpha", 5432), machines.listen("beta", 7801)]
    assert machines.search() == []
    assert select.select(servers, [], [], 0)[0] == []


@pytest.mark.parametrize(
    "verdict", ["reject", "drop", "reject with tcp reset", "reject with icmpx admin-prohibited"]
)
def test_each_verdict_of_nftables_is_found_and_cured(machines, verdict):
    machines.run(
        "beta",
        "nft 'table inet bans { chain c { type filter hook input priority -1; "
        "ip saddr 192.0.2.1 reject; }; }'",
    )
    machines.filter("beta", f"meta l4proto icmp accept; {verdict}")
    type_the_cure(machines, "nft")


def test_the_message_names_who_what_and_the_chain(machines):
    machines.filter("beta", "ip saddr 10.77.0.3 tcp dport 8476 reject with tcp reset")
    assert list(map(str, machines.search())) == [
        "witness cannot reach beta at TCP port 8476 (for the notice of a rescue): on beta, run "
        "`nft 'insert rule inet own way_in tcp dport 8476 accept'`, and put that rule first in the "
        "chain in /etc/nftables.conf"
    ]


def test_a_port_of_drbd_is_needed_too():
    text = CLUSTER.replace('"replicated"\nsize = "64MiB"', '"drbd"\ndevice = "/dev/drbd0"')
    text = text.replace("/srv/data", "/dev/data")
    needs = ports.needs(understood(text.encode(), "cluster.toml").cluster)
    assert {(need.source, need.place, need.port) for need in needs if need.volume} == {
        ("alpha", "beta", 7801),
        ("beta", "alpha", 7801),
    }


def test_ipv6(machines):
    for number, place in enumerate(PLACES, start=1):
        machines.run(place, f"ip address add fd77::{number}/64 dev lan nodad")
    machines.filter("beta", "meta l4proto tcp reject with tcp reset")
    type_the_cure(machines, "nft", CLUSTER.replace("10.77.0.", "fd77::").replace("/24", "/64"))


@pytest.mark.parametrize("rule", ["-P INPUT DROP", "-A INPUT -j REJECT"])
def test_iptables(machines, rule):
    require("iptables", "iptables")
    machines.run("beta", "iptables -A INPUT -m conntrack --ctstate ESTABLISHED,RELATED -j ACCEPT")
    machines.run("beta", f"iptables {rule}")
    type_the_cure(machines, "iptables")


def test_ufw_also_with_a_rule_that_denies_one_of_the_ports(machines):
    require("ufw", "ufw")
    machines.run("beta", "ufw deny 8476/tcp; ufw --force enable")
    type_the_cure(machines, "ufw")
    machines.run("beta", "ufw reload; ufw prepend reject 7801/tcp")
    (closed,) = machines.search()
    assert summary([closed]) == {("beta", True): {7801}}
    machines.run("beta", re.search(r"run `([^`]+)`", str(closed))[1])
    assert machines.search() == []


def test_firewalld_in_the_zone_of_the_interface_and_for_good(machines):
    require("firewalld", "firewalld")
    machines.run("beta", "mkdir /run/dbus")
    bus = machines.start(
        *machines.enter["beta"], "dbus-daemon", "--system", "--nofork", "--print-address"
    )
    assert bus.stdout.readline()
    machines.start(*machines.enter["beta"], "firewalld", "--nofork", "--log-file=/run/log")
    wait_for(lambda: machines.run("beta", "firewall-cmd --state", check=False), "firewalld", 60)
    machines.run(
        "beta", "firewall-cmd --permanent --zone=work --add-interface=lan; firewall-cmd --reload"
    )
    type_the_cure(machines, "firewall-cmd")
    machines.run("beta", "firewall-cmd --reload")
    assert machines.search() == []


def test_a_firewall_between_the_machines(machines):
    machines.net.block(7801)
    found = machines.search()
    assert summary(found) == {("alpha", True): {7801}, ("beta", True): {7801}}
    assert found[0].cure() == "check the firewall of alpha, and those between the machines"


def test_a_machine_that_is_down_has_no_closed_port_and_finds_none(machines):
    machines.net.unplug("beta")
    machines.enter["beta"] = ("false",)
    assert machines.search() == []


def test_a_network_that_is_down_is_no_closed_port(machines):
    text = re.sub(r'address = "10.77.0.(\d)"', r'\g<0>\naddresses.san = "10.79.0.\1"', CLUSTER)
    text += "[networks.san]\n"
    machines.net.cut(lab.SAN)
    assert machines.search(text) == []
    machines.net.heal()
    machines.run("beta", "ip neighbour flush all")
    machines.filter("beta", "iifname san tcp dport 6222 drop")
    assert summary(machines.search(text)) == {("beta", True): {6222}}


@pytest.mark.parametrize("only", ["ip daddr 10.77.0.10", "ip saddr 192.0.2.0/24"])
def test_a_service_that_every_host_opens_only_to_its_clients_is_just_doubtful(machines, only):
    machines.listen("alpha", 5432)
    for host in ("alpha", "beta"):
        machines.filter(host, f"{only} tcp dport 5432 accept; tcp dport 5432 reject")
    assert summary(machines.search()) == {("alpha", False): {5432}, ("beta", False): {5432}}


def test_a_service_that_one_host_rejects_is_found_on_standby_and_owner_or_accepted(machines):
    machines.filter("beta", "tcp dport 5432 reject")
    assert summary(machines.search(at=["beta"])) == {("beta", True): {5432}}
    machines.listen("beta", 5432)
    (closed,) = machines.search(at=["beta"])
    key = re.search(r"set `([^`]+)` in \[groups.db\]", str(closed))[1]
    assert machines.search(CLUSTER.replace("[groups.db]", f"[groups.db]\n{key}")) == []


def test_a_port_that_is_checked_on_loopback_counts_only_if_the_owner_serves_others(machines):
    machines.filter("beta", "tcp dport 5432 reject")
    with machines.listen("alpha", 5432, "127.0.0.1"):
        assert machines.search(LOOPBACK_CHECK) == []
    machines.listen("alpha", 5432)
    assert summary(machines.search(LOOPBACK_CHECK)) == {("beta", True): {5432}}


def test_a_port_that_the_owner_forwards_to_a_container_is_not_closed(machines):
    machines.listen("alpha", 15432)
    machines.run(
        "alpha",
        "nft 'table ip engine { chain c { type nat hook prerouting priority -100; "
        "tcp dport 5432 redirect to 15432; }; }'",
    )
    machines.filter("beta", "tcp dport 5432 reject")
    assert machines.search() == []


def test_without_the_right_to_watch_as_in_compose_only_a_reset_goes_unnoticed(machines):
    powerless = ("setpriv", "--bounding-set=-all")
    assert machines.search(before=powerless) == []
    machines.filter(
        "beta", "tcp dport 8476 reject; tcp dport 7801 drop; tcp dport 6222 reject with tcp reset"
    )
    assert summary(machines.search(before=powerless)) == {("beta", True): {8476, 7801}}
