"""Mistakes on a standby that only a start of the service shows."""

from dataclasses import dataclass

from tests.support.debian import POSTGRESQL
from tests.system.apps.applications.base import payload

OTHER_POSTGRESQL = "/opt/postgresql-16"
_PROGRAMS = f"/usr/lib/postgresql/{POSTGRESQL}"
_SETTINGS = f"/etc/postgresql/{POSTGRESQL}/main/conf.d"
_CERTIFICATE = "/etc/ssl/certs/ssl-cert-snakeoil.pem"


@dataclass(frozen=True)
class Service:
    """One of the applications, with the settings that the mistakes need."""

    group: str
    packages: tuple[str, ...]
    configure: str
    """A script for both hosts, before the application is protected."""
    query: str
    """For `--run`. The reply comes from the data on the volume."""
    reply: str
    after_protect: str = "passed: "
    """What the rehearsal at the end of `protect` says."""


SERVICES = {
    "postgresql": Service(
        "postgresql",
        ("ssl-cert",),
        f"echo \"shared_preload_libraries = 'pg_stat_statements'\" >{_SETTINGS}/statements.conf",
        "cd /; runuser -u postgres -- psql -Atc \"select 'rows: ' || (count(*) > 0) from writes\"",
        "rows: true",
    ),
    "mariadb": Service(
        "mariadb",
        (),
        "true",
        "mariadb -Ne \"select concat('rows: ', count(*) > 0) from shop.writes\"",
        "rows: 1",
    ),
    "nginx": Service(
        "nginx",
        ("ssl-cert", "libnginx-mod-stream", "curl"),
        "echo 'server { listen 443 ssl; include snippets/snakeoil.conf; }'"
        " >/etc/nginx/conf.d/tls.conf",
        "curl -fsS http://127.0.0.1/uploads/2",
        payload(2)[:64],
        "cannot be rehearsed: the service starts, but uses nothing on volume nginx",
    ),
}


@dataclass(frozen=True)
class Mistake:
    service: str
    plant: str
    undo: str
    cause: str
    """A pattern for what the rehearsal must say."""


def _missing(service: str, path: str, cause: str) -> Mistake:
    return Mistake(service, f"mv {path} /root/missing", f"mv /root/missing {path}", cause)


def _added(service: str, path: str, line: str, cause: str) -> Mistake:
    plant = f"mkdir -p $(dirname {path}); printf '%b\\n' \"{line}\" >{path}"
    return Mistake(
        service, f"{plant}; systemctl daemon-reload", f"rm {path}; systemctl daemon-reload", cause
    )


MISTAKES = {
    "postgresql-typo": _added(
        "postgresql",
        f"{_SETTINGS}/tuning.conf",
        "shared_bufers = 256MB",
        'unrecognized configuration parameter "shared_bufers"',
    ),
    "postgresql-library": _missing(
        "postgresql",
        f"{_PROGRAMS}/lib/pg_stat_statements.so",
        'could not access file "pg_stat_statements"',
    ),
    "postgresql-certificate": _missing(
        "postgresql", _CERTIFICATE, "could not load server certificate file"
    ),
    "postgresql-major-version": Mistake(
        "postgresql",
        f"mv {_PROGRAMS}/bin /root/missing; ln -s {OTHER_POSTGRESQL}/bin {_PROGRAMS}/bin",
        f"rm {_PROGRAMS}/bin; mv /root/missing {_PROGRAMS}/bin",
        f"initialized by PostgreSQL version {POSTGRESQL}, which is not compatible",
    ),
    "postgresql-data-folder": Mistake(
        "postgresql",
        "install -d -o postgres /srv/other; cd /; "
        f"runuser -u postgres -- {_PROGRAMS}/bin/initdb --no-sync /srv/other/main; "
        f"echo \"data_directory = '/srv/other/main'\" >{_SETTINGS}/other.conf",
        f"rm -r /srv/other {_SETTINGS}/other.conf",
        "/srv/other/main",
    ),
    "mariadb-typo": _added(
        "mariadb",
        "/etc/mysql/mariadb.conf.d/70-tuning.cnf",
        r"[mysqld]\ninnodb_bufer_pool_size = 64M",
        "unknown variable 'innodb_bufer_pool_size",
    ),
    "mariadb-user": _added(
        "mariadb",
        "/etc/systemd/system/mariadb.service.d/user.conf",
        r"[Service]\nUser=past\nGroup=past",
        "Permission denied|must be writable",
    ),
    "nginx-typo": _added(
        "nginx",
        "/etc/nginx/conf.d/tuning.conf",
        "client_max_body_sise 8m;",
        'unknown directive "client_max_body_sise"',
    ),
    "nginx-certificate": _missing("nginx", _CERTIFICATE, "cannot load certificate"),
    "nginx-library": _missing(
        "nginx", "/usr/lib/nginx/modules/ngx_stream_module.so", r"dlopen\(\) .*ngx_stream_module"
    ),
}
