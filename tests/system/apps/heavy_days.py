"""Loads that harm no unprotected service. Each method of `Days` returns when its load is over."""

import contextlib
import os
import re
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from tests.hosts.network import LAN
from tests.system.apps.applications.postgresql import TABLESPACE, PostgreSQL

WITHIN = 3000
SLOW_DISK = 10_000_000
"""Bytes a second, as during a RAID rebuild."""
MEMORY_MIB = 2048
ACTIONS = re.compile(r" (recovery_started|lease_lost|fence_\w+|order_sent|volume_member_lost) ")
_FILES = """
import os, sys
for n in range(int(sys.argv[1])):
    n % 1000 or os.mkdir(str(n // 1000))
    with open(f"{n // 1000}/{n}", "wb") as file:
        file.write(b"x" * 700)
"""
_OCCUPY = """
import mmap, sys
room = mmap.mmap(-1, int(sys.argv[1]), mmap.MAP_PRIVATE | mmap.MAP_POPULATE)
print(flush=True)
sys.stdin.read()
"""


class LargePostgreSQL(PostgreSQL):
    """Without the archive, which would keep the log of every import."""

    configure = re.sub("archive_.*\n", "", PostgreSQL.configure)
    command = f"{PostgreSQL.command} --size 10GiB"
    folders = (PostgreSQL.folders[0], TABLESPACE)

    def _check_archive(self, address):
        pass


class Days:
    """On a `Scenario` whose application is protected. `scale` multiplies the amounts of data."""

    def __init__(self, scenario, scale):
        self._scenario, self._site, self._scale = scenario, scenario.site, scale
        self._folder = f"{scenario.application.folders[-1]}/heavy"

    def harmless(self, day):
        """The client loses nothing, and Holdfast restarts, moves, fences and drops nothing."""
        before = self._history()
        with self._scenario.step(day):
            getattr(self, day)()
            self._on_owner(f"rm -r {self._folder}; sync -f {os.path.dirname(self._folder)}")
        after = self._history()
        assert after == before, [one for one in after if one not in before]

    def restore(self):
        """Ten databases of 512 MiB, two at a time."""
        rows = f"select n, repeat(md5(n::text), 30) from generate_series(1, {self._of(2**19)}) n"
        self._on_owner(f"""cd /; runuser -u postgres -- sh -e <<'END'
            psql -c "create table big as {rows}" -c "alter table big add primary key (n)"
            pg_dump -Fc -Z1 -t big -f /tmp/dump; psql -c "drop table big"
            seq 10 | xargs -P2 -IN sh -ec 'createdb bigN; pg_restore -d bigN /tmp/dump'
            seq 10 | xargs -IN dropdb bigN\nEND""")

    def file_larger_than_memory(self):
        """The hosts share this machine's memory, so all but 2 GiB of that is taken away."""
        available = int(re.search(r"MemAvailable: +(\d+)", Path("/proc/meminfo").read_text())[1])
        size = max(1, (available << 10) - (MEMORY_MIB << 20))
        argv = ["choom", "-n", "1000", "--", sys.executable, "-c", _OCCUPY, str(size)]
        with subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
            assert holder.stdout.readline()
            self._write(2 * MEMORY_MIB)
            assert holder.poll() is None, "the machine ran out of memory"

    def small_files(self):
        self._on_owner(f"python3 -c '{_FILES}' {self._of(500_000)}; sync -f .")

    def slow_standby(self):
        with self._scenario.standby.disk_limited(SLOW_DISK):
            self._write(1024)

    def slow_owner(self):
        with self._scenario.owner.disk_limited(SLOW_DISK):
            self._write(1024)

    def saturated_link(self):
        """The replication fills the standby's only link, which the votes and the bus share."""
        with self._scenario.standby.receiving_at(LAN, "100mbit"):
            self._write(512)

    def busy_processors(self):
        with self._spinning():
            self._write(1024)

    def chores_at_once(self):
        site, scenario = self._site, self._scenario
        volume = site.desk.status(bool)["volumes"][0]["pulse"]["volume"]
        self._write(512)
        backup = f"set -o pipefail; holdfast volume export {scenario.group} - | wc -c"
        with ThreadPoolExecutor(5) as threads:
            chores = [
                threads.submit(site.alpha.run, backup, within=WITHIN),
                threads.submit(
                    site.alpha.run, f"holdfast volume verify {volume} --wait", within=WITHIN
                ),
                threads.submit(
                    site.alpha.run, f"holdfast rehearse {scenario.group}", within=WITHIN
                ),
                threads.submit(site.holdfast, "doctor", code=None),  # it may find the hosts busy
                threads.submit(self._write, 512),
            ]
        for chore in chores:
            chore.result()

    def power_cut(self):
        """In the middle of an import, with busy processors and a slow disk on the standby."""
        scenario = self._scenario
        slow = scenario.standby.disk_limited(SLOW_DISK)
        with ThreadPoolExecutor() as threads, slow, self._spinning(), scenario.step("power cut"):
            endless = f"while :; do {_import(256)}; touch /run/imported; done"
            writing = threads.submit(self._on_owner, endless)
            try:
                self._site.until("an import", (scenario.owner.files / "run/imported").exists)
                assert not writing.done()
            finally:
                scenario.owner.cut_power()
            scenario.owner = scenario.standby
            self._site.desk.active_on(scenario.owner.name)
        with scenario.step("return of the host"):
            scenario.standby.boot()
            self._site.desk.status()

    @contextlib.contextmanager
    def _spinning(self):
        """On each host, two programs for each processor."""
        loops = f"for n in $(seq {2 * os.cpu_count()}); do sha1sum /dev/zero & done; wait"
        for host in self._site.hosts:
            host.run(f"systemd-run --collect --unit spin sh -c '{loops}'")
        try:
            yield
        finally:
            for host in self._site.hosts:
                host.does("systemctl stop spin")

    def _of(self, amount):
        return max(1, round(self._scale * amount))

    def _write(self, mib):
        self._on_owner(_import(self._of(mib)))

    def _on_owner(self, script):
        script = f"mkdir -p {self._folder}; cd {self._folder}; {script}"
        return self._scenario.owner.run(script, within=WITHIN)

    def _history(self):
        unit = self._scenario.application.units[0]
        events = self._site.holdfast("events --since all").splitlines()
        start = self._scenario.owner.run(f"systemctl show -P InvocationID {unit}")
        return [start, *filter(ACTIONS.search, events)]


def _import(mib):
    return f"yes | dd of=import bs=1M count={mib} iflag=fullblock conv=fsync"
