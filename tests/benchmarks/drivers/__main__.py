"""`make bench WHAT=drivers`: measures each driver in a cluster of its own, and writes the page."""

import argparse
import contextlib
import json
import re
import shlex
import statistics
import tempfile
import time
from datetime import UTC, datetime
from pathlib import Path

from tests.benchmarks.drivers import pgbench
from tests.benchmarks.machine import facts
from tests.hosts.images import kernel
from tests.hosts.network import SAN
from tests.support.documents import ROOT
from tests.system.storage import storages
from tests.system.storage.cluster import KEPT
from tests.system.storage.shop import all_well, opened

BASE = "DRBD C"
LOSSY = storages.drbd("A")
KINDS = {
    BASE: storages.drbd(),
    "DRBD A": LOSSY._replace(volume=f"{LOSSY.volume}accept_loss = true"),
    "Holdfast": storages.REPLICATED,
    "iSCSI": storages.ISCSI,
    "NFS 4.1": storages.nfs(4.1),
}
COMMIT = "4 KiB and fdatasync"
LOADS = {
    "4 KiB synchronous, depth 1": "--rw=randwrite --bs=4k --sync=dsync --iodepth=1",
    "4 KiB synchronous, depth 32": "--rw=randwrite --bs=4k --sync=dsync --iodepth=32",
    COMMIT: "--rw=randwrite --bs=4k --fdatasync=1 --ioengine=psync",
    "128 KiB sequential": "--rw=write --bs=128k --iodepth=1",
}
RESYNC, FAILOVER = "resync of 12 MiB", "power cut to first write"
DATA_PATH = ("blocks", "data_path", "disk", "engine", "nbd")
"""The folders of storage_replication that `--against` replaces."""
FILL = "dd if=/dev/urandom of=load bs=1M count=12 conv=fsync,notrunc"
FIO = (
    "fio --filename=load --direct=1 --ioengine=libaio --time_based --runtime=2 --output-format=json"
)
HEAD = """# Storage drivers side by side

`make bench WHAT=drivers` runs a cluster for each driver.

- The hosts are user-mode Linux with one processor each. A system call costs far more there than on
  real hardware, which burdens Holdfast's data path, a process, and not the drivers in the kernel.
  [What a write costs](data-path.md) counts them.
- Holdfast encrypts its replication with TLS. The others send plain text.
"""
WRITES = """## Writes, resync and failover

{facts}.

Each figure is a time, and its ratio to DRBD with protocol C: lower is better.

{table}

- Writes are 2 s of fio with direct I/O into a file, on ext4 or NFS: seconds divided by writes,
  median of {runs}.
- A resync counts from the moment the cable is back until the cluster has the copy in sync. It
  includes reconnecting. It and the failover are single runs.
- The failover has no fence device and the profile `tolerant`, so 15 s of it are the lease.
"""
PGBENCH = """## PostgreSQL

{facts}.

Transactions a second with the whole database on the volume, and their ratio to DRBD with
protocol C: higher is better.

{table}

pgbench runs `simple-update` with prepared statements at scale 1. Rates are the median and the
range of {runs} runs of {seconds} s. pgbench shares the host's processor with PostgreSQL, the driver
and the cluster's services.

Before that, fio writes to the same file system. Each figure is the time of a write with its flush,
and its ratio to DRBD with protocol C: lower is better.

{commits}
"""


def writes(host, folder, runs, loads=tuple(LOADS)):
    """Seconds a write, by load."""
    host.run(f"pkill -STOP -f 'storage/writer[.]py'; cd {folder} && {FILL}")
    found = {}
    for name in loads:
        load, jobs = LOADS[name], "--name=job --stonewall " * runs
        host.run(f"cd {folder} && {FIO} {load} --output=/tmp/fio {jobs}", within=60 * runs)
        done = json.loads(host.run("cat /tmp/fio"))["jobs"]
        found[name] = 1 / statistics.median(job["write"]["iops"] for job in done)
    host.run("pkill -CONT -f 'storage/writer[.]py'")
    return found


def floor(shop, runs):
    """The same for a server in C that keeps no second copy."""
    owner, _ = shop.settled()
    owner.run(f"""set -e
        truncate --size {storages.MIB}M {KEPT}/floor; mkfs.ext4 -q {KEPT}/floor
        nbdkit --unix /run/floor file {KEPT}/floor >/dev/null 2>&1
        nbd-client -unix /run/floor /dev/nbd7 -name floor
        mount /dev/nbd7 /mnt""")
    return writes(owner, "/mnt", runs)


def measure(shop, runs):
    """Seconds, by row."""
    owner, other = shop.settled()
    found = writes(owner, "/srv/orders", runs)
    if shop.kind.share is None:
        other.unplug(SAN)
        shop.shows("│ behind")
        owner.run(f"cd /srv/orders && {FILL}")
        began = time.monotonic()
        other.plug_in(SAN)
        shop.settled()
        found[RESYNC] = time.monotonic() - began
    began = time.monotonic()
    owner.cut_power()
    shop.writes(other)
    return found | {FAILOVER: time.monotonic() - began}


