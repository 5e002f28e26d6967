"""`make bench WHAT=drivers`: measures each driver in a cluster of its own, and writes the page."""

import argparse
import contextlib
import json
import statistics
import tempfile
import time
from pathlib import Path

from tests.benchmarks.drivers import pgbench
from tests.benchmarks.machine import facts
from tests.lab import storages
from tests.lab.cluster import KEPT
from tests.lab.machines import SAN
from tests.lab.shop import opened

PAGE = Path("docs/benchmarks/drivers.md")
BASE = "DRBD C"
LOSSY = storages.drbd("A")
KINDS = {
    BASE: storages.drbd(),
    "DRBD A": LOSSY._replace(volume=f"{LOSSY.volume}accept_loss = true"),
    "Holdfast": storages.REPLICATED,
    "iSCSI": storages.ISCSI,
    "NFS 4.1": storages.nfs(4.1),
}
LOADS = {
    "4 KiB synchronous, depth 1": "--rw=randwrite --bs=4k --sync=dsync --iodepth=1",
    "4 KiB synchronous, depth 32": "--rw=randwrite --bs=4k --sync=dsync --iodepth=32",
    "4 KiB and fdatasync": "--rw=randwrite --bs=4k --fdatasync=1 --ioengine=psync",
    "128 KiB sequential": "--rw=write --bs=128k --iodepth=1",
}
GOALS = {"4 KiB synchronous, depth 1": 2.0, "4 KiB synchronous, depth 32": 1.5}
RESYNC, FAILOVER = "resync of 12 MiB", "power cut to first write"
FILL = "dd if=/dev/urandom of=load bs=1M count=12 conv=fsync,notrunc"
FIO = (
    "fio --filename=load --direct=1 --ioengine=libaio --time_based --runtime=2 --output-format=json"
)
TEXT = """# Storage drivers side by side

`make bench WHAT=drivers N={runs}`: {facts}.

Each figure is a time, and its ratio to DRBD with protocol C: lower is better.

{table}

{goals}

Transactions a second of PostgreSQL on the volume: higher is better.

{rates}

- Writes are 2 s of fio with direct I/O into a file, on ext4 or NFS: seconds divided by writes,
  median of {runs}.
- pgbench runs `simple-update` with prepared statements at scale 1 for {seconds} s, median of
  {runs}. It shares the host's processor with PostgreSQL and the driver.
- A resync counts from the moment the cable is back until the cluster has the copy in sync. It
  includes reconnecting. It and the failover are single runs.
- The failover has no fence device and the profile `tolerant`, so 15 s of it are the lease.
- The hosts are user-mode Linux with one processor each. A system call costs far more there than on
  real hardware, which burdens Holdfast's data path, a process, and not the drivers in the kernel.
  [What a write costs](data-path.md) counts them.
- Holdfast encrypts its replication with TLS. The others send plain text.
"""


def writes(host, folder, runs):
    """Seconds a write, by load."""
    host.run(f"pkill -STOP -f 'lab/writer[.]py'; cd {folder} && {FILL}")
    found = {}
    for name, load in LOADS.items():
        jobs = "--name=job --stonewall " * runs
        host.run(f"cd {folder} && {FIO} {load} --output=/tmp/fio {jobs}", within=60 * runs)
        done = json.loads(host.run("cat /tmp/fio"))["jobs"]
        found[name] = 1 / statistics.median(job["write"]["iops"] for job in done)
    host.run("pkill -CONT -f 'lab/writer[.]py'")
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


def page(found, rates, **about):
    rows = [
        [row, *(cell(one.get(row), base) for one in found.values())]
        for row, base in found[BASE].items()
    ]
    goals = []
    for row, most in GOALS.items():
        met = found["Holdfast"][row] <= most * found[BASE][row]
        goals.append([f"{row}: at most {most:g} × {BASE}", "met" if met else "**missed**"])
    rate_rows = [
        [row, *(f"{one[row]:,.0f}, {one[row] / base:.2f} ×" for one in rates.values())]
        for row, base in rates[BASE].items()
    ]
    return TEXT.format(
        table=markdown(["", *found], rows),
        goals=markdown(["goal for Holdfast", ""], goals),
        rates=markdown(["", *rates], rate_rows),
        seconds=pgbench.SECONDS,
        **about,
    )


@contextlib.contextmanager
def cluster(kind):
    with tempfile.TemporaryDirectory() as folder, opened(Path(folder), kind) as shop:
        yield shop


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--runs", type=int, default=3)
    runs = parser.parse_args().runs
    about = ", ".join(f"{key} {value}" for key, value in facts().items())
    found, rates = {}, {}
    for name, kind in KINDS.items():
        with cluster(kind) as shop:
            if kind is storages.REPLICATED:
                found["nbdkit, one copy"] = floor(shop, runs)
            found[name] = measure(shop, runs)
        with cluster(pgbench.roomy(kind)) as shop:
            rates[name] = pgbench.transactions(shop.settled()[0], runs)
        print(name, found[name], rates[name], flush=True)  # noqa: T201
    PAGE.write_text(page(found, rates, runs=runs, facts=about))


if __name__ == "__main__":
    main()
