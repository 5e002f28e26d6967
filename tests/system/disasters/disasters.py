"""A site after the four commands of docs/install.md, whose machines can be destroyed."""

import contextlib
import json
import shutil
import sys
import time

import tomlkit

from tests.hosts import power
from tests.hosts.container import DebianContainer
from tests.hosts.network import LAN, OBSERVER
from tests.system.apps import manual
from tests.system.apps.client import Client, lost
from tests.system.apps.heavy_days import LargePostgreSQL
from tests.system.apps.site import OWN_VALUES

GROUP, UNIT = "postgresql-15-main", "postgresql@15-main"
ADDRESS, DISTANT_ADDRESS = f"10.9.{LAN}.10", f"10.9.{LAN}.110"
OLD_CLUSTER_ACTS_WITHIN = 25.0
"""Seconds after their boot in which two old voters would have started the group."""
_VALUES = OWN_VALUES | {
    **manual.WITHOUT_MAIL,
    "fence_ipmilan,ip=10.1.9.4,secret_file=/root/ipmi": f"fence_year,ip={OBSERVER}",
    "10.1.0.": f"10.9.{LAN}.",
    " shop --to": f" {GROUP} --to",
    " shop --on": f" {GROUP} --on",
}


def command(page, start):
    line = manual.command(page, start)
    for example, own in _VALUES.items():
        line = line.replace(example, own)
    return line


class Disasters:
    """gamma stays off until it is added."""

    def __init__(self, site, deb):
        self.site, self.database = site, LargePostgreSQL()
        self.alpha, self.beta, self.witness, self.gamma = site.places
        self.cluster = site.places[:3]
        site.on_each(self._install, site.places)
        self._save(site.places, "blank")
        site.on_each(DebianContainer.boot, self.cluster)
        self.alpha.run(f"systemctl start {UNIT}\n{self.database.populate}")
        shutil.copy(deb, self.alpha.files / "root")
        install = command("install.md", "apt-get install")
        self.alpha.run(
            f"DEBIAN_FRONTEND=noninteractive {install} -y --no-install-recommends", within=900
        )
        self.alpha.run(command("install.md", "holdfast init --name"))
        said = self.alpha.run(command("install.md", "holdfast deploy --state"), within=900)
        assert "/root/shop exist on this machine only" in said
        self.alpha.run(command("install.md", "holdfast protect") + " --size 3GiB --yes", within=900)
        self.alpha.run(f"holdfast backup shop.tar.gz --state /root/shop; holdfast stop {GROUP}")
        shutil.copy(self.alpha.files / "root/shop.tar.gz", site.folder)
        self._save(self.cluster, "saved")

    def _install(self, place):
        """What the manual asks of a machine. Holdfast would add the tools, each time anew."""
        place.install("python3")  # for the test's own programs
        if place is not self.witness:
            tools = manual.packages(manual.command("applications.md", "apt-get install"))
            place.install(*self.database.packages, *tools, "nbd-client")
            place.run(self.database.configure)
            place.run(f"echo manual >/etc/postgresql/15/main/start.conf; {self.database.standby}")
        shutil.copy(power.AGENT, place.files / "usr/sbin")
        shutil.copy(self.site.folder / "ssh/user", place.files / "root/.ssh/id_ed25519")
        shutil.copy(self.site.folder / "ssh/known", place.files / "root/.ssh/known_hosts")

    def _save(self, places, name):
        self.site.on_each(lambda one: one.run("sync -f /"), places)
        self.site.on_each(DebianContainer.cut_power, places)
        self.site.on_each(lambda one: one.save_disk(name), places)

    def boot(self, disk, *places):
        """Machines with these disks take the places' cables."""
        for one in places:
            one.cut_power()
            one.board_works = True
        self.site.on_each(lambda one: one.restore_disk(disk), places)
        self.site.on_each(DebianContainer.boot, places)

    @contextlib.contextmanager
    def in_production(self):
        """From the same disks, with the group on alpha and a client that commits."""
        self.site.on_each(DebianContainer.cut_power, self.site.places)
        self.site.switched_off.clear()
        self.boot("saved", *self.cluster)
        self.healthy(self.alpha)
        self.alpha.run(f"holdfast start {GROUP} --on alpha")
        self.healthy(self.alpha)
        with Client(self.database, ADDRESS).writing() as self.client:
            self.serves()
            yield self
        assert not self.site.switched_off, f"{self.site.switched_off} was fenced"

    def destroy(self, *places):
        """With their fence devices. Their disks are kept as `old`."""
        for one in places:
            one.board_works = False
        self.site.on_each(DebianContainer.cut_power, places)
        self.site.on_each(lambda one: one.save_disk("old"), places)

    def type(self, place, start, more="--yes", page="disaster.md"):
        """What a command of the manual says."""
        line, began = f"{command(page, start)} {more}", time.monotonic()
        said = place.run(line, within=900)
        sys.stdout.write(f"{place.name} # {line}\n{said}({time.monotonic() - began:.0f} s)\n")
        return said

    def fails(self, place, line, code):
        """What a command says that must end with this exit code."""
        ended, said = place.does(line, within=900)
        sys.stdout.write(f"{place.name} # {line}\n{said}[{ended}]\n")
        assert ended == code
        return said

    def add_channel(self, settings):
        channel = f'[notifications.channels.chat]\nkind = "slack"\n{settings}'
        self.alpha.run(
            f"holdfast config show >new.toml; cat >>new.toml <<'END'\n\n{channel}\nEND\n"
            "holdfast config apply new.toml --yes --state /root/shop"
        )

    def status(self, place):
        said = place.does("holdfast status --json")[1]
        return json.loads(said) if said.startswith("{") else {"wrong": [said]}

    def healthy(self, place):
        try:
            self.site.until("healthy", lambda: not self.status(place)["wrong"], within=90)
        except AssertionError as error:
            error.add_note(str(self.status(place)["wrong"]))
            raise

    def serves(self):
        """The client commits, and finds every commit."""
        wanted = self.client.count() + 5
        self.site.until("a commit", lambda: self.client.count() >= wanted, within=60)
        promised = self.client.promised()
        assert not lost(promised, self.database.read(self.client.address, None, promised))

    def starts(self, place):
        """How often the database has started there in this boot."""
        return place.run(f"journalctl -b -u {UNIT}").count(f"Started {UNIT}")

    def redundant(self, owner, standby):
        """The record is sound, and the service survives the loss of its host."""
        self.healthy(standby)
        standby.run("holdfast audit verify")
        owner.cut_power()
        self.serves()

    def old_machines_do_nothing(self, *places):
        self.boot("old", *places)
        time.sleep(OLD_CLUSTER_ACTS_WITHIN)
        assert not any(map(self.starts, places))
        assert not self.site.switched_off

    def add_second_site(self):
        """Of a gamma that runs."""
        self.type(self.alpha, "holdfast node add", "--state /root/shop", "second-site.md")
        file = tomlkit.parse(self.alpha.run("holdfast config show"))
        group, members = file["groups"][GROUP], file["volumes"][GROUP]["members"]
        group["nodes"].append("gamma")
        group["resources"]["address"]["address_on"] = {"gamma": f"{DISTANT_ADDRESS}/24"}
        members["gamma"] = members["beta"].unwrap()
        file["volumes"][GROUP]["distant_lag"] = "15s"
        (self.alpha.files / "root/new.toml").write_text(tomlkit.dumps(file))
        self.alpha.run("holdfast config apply new.toml --yes; holdfast volume status --wait")
        self.healthy(self.alpha)
