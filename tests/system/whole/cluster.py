"""Three whole machines after the four commands of docs/install.md, with a client that commits."""

import contextlib
import json
import re
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import tomlkit

from tests.hosts import power
from tests.support.debian import POSTGRESQL, adapted
from tests.system.apps import manual
from tests.system.apps.heavy_days import ACTIONS, LargePostgreSQL
from tests.system.apps.results import Result
from tests.system.apps.scenario import Scenario
from tests.system.apps.site import OWN_VALUES, Site

GROUP = f"postgresql-{POSTGRESQL}-main"
HOME = "/root/shop"
LONG = 1800.0
"""Seconds for a command that installs or copies."""


def command(page: str, start: str) -> str:
    """A command of the manual, with this site's addresses, fence device, profile and release."""
    line = adapted(manual.command(page, start))
    for example, own in (OWN_VALUES | manual.WITHOUT_MAIL).items():
        line = line.replace(example, own)
    return line


class Cluster(Scenario):
    """Commands are typed on the hosts. The test's own machine only reads the status and events."""

    def __init__(self, site: Site) -> None:
        super().__init__(site, LargePostgreSQL(), Result())
        self.group = GROUP

    def prepare(self) -> None:
        """Do what the guide asks of the machines."""
        site, database = self.site, self.application
        for place in site.places:
            place.put(power.AGENT, f"/usr/sbin/{power.AGENT.name}")
            place.put(site.folder / "ssh/user", "/root/.ssh/id_ed25519")
            place.put(site.folder / "ssh/known", "/root/.ssh/known_hosts")
        site.witness.run(f"pg_dropcluster --stop {POSTGRESQL} main")
        site.on_each(lambda host: host.run(database.configure), site.hosts)
        site.alpha.run(database.populate)
        site.beta.run(database.standby)

    def install_package(self, deb: Path) -> None:
        alpha = self.site.alpha
        alpha.run("rm -f holdfast_*.deb")
        alpha.put(deb, f"/root/{deb.name}")
        install = command("install.md", "apt-get install")
        alpha.run(f"DEBIAN_FRONTEND=noninteractive {install} -y -q", within=LONG)

    def init(self) -> None:
        self.type(command("install.md", "holdfast init --name"))

    def deploy(self) -> None:
        self.type(command("install.md", "holdfast deploy --state"))
        self.site.alpha.fetch(HOME, self.site.desk.home)

    def protect(self) -> None:
        with self.step("protect"):
            said = self.type(f"{command('install.md', 'holdfast protect')} --yes")
            assert "\npassed: " in said, "the rehearsal of a sound standby has not passed"
            self.client.address = self.address
        self.healthy()

    def type(self, line: str, place=None) -> str:
        """What a command says on `place`, by default on alpha. It must succeed."""
        place, began = place or self.site.alpha, time.monotonic()
        said = place.run(line, within=LONG)
        sys.stdout.write(f"{place.name}# {line}\n{said}({time.monotonic() - began:.0f} s)\n")
        return said

    def open_as_advised(self, place, port: int, said: str) -> None:
        """The output `said` names the closed port, and the command in it is typed."""
        text = " ".join(said.split())
        found = re.search(rf"port {port} .*? on {place.name}, run `([^`]+)`", text)
        assert found, said
        self.type(f"{found[1]}; netfilter-persistent save", place)

    def healthy(self) -> None:
        """Wait until the cluster is healthy, and note where the group runs."""
        (group,) = self.site.desk.status()["groups"]
        self.owner = self.site[group["owner"]]

    def await_takeover(self) -> None:
        """Wait until the group runs on the standby, which is the owner from then on."""
        self._moved()

    def configure(self, change: Callable[[dict], object]) -> None:
        """Apply the configuration in use, after `change` has edited it."""
        self.stage(change)
        self.type(f"HOLDFAST_HOME={HOME} holdfast config apply new.toml --yes --move-if-needed")
        self.healthy()

    def stage(self, change: Callable[[dict], object]) -> None:
        """Write the configuration in use to new.toml on alpha, after `change` has edited it."""
        document = tomlkit.parse(self.site.holdfast("config show")).unwrap()
        change(document)
        (self.site.folder / "new.toml").write_text(tomlkit.dumps(document))
        self.site.alpha.put(self.site.folder / "new.toml", "/root/new.toml")

    @contextlib.contextmanager
    def fenced_by(self, device: dict) -> Iterator[None]:
        """The hosts have this fence device instead of their own."""
        own = {}

        def exchange(file: dict) -> None:
            for name, node in file["nodes"].items():
                own[name], node["fence"] = node["fence"], own.get(name, [device])

        self.configure(exchange)
        yield
        self.configure(exchange)

    def bring_back(self, host) -> None:
        with self.step(f"return of {host.name}"):
            host.boot()
            self.healthy()

    def events(self) -> list[dict]:
        return [
            json.loads(line)
            for line in self.site.holdfast("events --since all --json").splitlines()
        ]

    def since(self, count: int, kind: str) -> list[dict]:
        """The data of the events of one kind that came after the first `count` events."""
        return [event["data"] for event in self.events()[count:] if f".{kind}." in event["type"]]

    def last(self, kind: str) -> dict:
        return self.since(0, kind)[-1]

    def sql(self, statement: str) -> str:
        return self.owner.run(f"cd /; runuser -u postgres -- psql -XAtc '{statement}'").strip()

    def database_log(self) -> str:
        return self.owner.run(f"cat /var/log/postgresql/{GROUP}.log")

    @contextlib.contextmanager
    def undisturbed(self, name: str, *, may_stall: bool = False) -> Iterator[None]:
        """Run a step in which Holdfast restarts, moves, fences and drops nothing.

        With `may_stall`, a fence device may be asked for a host's status, which switches nothing.
        """

        def actions() -> set[str]:
            found = set()
            for event in self.events():
                kind, data = event["type"].split(".")[1], event["data"]
                question = kind.startswith("fence_") and data.get("action") == "status"
                if ACTIONS.search(f" {kind} ") and not (may_stall and question):
                    found.add(f"{event['time']} {kind} {data}")
            return found

        before, started = actions(), self.database_started()
        with self.step(name):
            yield
        assert not actions() - before, sorted(actions() - before)
        assert self.database_started() == started, "the database has restarted"

    def database_started(self) -> str:
        """A text that changes whenever the database starts, or recovers from a crash."""
        return self.owner.run("pgrep -f '^postgres: .*checkpointer'")

    def mount(self) -> tuple[str, str]:
        """The volume's device on the owner, and the folder at which all of it is mounted."""
        device = self.owner.run(f"findmnt -nvo source {self.application.folders[0]}").strip()
        mounts = self.owner.run(f"findmnt -rno fsroot,target --source {device}").splitlines()
        return device, next(line[2:] for line in mounts if line.startswith("/ "))

    def write_under_signals(self) -> None:
        script = Path(__file__).with_name("signalled_writers.py")
        self.owner.put(script, f"/root/{script.name}")
        with self.undisturbed("writers that get signals"):
            self.owner.run(f"python3 {script.name} {self.mount()[1]} 30")
