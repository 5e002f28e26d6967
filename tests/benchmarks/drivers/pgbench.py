"""pgbench's transactions a second, with the whole of PostgreSQL on a driver's volume."""

import re
from functools import partial

from tests.system.storage import shared_disk, storages
from tests.system.storage.cluster import KEPT

MIB = 192
"""Of the volume: the usual ones of the lab have no room for a database."""
_USUAL_BLOCKS = "sed -i 's/blocksize = 1024/blocksize = 4096/' /etc/mke2fs.conf"
"""Below 512 MiB, mke2fs takes blocks of 1 KiB, so that writes would straddle the copies' pages."""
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
    """The same storage with a size of MIB, and the block size of a large file system."""

    def reach(host, storage):
        host.run(_USUAL_BLOCKS)
        if not kind.share and kind is not storages.REPLICATED:
            host.run(f"truncate --size {MIB}M {KEPT}/orders.raw")
        kind.reach(host, storage)

    share = partial(shared_disk.share, mib=MIB) if kind is storages.ISCSI else kind.share
    volume = kind.volume.replace(f'"{storages.MIB}MiB"', f'"{MIB}MiB"')
    return kind._replace(volume=volume, share=share, reach=reach)


def transactions(host, runs, client_counts, seconds):
    """Each run's rate, by number of clients. The host's power is to be cut afterwards."""
    host.run("pkill -STOP -f 'storage/writer[.]py'; install -d -m 700 -o postgres /srv/orders/pg")
    host.run(f"{_AS_POSTGRES} '{_START}'", within=600)
    found = {}
    for clients in client_counts:
        load = f"pgbench -n -M prepared --builtin simple-update -c {clients} -T {seconds}"
        said = "".join(
            host.run(f"{_AS_POSTGRES} '{load}'", within=seconds + 90) for _ in range(runs)
        )
        found[clients] = list(map(float, re.findall(r"^tps = (\S+)", said, re.MULTILINE)))
    return found
