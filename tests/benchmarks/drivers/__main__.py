"""`make bench WHAT=drivers`: measures each driver in a cluster of its own, and writes the page."""

import argparse
import json
import statistics
import tempfile
import time
from pathlib import Path

from tests.benchmarks.machine import facts
from tests.lab import storages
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
    "128 KiB sequential": "--rw=write --bs=128k --iodepth=1",
}
RESYNC, FAILOVER = "resync of 32 MiB", "power cut to first write"
FILL = "dd if=/dev/urandom of=/srv/orders/load bs=1M count=32 conv=fsync,notrunc"
FIO = "fio --filename=/srv/orders/load --direct=1 --ioengine=libaio --time_based --runtime=2"
TEXT = """# Storage drivers side by side

`make bench WHAT=drivers N={runs}`: {facts}.

Each figure is a time, and its ratio to DRBD with protocol C: lower is better.

{table}

- Writes are 2 s of fio with direct I/O into a file, on ext4 or NFS: seconds divided by writes,
  median of {runs}.
- A resync counts from the moment the cable is back until the cluster has the copy in sync. It
  includes reconnecting. It and the failover are single runs.
- The failover has no fence device and the profile `tolerant`, so 15 s of it are the lease.
- The hosts are user-mode Linux with one processor each. A system call costs far more there than on
  real hardware, which burdens Holdfast's data path, a process, and not the drivers in the kernel.
  [Volumes beside their peers](volumes.md) has it on a native kernel.
"""


def measure(shop, runs):
    """Seconds, by row."""
    owner, other = shop.settled()
    owner.run(f"pkill -STOP -f 'lab/writer[.]py'; {FILL}")
    found = {}
    for name, load in LOADS.items():
        jobs = "--name=job --stonewall " * runs
        owner.run(f"{FIO} {load} --output-format=json --output=/tmp/fio {jobs}", within=60 * runs)
        done = json.loads(owner.run("cat /tmp/fio"))["jobs"]
        found[name] = 1 / statistics.median(job["write"]["iops"] for job in done)
    owner.run("pkill -CONT -f 'lab/writer[.]py'")
    if shop.kind.share is None:
        other.unplug(SAN)
        shop.shows("│ behind")
        owner.run(FILL)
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


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--runs", type=int, default=3)
    runs = parser.parse_args().runs
    about = ", ".join(f"{key} {value}" for key, value in facts().items())
    found = {}
    for name, kind in KINDS.items():
        with tempfile.TemporaryDirectory() as folder, opened(Path(folder), kind) as shop:
            found[name] = measure(shop, runs)
        print(name, found[name], flush=True)  # noqa: T201
    rows = [["", *found], ["---"] * (len(found) + 1)]
    for row, base in found[BASE].items():
        rows.append([row, *(cell(one.get(row), base) for one in found.values())])
    table = "\n".join(f"| {' | '.join(row)} |" for row in rows)
    PAGE.write_text(TEXT.format(runs=runs, facts=about, table=table))


if __name__ == "__main__":
    main()