def cell(seconds, base):
    if seconds is None:
        return ""
    spelled = f"{seconds:.1f} s" if seconds >= 1 else f"{seconds * 1000:.2f} ms"
    return f"{spelled}, {seconds / base:.2f} ×"


def markdown(head, rows):
    return "\n".join(f"| {' | '.join(row)} |" for row in (head, ["---"] * len(head), *rows))


def rate_cell(rates, base):
    rate = statistics.median(rates)
    return f"{rate:,.0f} ({min(rates):,.0f} to {max(rates):,.0f}), {rate / base:.2f} ×"


def with_section(page: str, section: str) -> str:
    """The page with this section in place of the one that has its heading."""
    sections = re.split(r"^(?=## )", page, flags=re.MULTILINE)[1:]
    by_heading = {one.partition("\n")[0]: one.strip() for one in (*sections, section)}
    return "\n\n".join([HEAD.strip(), *by_heading.values()]) + "\n"


@contextlib.contextmanager
def cluster(kind, suite):
    """A cluster on this storage, whose hosts boot the kernel of the Debian release `suite`."""
    with (
        tempfile.TemporaryDirectory() as folder,
        opened(Path(folder), kind, kernel=kernel(suite)) as shop,
    ):
        yield shop


def with_data_path(kind, commit):
    """The same storage, served by the data path of an earlier commit."""
    folders = " ".join(f"services/holdfast/storage_replication/{name}" for name in DATA_PATH)
    archive = f"git -c safe.directory='*' archive {shlex.quote(commit)} {folders}"

    def reach(host, storage):
        # The host changes only its own overlay of the checkout.
        host.run(f"set -o pipefail; cd {shlex.quote(str(ROOT))} && {archive} | tar -x")
        kind.reach(host, storage)

    return kind._replace(reach=reach)


def writes_section(given: argparse.Namespace, about: str) -> str:
    found = {}
    for name in given.drivers:
        with cluster(KINDS[name], given.kernel) as shop:
            if KINDS[name] is storages.REPLICATED:
                found["nbdkit, one copy"] = floor(shop, given.runs)
            found[name] = measure(shop, given.runs)
        print(name, found[name], flush=True)  # noqa: T201
    rows = [
        [row, *(cell(one.get(row), base) for one in found.values())]
        for row, base in found[BASE].items()
    ]
    return WRITES.format(facts=about, table=markdown(["", *found], rows), runs=given.runs)


def pgbench_section(given: argparse.Namespace, about: str) -> str:
    kinds = {name: pgbench.roomy(KINDS[name]) for name in given.drivers}
    if given.against:
        earlier = with_data_path(pgbench.roomy(storages.REPLICATED), given.against)
        kinds[f"Holdfast at {given.against}"] = earlier
    times, rates = {}, {}
    for name, kind in kinds.items():
        with cluster(kind, given.kernel) as shop:
            owner, _ = shop.settled()
            times[name] = writes(owner, "/srv/orders", given.runs, [COMMIT])[COMMIT]
            owner.run("rm /srv/orders/load")
            rates[name] = pgbench.transactions(owner, given.runs, given.clients, given.seconds)
            if not all_well(shop.cluster.until(lambda _: True, "answered")):
                raise SystemExit(f"{name} lost a copy while it was measured:\n{shop.account()}")
        print(name, times[name], rates[name], flush=True)  # noqa: T201
    rows = [
        [
            str(clients),
            *(rate_cell(one[clients], statistics.median(base)) for one in rates.values()),
        ]
        for clients, base in rates[BASE].items()
    ]
    table = markdown(["clients", *rates], rows)
    commits = markdown(["", *times], [[COMMIT, *(cell(t, times[BASE]) for t in times.values())]])
    return PGBENCH.format(
        facts=about, table=table, commits=commits, runs=given.runs, seconds=given.seconds
    )


def main():
    sections = {"writes": writes_section, "pgbench": pgbench_section}
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("--runs", type=int, default=3)
    add("--only", choices=sections, help="measure this section, and keep the page's other one")
    add("--drivers", nargs="+", choices=KINDS, default=KINDS, help=f"{BASE} is always measured")
    add("--clients", nargs="+", type=int, default=(1, 8), help="of pgbench (1 8)")
    add("--seconds", type=int, default=30, help="of each run of pgbench (30)")
    add("--kernel", choices=("trixie", "bookworm"), default="trixie", help="of the hosts (trixie)")
    add("--against", metavar="COMMIT", help="in the section pgbench, also that commit's data path")
    add("--out", type=Path, default=Path("docs/benchmarks"))
    given = parser.parse_args()
    given.drivers = [name for name in KINDS if name == BASE or name in given.drivers]
    given.out.mkdir(parents=True, exist_ok=True)
    page = given.out / "drivers.md"
    machine = ", ".join(f"{key} {value}" for key, value in facts().items())
    about = f"{datetime.now(UTC):%Y-%m-%d}: {machine}"
    about += f", kernel of the hosts {kernel(given.kernel).modules.name}"
    for name in [given.only] if given.only else sections:
        section = sections[name](given, about)
        page.write_text(with_section(page.read_text() if page.exists() else "", section))


if __name__ == "__main__":
    main()
