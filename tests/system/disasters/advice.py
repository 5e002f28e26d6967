"""An operator who does only what `status` and the last command say, in a situation from a seed.

The operator reads the `cures` of the JSON output, performs the repairs that they name, and types
their commands. Within five commands the cluster must be healthy, with every acknowledged commit.
"""

import json
import random
import sys
import time
from collections import Counter
from dataclasses import dataclass

from holdfast.errors import Repair
from tests.hosts import power
from tests.system.apps.sweep import FUNCTIONS, ROWS
from tests.system.disasters.disasters import GROUP, UNIT

MOST_COMMANDS = 5
REPORTED_WITHIN, HEALS_WITHIN, PASSES_WITHIN, STEADY_FOR = 45.0, 30.0, 10.0, 6.0
ROLES = {"owner": "alpha", "standby": "beta", "witness": "witness"}
ASKS = ("holdfast replace", "holdfast rescue", "holdfast rebuild")
FAULTS = [
    name
    for name, row in ROWS.items()
    if not (row.configure or row.has_cure() or "/root/" in row.script)
]
"""The rows of the silent table that need no preparation, and no cure of their own."""
MISHAPS = ("", "interrupted", "no folder", "no machine", "no package")
"""The last two need a machine that is lost."""
_UNIT_FILE = "/lib/systemd/system/postgresql@.service"
REPAIRS = {
    Repair.SERVICE: """
        pkill -CONT -f 'nats-server|holdfast[.]' || true
        for ended in /run/systemd/system/*.service.d/z.conf; do
            [ -e $ended ] || continue
            rm $ended; unit=$(basename $(dirname $ended) .d)
            systemctl daemon-reload; systemctl reset-failed $unit; systemctl restart $unit
        done""",
    Repair.DISK: """
        rm -f {,/run}/{filler,rest}; chattr -R -i /var/lib/holdfast{,-bus} 2>/dev/null || true
        # A volume whose writes wait must not hold up the other repairs.
        systemd-run -q bash -c 'cd /var/lib/holdfast-mounts; rm -f */{filler,rest}; chattr -R -i .'
        """,
    Repair.SOFTWARE: """
        cp -an /root/spare/. /; systemctl unmask $UNIT; systemctl daemon-reload
        id postgres || cp -a /root/accounts/. /etc""",
}
"""What an administrator does on a machine for each kind of repair. Packages come from a copy."""
_KEEP_SPARES = f"""
    mkdir -p /root/spare /root/accounts; cp -a /etc/{{passwd,group,*shadow}} /root/accounts
    programs="/usr/sbin/{power.AGENT.name} /usr/bin/mount /usr/lib/postgresql/*/bin/postgres"
    for file in $programs /usr{_UNIT_FILE}; do
        [ ! -e $file ] || (cd /; cp -a --parents ${{file#/}} /root/spare)
    done"""


@dataclass(frozen=True)
class Situation:
    faults: list[str]
    """Rows of silent_faults.toml, and `lost-ROLE` or `off-ROLE` for a whole machine."""
    mishap: str


def draw(seed):
    """One or two faults, of which the cluster's data survives at least on one host."""
    chance = random.Random(f"advice {seed}")
    lost, off = ([f"{how}-{role}" for role in ROLES] for how in ("lost", "off"))
    while True:
        faults = [chance.choice(chance.choice([FAULTS, FAULTS, lost]))]
        if chance.random() < 0.5:
            faults.append(chance.choice(chance.choice([FAULTS, lost, off])))
        roles = {_role(fault) for fault in faults}
        gone = "lost-owner" in faults and "standby" in roles and "off-standby" not in faults
        if len(roles) == len(faults) and not gone:
            break
    mishaps = MISHAPS if set(faults) & set(lost) else MISHAPS[:3]
    return Situation(sorted(faults, key=lambda fault: fault not in ROWS), chance.choice(mishaps))


def _role(fault):
    return next(word for word in fault.split("-") if word in ROLES)


