"""pgbench's transactions a second, with the whole of PostgreSQL on a driver's volume."""

import re
from functools import partial

from tests.system.lab import shared_disk, storages
from tests.system.lab.cluster import KEPT

MIB = 192
"""Of the volume: the usual ones of the lab have no room for a database."""
SECONDS = 30
_AS_POSTGRES = (
    "cd /tmp; runuser -u postgres -- env PGHOST=/tmp PGDATA=/srv/orders/pg LC_ALL=C "
    "PATH=$(ls -d /usr/lib/postgresql/*/bin | tail -n 1):/usr/bin:/bin sh -ec"
)
_SETTINGS = "-k /tmp -c listen_addresses= -c shared_buffers=32MB -c max_wal_size=48MB"
_START = f"""
initdb --no-sync --wal-segsize 4
pg_ctl start --timeout 300 --log /tmp/postgres.log -o "{_SETTINGS}" >/dev/null
pgbench --initialize --quiet --scale 1
sync
"""


def roomy(kind):
    """The same storage, with MIB."""

    def reach(host, storage):
        host.run(f"truncate --size {MIB}M {KEPT}/orders.raw")
        kind.reach(host, storage)

    if kind is storages.ISCSI:
        return kind._replace(share=partial(shared_disk.share, mib=MIB))
    if kind is storages.REPLICATED:
        return kind._replace(volume=kind.volume.replace(f'"{storages.MIB}MiB"', f'"{MIB}MiB"'))
    return kind if kind.share else kind._replace(reach=reach)


def transactions(host, runs, client_counts):
    """Each run's rate, by number of clients. The host's power is to be cut afterwards."""
    host.run("pkill -STOP -f 'lab/writer[.]py'; install -d -m 700 -o postgres /srv/orders/pg")
    host.run(f"{_AS_POSTGRES} '{_START}'", within=600)
    found = {}
    for clients in client_counts:
        load = f"pgbench -n -M prepared --builtin simple-update -c {clients} -T {SECONDS}"
        said = "".join(host.run(f"{_AS_POSTGRES} '{load}'", within=120) for _ in range(runs))
        found[clients] = list(map(float, re.findall(r"^tps = (\S+)", said, re.MULTILINE)))
    return found
