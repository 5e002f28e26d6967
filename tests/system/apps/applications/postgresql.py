"""PostgreSQL with a WAL archive, and the client's table in a tablespace."""

import time

from tests.support.debian import POSTGRESQL
from tests.system.apps.applications.base import (
    ADDRESS,
    PASSWORD,
    READS_WITHIN,
    Application,
    expect,
    output,
    payload,
    rows,
)

ARCHIVE, TABLESPACE = "/srv/wal-archive", "/srv/tablespaces/fast"
SEGMENT = 16 << 20
# As PostgreSQL's guide asks: durable, never overwriting, and content with an identical file.
_ARCHIVE_COMMAND = (
    f"cmp -s %p {ARCHIVE}/%f || {{ test ! -f {ARCHIVE}/%f && cp %p {ARCHIVE}/part "
    f"&& sync {ARCHIVE}/part && mv {ARCHIVE}/part {ARCHIVE}/%f && sync {ARCHIVE}; }}"
)


class PostgreSQL(Application):
    title = "PostgreSQL"
    packages = ("postgresql", f"postgresql-{POSTGRESQL}")
    units = (f"postgresql@{POSTGRESQL}-main",)
    user = "postgres"
    folders = (f"/var/lib/postgresql/{POSTGRESQL}/main", ARCHIVE, TABLESPACE)
    configure = f"""
cat >/etc/postgresql/{POSTGRESQL}/main/conf.d/shop.conf <<END
listen_addresses = '*'
archive_mode = on
archive_command = '{_ARCHIVE_COMMAND}'
END
echo 'host all all samenet scram-sha-256' >>/etc/postgresql/{POSTGRESQL}/main/pg_hba.conf
systemctl restart postgresql@{POSTGRESQL}-main
"""
    populate = f"""
install -d -m 755 /srv/tablespaces
install -d -m 700 -o postgres -g postgres {ARCHIVE} {TABLESPACE}
cd /; runuser -u postgres -- psql -v ON_ERROR_STOP=1 <<END
create role shop login superuser password '{PASSWORD}';
create tablespace fast location '{TABLESPACE}';
create table writes (n int primary key, content text) tablespace fast;
END
"""
    standby = f"systemctl stop postgresql@{POSTGRESQL}-main"
    command = f"holdfast protect postgresql@{POSTGRESQL}-main --move-data --address {ADDRESS}"
    promise = "a commit; the archive must also hold every WAL segment"

    def write(self, address, number):
        insert = f"insert into writes values ({number}, '{payload(number)}');"
        expect(self.ask(_client(address), insert), "INSERT 0 1")

    def read(self, address, owner, promised):
        self._check_archive(address)
        return rows(output([*_client(address), "-c", "select n, content from writes"]))

    def _check_archive(self, address: str) -> None:
        def select(what: str) -> list[str]:
            return output([*_client(address), "-c", f"select {what}"]).decode().split()

        (last,) = select("pg_walfile_name(pg_switch_wal())")
        wanted = {f"{last[:16]}{n:08X}" for n in range(1, int(last[16:], 16) + 1)}
        whole = f"(pg_stat_file('{ARCHIVE}/' || name, true)).size = {SEGMENT}"
        deadline = time.monotonic() + READS_WITHIN
        while lacking := wanted - {*select(f"name from pg_ls_dir('{ARCHIVE}') name where {whole}")}:
            if time.monotonic() > deadline:
                self.faults.append(f"the WAL archive lacks {', '.join(sorted(lacking))}")
                return
            time.sleep(0.5)


def _client(address: str) -> list[str]:
    server = f"host={address} dbname=postgres user=shop password={PASSWORD}"
    return ["psql", "-XAt", "-F", " ", "-v", "ON_ERROR_STOP=1", server]
