"""MariaDB with its binary log in /var/log/mysql, where Debian's configuration suggests it."""

import re

from tests.system.apps import manual
from tests.system.apps.applications.base import (
    ADDRESS,
    PASSWORD,
    Application,
    NoAnswer,
    output,
    payload,
    rows,
)


class MariaDB(Application):
    title = "MariaDB"
    packages = ("mariadb-server",)
    units = ("mariadb",)
    user = "mysql"
    folders = ("/var/lib/mysql", "/var/log/mysql")
    configure = """
install -d -m 2750 -o mysql -g adm /var/log/mysql
cat >/etc/mysql/mariadb.conf.d/60-shop.cnf <<END
[mysqld]
bind-address = 0.0.0.0
server-id = 1
log_bin = /var/log/mysql/mysql-bin.log
sync_binlog = 1
END
systemctl restart mariadb
"""
    populate = f"""
mariadb <<END
create database shop;
create table shop.writes (n int primary key, content text);
create user shop identified by '{PASSWORD}';
grant all on shop.* to shop;
END
{manual.command("applications.md", "mariadb -e")}
"""
    standby = "systemctl stop mariadb"
    command = f"holdfast protect mariadb --move-data --address {ADDRESS}"
    promise = "a commit; its GTID must also be above that of the commit before"
    _sequence = 0

    def write(self, address, number):
        insert = f"insert into writes values ({number}, '{payload(number)}'); select @@last_gtid;"
        answer = self.ask(_client(address), insert)
        if not (gtid := re.fullmatch(r"0-1-(\d+)", answer)):
            raise NoAnswer(answer)
        if int(gtid[1]) <= self._sequence:
            self.faults.append(f"the GTID fell from 0-1-{self._sequence} to {answer}")
        self._sequence = int(gtid[1])

    def read(self, address, owner, promised):
        return rows(output([*_client(address), "-e", "select n, content from writes"]))


def _client(address: str) -> list[str]:
    batch = ["--batch", "--unbuffered", "--skip-column-names", "--skip-reconnect"]
    return ["mariadb", "--no-defaults", *batch, "-h", address, "-ushop", f"-p{PASSWORD}", "shop"]
