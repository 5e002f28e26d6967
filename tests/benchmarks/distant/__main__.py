"""`python -m tests.benchmarks.distant [--runs N] [--out FOLDER]`; needs root."""

import argparse
import contextlib
import json
import re
import sys
import tempfile
import threading
import time
from datetime import UTC, datetime
from pathlib import Path
from statistics import median

from tests.benchmarks.machine import facts
from tests.system.apps import software
from tests.system.apps.site import opened
from tests.system.disasters.disasters import GROUP, Disasters
from tests.system.disasters.distant_link import MBIT, ROUND_TRIP_MS, behind_link

SECONDS, SCALE, FLAP = 12, 10, 3.0
WITHOUT = "no distant copy"
PAGE = """\
# What a distant copy costs

Made by `make bench WHAT=distant`, from the data in [distant.json](distant.json); do not edit.
Taken {taken}. Machine: {machine}.

| the link | commits a second (least to most) | share | longest commit, s | Mbit/s | failover, s |
|---|---|---|---|---|---|
{rows}

## How it is measured
- PostgreSQL runs on the hosts of `make apps`, with TLS and a synchronous standby. A third host
  is [distant](../second-site.md), behind a link of {round_trip} ms and {mbit} Mbit/s. All share
  this machine's cores and disk, so the distant host's own work slows the main site down, too.
- pgbench runs its simple update with four clients at scale {scale}, for {seconds} s in each of
  {runs} rounds. The rate is their median. The first row is the same volume with that copy removed,
  in the same rounds.
- A full link is cut down to 2 Mbit/s, which is less than pgbench writes. A flapping one is cut and
  mended every {flap:g} s.
- The failover is a client's longest time without a commit when the owner loses power under pgbench,
  measured once for each row.
"""


def page(measured):
    rows, alone = [], median(measured["links"][WITHOUT]["rates"])
    for name, one in measured["links"].items():
        rate, spread = median(one["rates"]), f"{min(one['rates'])} to {max(one['rates'])}"
        rows.append(
            f"| {name} | {rate:.0f} ({spread}) | {rate / alone:.2f} | {max(one['longest']):.2f} "
            f"| {median(one['mbit']):.1f} | {one['failover']:.1f} |"
        )
    machine = "; ".join(f"{name} {value}" for name, value in measured["facts"].items())
    fixed = {"round_trip": ROUND_TRIP_MS, "mbit": MBIT, "scale": SCALE, "flap": FLAP}
    return PAGE.format(rows="\n".join(rows), machine=machine, seconds=SECONDS, **fixed, **measured)


class Bench:
    def __init__(self, shop, link):
        self._shop, self._link = shop, link
        self.owner, self._standby = shop.alpha, shop.beta
        self.links = {
            WITHOUT: self._without,
            "carries the writes": contextlib.nullcontext,
            "full": lambda: link.limited(2),
            "flapping": self._flapping,
            "dead": self._dead,
        }

    def pgbench(self, options):
        return self.owner.run(f"cd /dev/shm; runuser -u postgres -- pgbench {options}")

    def settle(self):
        self.owner.run("cd /; runuser -u postgres -- psql -c checkpoint")
        self._shop.healthy(self.owner)

    def load(self):
        sent = self._link.sent()
        said = self.pgbench(f"-n -N -c 4 -T {SECONDS} -l")
        mbit = (self._link.sent() - sent) * 8 / SECONDS / 1e6
        longest = self.owner.run(
            "cd /dev/shm; cut -d' ' -f3 pgbench_log* | sort -n | tail -1; rm pgbench_log*"
        )
        rate = round(float(re.search(r"tps = (\S+)", said)[1]))
        return {"rates": rate, "longest": int(longest) / 1e6, "mbit": round(mbit, 1)}

    def failover(self):
        self.pgbench("-n -N -c 4 -T 60 >/dev/null 2>&1 &")
        time.sleep(FLAP + 1)
        before = self._shop.client.count()
        self.owner.cut_power()
        self._shop.serves()
        self.owner.boot()
        self.owner, self._standby = self._standby, self.owner
        return round(self._shop.client.longest_gap(before), 2)

    @contextlib.contextmanager
    def _without(self):
        self.owner.run(f"holdfast volume members remove {GROUP} gamma")
        yield
        self.owner.run(f"holdfast volume members add {GROUP} gamma --wait")

    @contextlib.contextmanager
    def _dead(self):
        self._link.cut()
        yield
        self._link.mend()

    @contextlib.contextmanager
    def _flapping(self):
        over = threading.Event()

        def flap():
            while not over.wait(FLAP):
                with self._dead():
                    over.wait(FLAP)

        thread = threading.Thread(target=flap, daemon=True)
        thread.start()
        yield
        over.set()
        thread.join()


def measure(shop, runs):
    found = {"taken": f"{datetime.now(UTC):%Y-%m-%d %H:%M} UTC", "facts": facts(), "runs": runs}
    with shop.in_production():
        shop.boot("blank", shop.gamma)
        with behind_link(shop.gamma, shop.site.folder) as link:
            bench = Bench(shop, link)
            bench.pgbench(f"-i -q -s {SCALE}")
            shop.add_second_site()
            links = {name: {} for name in bench.links}
            for name in [*links] * runs:
                bench.settle()
                with bench.links[name]():
                    for key, value in bench.load().items():
                        links[name].setdefault(key, []).append(value)
                sys.stdout.write(f"{name}: {links[name]}\n")
            for name, state in bench.links.items():
                bench.settle()
                bench.owner.does(f"holdfast group clear {GROUP}")  # there may be nothing to clear
                bench.owner.run("holdfast lead witness")
                with state():
                    links[name]["failover"] = bench.failover()
    return found | {"links": links}


def write(measured, out):
    out.mkdir(parents=True, exist_ok=True)
    (out / "distant.json").write_text(json.dumps(measured, indent=1) + "\n")
    (out / "distant.md").write_text(page(measured))


def main():
    parser = argparse.ArgumentParser(prog="tests.benchmarks.distant")
    parser.add_argument("--runs", type=int, default=5, choices=range(1, 21), metavar="N")
    parser.add_argument("--out", type=Path, default=Path("docs/benchmarks"))
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="holdfast-bench-", dir="/var/tmp") as made:
        deb = software.deb(Path(made))
        with opened(Path(made), "gamma") as site:
            write(measure(Disasters(site, deb), options.runs), options.out)


if __name__ == "__main__":
    main()