class Operator:
    """Follows the advice in one situation. A subclass knows the site."""

    group = unit = ""

    def __init__(self, site, situation):
        self.site, self._situation, self._mishap = site, situation, situation.mishap
        self.lost, self._repaired, self._failures = set(), set(), Counter()
        self._last_command = []
        """The cures of the last command, and then that command itself if it has failed."""
        self.typed = []

    def does(self, line):
        """The exit code and the output of a command on the operator's machine."""
        raise NotImplementedError

    def boot(self, place, *, blank):
        raise NotImplementedError

    def play(self):
        """Raises AssertionError if the advice does not lead out."""
        self._break()
        self._await(_is_wrong, REPORTED_WITHIN)
        while _is_wrong(status := self._await(_is_wrong, STEADY_FOR)):
            self._say(f"status: {status['wrong']}")
            if self._repair(self._cures(status)):
                self._await(_is_healthy, HEALS_WITHIN)
            elif _is_urgent(status) or _is_wrong(status := self._await(_is_healthy, PASSES_WITHIN)):
                self._follow(status)

    def _cures(self, status):
        return [*self._last_command, *status.get("cures", status.get("errors", []))]

    def _follow(self, status):
        cures = self._cures(status)
        if not self._repair(cures):
            commands = [cure["command"] for cure in cures if cure["command"]]
            assert commands, f"no advice is left for {status['wrong']}"
            self._type(commands[0])

    def _break(self):
        addresses = {role: self.site[name].address() for role, name in ROLES.items()}
        for fault in self._situation.faults:
            place = self.site[ROLES[_role(fault)]]
            if fault.startswith("lost-"):
                self.lost.add(place.name)
                place.board_works = False
            if fault not in ROWS:
                place.cut_power()
                continue
            row = ROWS[fault]
            self._run(place, row.script)
            if row.drop:
                place.drop_packets([match.format(**addresses) for match in row.drop])
            self._run(place, row.due)
            if row.rehearse:
                self.does(f"holdfast rehearse {self.group}")

    def _repair(self, cures):
        """Perform the named repairs that are new, and return whether there were any."""
        named = {(cure["place"], kind) for cure in cures for kind in cure["repairs"]}
        due = {(name, kind) for name, kind in named - self._repaired if name in ROLES.values()}
        for name, kind in sorted(due, key=lambda repair: repair[1] != Repair.MACHINE):
            place = self.site[name]
            if kind == Repair.MACHINE:
                self.switch_on(place)
            elif not place.powered:
                continue
            elif kind != Repair.NETWORK:
                self._run(place, REPAIRS[kind])
            elif any(ROWS[fault].drop for fault in self._situation.faults if fault in ROWS):
                place.keep_packets()
            if kind == Repair.SOFTWARE and place.does("ls /dev/fuse /dev/loop-control")[0]:
                place.shut_down(within=120)
                self.boot(place, blank=False)
            self._say(f"repair of {name}: {kind}")
            self._repaired.add((name, kind))
        return bool(due & self._repaired)

    def switch_on(self, place):
        if place.powered:
            return
        if place.name in self.lost and self._mishap == "no machine":
            return
        self.boot(place, blank=place.name in self.lost)
        if place.name in self.lost and self._mishap == "no package":
            place.run(f"rm -f {_UNIT_FILE}; systemctl daemon-reload")

    def _type(self, command):
        assert len(self.typed) < MOST_COMMANDS, f"five commands were not enough: {self.typed}"
        self.typed.append(command)
        asks = command.startswith(ASKS)
        line = f"{command} {'--yes' * asks} --json"
        if interrupts := asks and self._mishap == "interrupted":
            self._mishap, line = "", f"timeout -s KILL 12 {line}"
        code, said = self.does(line)
        self._say(f"# {line}\n{said[-3000:]}[{code}]")
        result = _json(said.strip().rpartition("\n")[2])
        self._last_command = result.get("errors", [])
        if code > 1 and not any(error["command"] for error in self._last_command):
            self._last_command.append({"place": "", "repairs": [], "command": command})
        if asks and self._mishap == "no machine":  # it is delivered after this attempt
            self._mishap = ""
            self._repaired -= {(name, Repair.MACHINE) for name in self.lost}
        if not interrupts and (code > 1 or (code and result.get("changed") is False)):
            self._failures[command] += 1
            assert self._failures[command] < 2, f"`{command}` has failed twice: {said[-1000:]}"

    def _await(self, wanted, within):
        """The first status that is as wanted, or else the last one."""
        deadline = time.monotonic() + within
        while True:
            said = self.does("holdfast status --json")[1]
            status = _json(said.strip().rpartition("\n")[2]) or {"wrong": [said]}
            if wanted(status) or time.monotonic() > deadline:
                return status
            time.sleep(2.0)

    def _run(self, place, script):
        if script:
            place.run(f"GROUP={self.group} UNIT={self.unit}{FUNCTIONS}{script}")

    def _say(self, text):
        sys.stdout.write(f"{time.strftime('%T')} {text}\n")


class ShopOperator(Operator):
    """Works on alpha, or on beta without it. `shop` is a `Disasters` in production."""

    group, unit = GROUP, UNIT

    def __init__(self, shop, situation):
        super().__init__(shop.site, situation)
        self._shop = shop
        shop.site.on_each(lambda place: place.run(_KEEP_SPARES), shop.cluster)
        if situation.mishap == "no folder":
            shop.alpha.run("rm -r /root/shop")

    def does(self, line):
        hosts = [host for host in (self._shop.alpha, self._shop.beta) if host.name not in self.lost]
        if not any(host.powered for host in hosts):
            self.switch_on(hosts[0])  # nobody needs advice to start a machine to type on
        return next(host for host in hosts if host.powered).does(line, within=900)

    def boot(self, place, *, blank):
        if blank:
            self._shop.boot("blank", place)
            place.run(_KEEP_SPARES)
        else:
            place.boot()


def _json(line):
    return json.loads(line) if line.startswith("{") else {}


def _is_wrong(status):
    return bool(status["wrong"])


def _is_healthy(status):
    return not status["wrong"]


def _is_urgent(status):
    return bool(status.get("critical")) or "leader" not in status
