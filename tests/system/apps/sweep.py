"""Plays the rows of silent_faults.toml: a fault is reported, or either host may be lost."""

import contextlib
import json
import re
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import msgspec

from holdfast.notifier.core.noise import RECOVERS_WITHIN
from tests.hosts.container import DebianContainer
from tests.hosts.network import OBSERVER
from tests.support import lab
from tests.system.apps.applications.postgresql import PostgreSQL
from tests.system.apps.client import Client, lost
from tests.system.apps.heavy_days import LargePostgreSQL
from tests.system.apps.results import Result
from tests.system.apps.scenario import Scenario, prepare

REPORTED_WITHIN = 60.0
ENDED_WITHIN = 180.0
"""A service that restarts for the cure ends its report by not repeating it."""
SERVES_WITHIN = 45.0
OUTLASTS_LEASE = 8.0
CHAT_PORT = 8001
_CURE = re.compile(
    r"`\w|[:;,.] (check|start|install|free|see|restore|make|load|remove|replace|create|add|move)\b",
    re.I,
)
FUNCTIONS = """
STATE=/var/lib/holdfast BUS=/var/lib/holdfast-bus/jetstream
RELEASE=$(echo /opt/holdfast-releases/*)
end() {
    mkdir -p /run/systemd/system/$1.service.d; cd $_
    printf '[Service]\\nExecStart=\\nExecStart=/bin/false\\n' >z.conf
    systemctl daemon-reload; systemctl kill --kill-whom=main -s KILL $1
}
fill() {  # until $2 per cent are free
    fallocate -l $(($(stat -f -c "(%a - %b * $2 / 100) * %S" $1))) $1/filler || true
    [ $2 != 0 ] || fallocate -l 100G $1/rest || cat /dev/zero >>$1/rest || true
}
read_only() { find "$@" -type d,f -exec chattr +i {} +; }
damage() { find "$@" -type f -exec shred --exact -n 1 {} +; }
"""


class Row(msgspec.Struct, kw_only=True, forbid_unknown_fields=True):
    """A row's name begins with the place of the fault: owner, standby or witness."""

    names: str
    """A pattern for the broken thing, in a line of `status` that says where, and has a cure."""
    before: str = ""
    configure: str = ""
    """A script, and an addition to the cluster file, after which the cluster is still healthy."""
    script: str = msgspec.field(name="break", default="")
    library: str = ""
    """A C file of this folder, which the place gets as /opt/preload.so."""
    typed: str = ""
    """What the operator types after the script, with any outcome."""
    drop: list[str] = []
    """The packets that the place loses, as nftables matches them."""
    reboot: bool = False
    due: str = ""
    rehearse: bool = False
    """Both begin a check now whose period is hours or days."""
    must_report: bool = False
    """The harm would come only after the failover."""
    must_heal: bool = False
    cure: str = ""
    cure_typed: str = ""
    """A script and a command, after which the report must end. Such a row must be reported."""

    def has_cure(self):
        return bool(self.cure or self.cure_typed)


ROWS = msgspec.toml.decode(
    Path(__file__).with_name("silent_faults.toml").read_bytes(), type=dict[str, Row]
)


class Database(LargePostgreSQL):
    command = f"{PostgreSQL.command} --size 4GiB"


