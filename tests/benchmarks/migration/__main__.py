"""`python -m tests.benchmarks.migration [--runs N] [--out FOLDER]`; needs root."""

import argparse
import statistics
import sys
import tempfile
from datetime import UTC, datetime
from pathlib import Path

from tests.benchmarks.machine import facts
from tests.system.apps.site import Site, opened
from tests.system.guests import live_guest, migrations

PAGE = """\
# The pause of a live migration

<!-- Written by `make bench WHAT=migration`. -->
Two equal guests, each with 256 MiB and one disk, write and flush a block, and rest for 50 ms
between two writes. The pause lasts from the last flushed write on one host to the first on the
other, as a serial port shows it outside. So it includes that rest. Each guest moves {runs} times,
and they take turns.

| moved by | its disk | median, s | range, s |
|---|---|---|---|
| `holdfast switchover` | a replicated volume | {ours} |
| `virsh migrate --live --p2p` | one `qemu-nbd` for both hosts | {plain} |

The median of Holdfast is {ratio:.1f} times that of libvirt alone.

The hosts are [minimal Debian containers](../../tests/system/apps/README.md) on one machine,
installed by `holdfast deploy`.
The guests are emulated: after a move QEMU translates their code again, on
processors that all three places share. libvirt alone uses no TLS, and QEMU's default limit for the
[last pass](../../shared/holdfast/kinds/vm/README.md#limits-of-a-live-migration). Each further
volume of a guest lengthens Holdfast's pause.

Taken on {taken}. Machine: {machine}.
"""
_SHARED_DISK = """<disk type="network"><driver name="qemu" type="raw"/>
<source protocol="nbd"><host name="{address}"/></source><target dev="vda" bus="virtio"/></disk>"""
_SERVE = """
truncate -s 32M /srv/plain.raw
systemd-run qemu-nbd --format raw --shared 4 --persistent --bind {address} /srv/plain.raw
"""
_LISTEN = """
echo 'auth_tcp = "none"' >>/etc/libvirt/libvirtd.conf
systemctl stop libvirtd 'libvirtd*.socket'; systemctl start libvirtd-tcp.socket libvirtd
"""


def main() -> None:
    """Measure, and write the page."""
    parser = argparse.ArgumentParser(prog="tests.benchmarks.migration")
    parser.add_argument("--runs", type=int, default=10, help="moves of each guest (10)")
    parser.add_argument("--out", type=Path, default=Path("docs/benchmarks"))
    options = parser.parse_args()
    if options.runs < 1:
        parser.error("at least one run")
    machine = facts()
    with tempfile.TemporaryDirectory(dir="/var/tmp") as folder, opened(Path(folder)) as site:
        live_guest.prepare(site)
        site.deploy()
        migrations.add_group(site, disks=1)
        add_peer(site)
        text = page(*measure(site, options.runs), machine)
    options.out.mkdir(parents=True, exist_ok=True)
    (options.out / "migration.md").write_text(text)
    sys.stdout.write(text)


def add_peer(site: Site) -> None:
    """The guest `plain` runs on alpha, and libvirt listens on the hosts' own network."""
    address = site.witness.address()
    site.witness.install("--no-install-recommends", "qemu-utils")
    site.witness.run(_SERVE.format(address=address))
    for host in site.hosts:
        host.run(_LISTEN)
        live_guest.define(host, _SHARED_DISK.format(address=address), "plain", 1)
    site.alpha.run("virsh start plain")


def measure(site: Site, runs: int) -> tuple[list[float], list[float]]:
    """The pauses of Holdfast, and those of libvirt alone."""
    with live_guest.Observer(site) as ours, live_guest.Observer(site, 1) as plain:
        plain.writes()
        here, there = sorted(site.hosts, key=lambda one: one.name != plain.hosts()[-1])
        for _ in range(runs):
            target = migrations.ends(site)[1]
            ours.writes()
            site.holdfast(f"switchover erp --to {target.name}")
            ours.writes(target.name)
            to = f"qemu+tcp://{there.address()}/system tcp://{there.address()}"
            here.run(f"virsh migrate --live --p2p plain {to}")
            plain.writes(there.name)
            here, there = there, here
            sys.stdout.write(f"seconds: {ours.gaps()[-1]:.2f} and {plain.gaps()[-1]:.2f}\n")
        assert len(ours.boots) == len(plain.boots) == 1
        return ours.gaps(), plain.gaps()


def page(ours: list[float], plain: list[float], machine: dict[str, str]) -> str:
    """The page of these pauses."""

    def cells(times: list[float]) -> str:
        return f"{statistics.median(times):.2f} | {min(times):.2f} to {max(times):.2f}"

    return PAGE.format(
        runs=len(ours),
        ours=cells(ours),
        plain=cells(plain),
        ratio=statistics.median(ours) / statistics.median(plain),
        taken=datetime.now(UTC).strftime("%Y-%m-%d"),
        machine="; ".join(f"{name} {value}" for name, value in machine.items()),
    )


if __name__ == "__main__":
    main()
