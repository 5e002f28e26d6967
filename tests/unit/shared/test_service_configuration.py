"""Which files configure a service, for units like those of Debian and Fedora."""

import shutil
from pathlib import Path

import pytest

from holdfast.kinds.systemd import configuration, packages


def unit(name, *commands, **more):
    starts = [[line.split()[0], line.split(), False] for line in commands]
    return {"Id": f"{name}.service", "ExecStart": starts, **more}


POSTGRESQL = unit(
    "postgresql@15-main",
    "/usr/bin/pg_ctlcluster --skip-systemctl-redirect 15-main start",
    RequiresMountsFor=["/etc/postgresql/15/main", "/var/lib/postgresql/15/main"],
    Asserts=[["AssertPathExists", False, False, "/etc/postgresql/15/main/postgresql.conf", 0]],
)
MARIADB = unit("mariadb", "/bin/sh -c mariadbd", "/etc/mysql/debian-start", User="mysql")
OF_FEDORA = unit("mariadb", "/usr/libexec/mariadbd --basedir=/usr", User="mysql")
REDIS_B = unit("redis-server@b", "/usr/bin/redis-server /etc/redis/redis-b.conf")
PHP = unit("php8.2-fpm", "/usr/sbin/php-fpm8.2 --fpm-config /etc/php/8.2/fpm/php-fpm.conf")
SHOP = unit("shop", "/opt/shop --key=/etc/ssl/shop.pem /opt/etc/other/x", User="root")
SERVICES = [
    (POSTGRESQL, "postgresql-common", "postgresql postgresql-common/x", "postgresql/15/main"),
    (MARIADB, "mariadb-server", "mysql/debian-start security/user_map.conf", "mysql"),
    (OF_FEDORA, "mariadb-server", "my.cnf.d/server.cnf logrotate.d/mariadb", "my.cnf my.cnf.d"),
    (unit("redis-server", "/usr/bin/redis-server /etc/redis/redis.conf"), "redis", "", "redis"),
    (REDIS_B, "redis-server", "redis/redis.conf", "redis/redis-b.conf"),
    (unit("nginx", "/usr/sbin/nginx"), "nginx-common", "nginx/nginx.conf ufw/x/nginx", "nginx"),
    (PHP, "php8.2-fpm", "php/8.2/fpm/php-fpm.conf apache2/conf-available/x", "php/8.2/fpm"),
    (unit("smbd", "/usr/sbin/smbd"), "samba", "apparmor.d/samba cron.daily/samba", "samba"),
    (unit("postfix@-", "/usr/sbin/postmulti"), "postfix", "postfix/sasl ppp/x/postfix", "postfix"),
    (SHOP, "", "", "shop ssl/shop.pem"),
]


@pytest.mark.parametrize(("properties", "package", "contents", "expected"), SERVICES)
def test_a_service_has_its_own_folders_and_no_others(properties, package, contents, expected):
    installed = [f"/etc/{path}" for path in contents.split()]
    found = configuration.in_etc([properties], package.split(), installed)
    wanted = {f"/etc/{path}" for path in expected.split()}
    names = [configuration.stem(properties["Id"]), properties.get("User"), package]
    forms = ("/etc/{}", "/etc/{}.conf", "/etc/default/{}", "/etc/sysconfig/{}")
    guessed = {form.format(name) for form in forms for name in names}
    assert wanted <= set(found) <= wanted | guessed
    assert not any(path.startswith(f"{other}/") for path in wanted for other in found)


def test_the_files_of_a_unit_are_without_holdfasts_and_those_of_one_boot():
    properties = {
        "FragmentPath": "/lib/systemd/system/a.service",
        "DropInPaths": ["/etc/a.service.d/50-holdfast.conf", "/etc/a.service.d/override.conf"],
        "EnvironmentFiles": [["/srv/a.env", True], ["/run/a", True]],
    }
    assert configuration.unit_files([properties]) == [
        "/lib/systemd/system/a.service",
        "/srv/a.env",
        "/etc/a.service.d/override.conf",
    ]


@pytest.mark.skipif(not Path("/var/lib/dpkg/status").exists(), reason="needs dpkg")
async def test_dpkg_names_the_package_of_a_file_with_its_contents_and_version():
    assert await packages.owning([shutil.which("sed"), "/no/such/file"]) == ["sed"]
    assert any(path.endswith("/bin/sed") for path in await packages.contents(["sed"]))
    assert (await packages.versions(["se*", "no-such-package"]))["sed"][0].isdigit()
