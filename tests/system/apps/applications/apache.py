"""Apache with a PHP site that keeps its data in MariaDB on the same host."""

from tests.system.apps.applications.base import (
    ADDRESS,
    ANSWERS_WITHIN,
    PASSWORD,
    Application,
    expect,
    output,
    payload,
    rows,
)

CURL = ("curl", "-fsS", "--noproxy", "*")


class Apache(Application):
    title = "Apache with PHP and MariaDB"
    packages = ("apache2", "libapache2-mod-php", "php-mysql", "mariadb-server")
    units = ("mariadb", "apache2")
    user = "mysql"
    folders = ("/var/lib/mysql",)
    configure = f"""
rm /var/www/html/index.html
cat >/var/www/html/index.php <<'END'
<?php
$site = new mysqli('localhost', 'site', '{PASSWORD}', 'site');
if ($_POST) {{
    $site->execute_query('insert into writes values (?, ?)', [$_POST['n'], $_POST['content']]);
    echo 'stored';
}} elseif ($_GET) {{
    foreach ($site->query('select * from writes') as $row) echo implode(' ', $row), ' ';
}}
END
systemctl restart mariadb apache2
"""
    populate = f"""
mariadb <<END
create database site;
create table site.writes (n int primary key, content text);
grant all on site.* to site@localhost identified by '{PASSWORD}';
END
"""
    standby = "systemctl stop apache2 mariadb"
    command = f"holdfast protect apache2 --with mariadb --move-data --address {ADDRESS}"
    promise = "the answer of a page that has committed a row"
    pause = 0.2

    def write(self, address, number):
        form = f"n={number}&content={payload(number)}"
        expect(output([*CURL, "-d", form, f"http://{address}/"], ANSWERS_WITHIN).decode(), "stored")

    def read(self, address, owner, promised):
        return rows(output([*CURL, f"http://{address}/?all"]))
