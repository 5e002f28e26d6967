"""docs/examples/vm.toml on two hosts with libvirt."""

import contextlib
import re
import socket
from concurrent.futures import ThreadPoolExecutor

from tests.hosts.host import machines, need
from tests.hosts.machine import WholeMachine
from tests.hosts.network import HERE_OCTET, LAN, OBSERVER, OUT
from tests.support.lab import inside
from tests.system.guests import guest
from tests.system.storage.cluster import KEPT, Cluster
from tests.system.storage.ear import PORT

WITHIN = 180.0


def example():
    """With the lab's addresses and disks. It has no fence devices, and few processors."""
    text = (guest.EXAMPLES / "vm.toml").read_text()
    text = re.sub(r"\[\[nodes\.\w+\.fence]]\n.*\n.*\n", "", text)
    for old, new in {
        '"required"': '"lease-only"\nprofile = "tolerant"',
        "10.0.0.3": f"10.9.{LAN}.{HERE_OCTET}",
        "10.0.0.": f"10.9.{LAN}.",
        "/var/lib/holdfast-volumes": KEPT,
        "64GiB": "16MiB",
    }.items():
        assert old in text
        text = text.replace(old, new)
    return text


def all_well(status):
    copies = [one.heard and one.pulse.standing == "in_sync" for one in status.volumes]
    return len(copies) >= 2 and all(copies) and status.groups[0].reported == "active"


class Office:
    def __init__(self, hosts, cluster, console):
        self.hosts, self.cluster, self.console = hosts, cluster, console
        self.mark = 0

    def settled(self):
        """The owner and the other host. From now on, `says` counts."""
        name = self.cluster.until(all_well, "well on both hosts").groups[0].owner
        owner, other = sorted(self.hosts, key=lambda one: one.name != name)
        self.mark = len(self.console.told)
        self.says(owner, "wrote")
        self.mark = len(self.console.told)
        return owner, other

    def says(self, host, what):
        try:
            return self.console.first(host.address(OUT), what, after=self.mark, within=WITHIN)
        except AssertionError as error:
            error.add_note(self.cluster.holdfast("events --since all")[1][-6000:])
            error.add_note(self.cluster.logs())
            raise

    def boots_with_every_write(self, host):
        began = self.says(host, "began")
        before = [one.number for one in self.console.told if one.at < began.at]
        assert began.number >= max(before) > 0, "an acknowledged write is lost"

    def outage(self, old, new):
        """Seconds between the last write there and the first one here."""
        first = self.says(new, "wrote")
        told = [one for one in self.console.told if one.host == old.address(OUT)]
        assert first.at > told[-1].at, "it ran twice"
        return round(first.at - told[-1].at, 1)

    def holdfast(self, arguments):
        code, said = self.cluster.holdfast(arguments, within=2 * WITHIN)
        assert code == 0, said + self.cluster.holdfast("status")[1]


@contextlib.contextmanager
def opened(folder, text):
    need(*guest.TOOLS)
    guest.make_disk(folder / "erp.raw")
    (folder / "vm.xml").write_text(guest.domain(OBSERVER))
    with machines(folder, "alpha", "beta", kind=WholeMachine) as hosts:
        for one in hosts:
            one.memory = 1536 << 20
            one.boot()
        define = f"{guest.LIBVIRTD} && virsh capabilities && virsh define {folder}/vm.xml"
        with ThreadPoolExecutor() as pool:
            list(pool.map(lambda one: one.run(define, within=WITHIN), hosts))
        hosts[0].run(f"cp {folder}/erp.raw {KEPT}")
        with inside(hosts[0].namespace):
            console = guest.Console(socket.create_server((OBSERVER, PORT)))
        with contextlib.closing(console), Cluster.running(folder, text, hosts) as cluster:
            office = Office(hosts, cluster, console)
            cluster.until(
                lambda status: sum(one.heard for one in status.volumes) == text.count("port = 78"),
                "heard of every copy",
            )
            office.holdfast("volume create erp --content-of alpha --timeout 2m")
            yield office