@contextlib.contextmanager
def chat():
    """The messages that an incoming webhook gets."""
    messages = []

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            messages.append(" ".join(one["text"]["text"] for one in body["blocks"]))
            self.send_response_only(200)
            self.end_headers()

    with ThreadingHTTPServer((OBSERVER, CHAT_PORT), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield messages
        finally:
            server.shutdown()


class Sweep:
    """Every row begins with the same disks."""

    def __init__(self, site, messages):
        self._site, self._messages = site, messages
        prepare(site)
        site.witness.run(
            "systemctl stop holdfast-bus; cp -a /var/lib/holdfast-bus/jetstream /root\n"
            "systemctl start holdfast-bus"
        )
        scenario = self._scenario = Scenario(site, Database(), Result())
        scenario.install()
        with scenario.client.writing():
            scenario.protect()
        self._configure(
            f'[notifications.channels.chat]\nkind = "slack"\nurl = "http://{OBSERVER}:{CHAT_PORT}"'
        )
        site.alpha.run("cd /; runuser -u postgres -- psql -c 'truncate writes'")
        site.holdfast(f"stop {scenario.group}")
        site.on_each(lambda one: one.run("sync -f /"), site.places)
        site.on_each(DebianContainer.cut_power, site.places)
        site.on_each(DebianContainer.save_disk, site.places)
        site.desk.run("cp -a $HOLDFAST_HOME saved-home")

    def play(self, name):
        """How the row has passed."""
        row, site = ROWS[name], self._site
        places = {"owner": site.alpha, "standby": site.beta, "witness": site.witness}
        place = places[name.partition("-")[0]]
        self._reset()
        with Client(self._scenario.application, self._scenario.address).writing() as client:
            self._serves(client, "before the fault")
            if row.library:
                built, source = site.folder / "preload.so", Path(__file__).with_name(row.library)
                lab.run("gcc", "-shared", "-fPIC", "-o", str(built), str(source))
                place.put(built, "/opt/preload.so")
            self._run(place, row.before)
            if row.configure:
                self._configure(row.configure)
                time.sleep(RECOVERS_WITHIN)  # the notifier is quiet after that maintenance
            self._messages.clear()
            self._run(place, row.script)
            if row.typed:
                site.desk.run(row.typed, code=None)
            addresses = {role: one.address() for role, one in places.items()}
            place.drop_packets([match.format(**addresses) for match in row.drop])
            if row.reboot:
                place.shut_down(within=120)
                place.boot()
            self._run(place, row.due)
            if row.rehearse:
                site.holdfast(f"rehearse {self._scenario.group}", code=None)
            reported, seen = self._await_report(row, place)
            self._serves(client, f"after the fault alone; {seen}")
            if row.has_cure():
                assert reported, f"not reported; {seen}"
                return f"reported: {seen}; {self._cure(row, place)}"
            if reported and not row.must_heal:
                return f"reported: {seen}"
            assert not row.must_report, f"not reported; {seen}"
            if row.must_heal:
                site.until(f"healthy; {seen}", lambda: not self._status()["wrong"], within=60)
            self._lose_hosts(client, place, seen)
            return f"survived: {seen}"

    def _cure(self, row, place):
        """Follow the advice, after which `status` is healthy and the chat hears of the end."""
        self._run(place, row.cure)
        if row.cure_typed:
            self._site.desk.run(row.cure_typed)
        self._site.until("healthy after the cure", lambda: not self._status()["wrong"], within=30)

        def ends():
            return [message for message in self._messages if "resolved:" in message]

        return f"ended: {self._site.until('the end is told', ends, within=ENDED_WITHIN)}"

    def _reset(self):
        site = self._site
        site.desk.run("rm -r $HOLDFAST_HOME; cp -a saved-home $HOLDFAST_HOME")
        site.on_each(DebianContainer.cut_power, site.places)
        site.on_each(DebianContainer.restore_disk, site.places)
        site.on_each(DebianContainer.boot, site.places)
        site.desk.status()
        site.holdfast(f"start {self._scenario.group} --on alpha")
        site.desk.status()

    def _configure(self, more):
        self._site.desk.run(
            f"holdfast config show >new.toml; cat >>new.toml <<'END'\n\n{more}\nEND\n"
            "holdfast config apply new.toml --yes"
        )
        self._site.desk.status()

    def _run(self, place, script):
        if script:
            group, (unit,) = self._scenario.group, self._scenario.application.units
            place.run(f"GROUP={group} UNIT={unit}{FUNCTIONS}{script}")

    def _status(self):
        said = self._site.holdfast("status --json", code=None)
        return json.loads(said) if said.startswith("{") else {"wrong": [said], "volumes": []}

    def _await_report(self, row, place):
        """Whether the fault is reported in time, and what was seen."""
        began = time.monotonic()
        while True:
            after = time.monotonic() - began
            told = [one for one in self._messages if place.name in one and "resolved:" not in one]
            if told or after >= REPORTED_WITHIN:
                wrong = self._status()["wrong"]
                there = [one for one in wrong if re.search(f"{place.name}|^resource/", one)]
                named = [one for one in there if re.search(row.names, one)]
                reported = bool(told) and any(map(_CURE.search, named))
                if reported or after >= REPORTED_WITHIN:
                    return reported, f"after {after:.0f} s, status {wrong}, messages {told}"
            time.sleep(2 if told else 0.25)

    def _lose_hosts(self, client, faulty, seen):
        """The host with the fault comes last, since its reboot could end the fault."""
        site = self._site
        first, second = site.hosts if faulty is site.beta else reversed(site.hosts)
        first.cut_power()
        self._serves(client, f"without {first.name}; {seen}", after=OUTLASTS_LEASE)
        first.boot()
        site.until(f"{first.name} is in sync again; {seen}", self._redundant, within=60)
        second.cut_power()
        self._serves(client, f"without {second.name}; {seen}", after=OUTLASTS_LEASE)

    def _redundant(self):
        now = self._status()
        in_sync = [one["pulse"]["standing"] == "in_sync" for one in now["volumes"]]
        return in_sync == [True, True] and all(one["lease_valid"] for one in now["nodes"])

    def _serves(self, client, when, after=0.0):
        """The client commits later than `after` seconds from now, and has lost nothing."""
        time.sleep(after)
        wanted = client.count() + 5
        self._site.until(f"service {when}", lambda: client.count() >= wanted, within=SERVES_WITHIN)
        promised = client.promised()
        found = self._scenario.application.read(client.address, None, promised)
        assert not lost(promised, found), f"commits are lost {when}"
