"""Chooses the deepest harmless checks that a service is seen to pass."""

import asyncio
from ipaddress import ip_interface
from itertools import groupby
from pathlib import Path

from holdfast import checks, structs
from holdfast.checks import handshake
from holdfast.console.protect import processes
from holdfast.console.protect.draft import Found, local_checks
from holdfast.kinds.address.section import AddressResource
from holdfast.kinds.section import (
    Check,
    HandshakeCheck,
    HttpCheck,
    MysqlCheck,
    PostgresqlCheck,
    RedisCheck,
    TcpCheck,
)
from holdfast.local.listeners import ANY
from holdfast.wire.surveys import MOST

_MYSQL = frozenset({"mariadbd", "mysqld"})
_REDIS = frozenset({"redis-server", "valkey-server"})
_POSTGRESQL = frozenset({"postgres", "postmaster"})
_ALIVE = ("200-499", "501-599")
"""No restart cures a missing page, a maintenance mode, or a failed server behind a proxy."""
MOST_ASKED = 8
_ETC = Path("/etc")
_REDIS_SETTINGS = ("redis/*.conf", "valkey/*.conf", "redis.conf")


async def of_members(
    found: Found, address: AddressResource | None
) -> tuple[dict[str, list[Check]], list[str]]:
    """The checks of each unit by its title, and how the operator could get better ones."""
    chosen = await asyncio.gather(*(choose(one, address) for one in found.members))
    by_title = {one.title: its for one, (its, _) in zip(found.members, chosen, strict=True)}
    return by_title, [sentence for _, advice in chosen for sentence in advice]


async def choose(found: Found, address: AddressResource | None) -> tuple[list[Check], list[str]]:
    """Checks that pass now, and how the operator could get better ones.

    A connection shows that the address that clients use is served. The deeper check uses the
    loopback address, for which no server needs a name server or bans a client.
    """
    public = {one.port for one in found.listeners if one.protocol == "tcp" and one.host in ANY}
    programs, advice = processes.names(found.pids), list[str]()
    by_port = groupby(local_checks(found.listeners), lambda one: one.port)
    ports = [next(same) for _, same in by_port][:MOST_ASKED]
    if programs & _MYSQL and ports:
        return await _mysql(ports[0], contained=found.contained)
    ports = [one for one in ports if (await checks.run(one)).ok]
    if not ports:
        return [], []
    first = ports[0]
    if programs & _REDIS:
        for port in ports:
            if ping := await _ping(port, found):
                return [ping], []
        advice.append(
            f"port {first.port} gets a `tcp` check, which passes while Redis loads or hangs: "
            "replace it by a `redis` check with a `password_file`"
        )
        deeper = []
    elif programs & _POSTGRESQL:
        deeper = [await _passing(PostgresqlCheck(host=first.host, port=first.port))]
    else:
        deeper = await asyncio.gather(*map(_deepest, ports))
    if address is not None and first.port in public:
        first = structs.replace(first, host=str(ip_interface(address.address).ip))
    return [first, *[one for one in deeper if one][:1]], advice


async def _mysql(port: TcpCheck, *, contained: bool) -> tuple[list[Check], list[str]]:
    """The server blocks a host that keeps connecting without a login, except on loopback."""
    login = MysqlCheck(host=port.host, port=port.port)
    if await _passing(login):
        return [login], []
    check = HandshakeCheck(host=port.host, port=port.port, interval=30)
    # Through a container's published port, the connection comes from another address.
    greeting = None if contained else await _passing(check)
    create = f"mysql -e \"CREATE USER {login.user}@'{'%' if contained else port.host}'\""
    return [greeting] if greeting else [], [
        f"port {port.port} has no `mysql` check, and the server logs any other as an aborted "
        f"connection: run `{create}` first"
    ]


async def _deepest(port: TcpCheck) -> Check | None:
    opening = await handshake.discover(port.host, port.port)
    host = f"[{port.host}]" if ":" in port.host else port.host
    if opening.status:
        url = f"http{'s' * opening.tls}://{host}:{port.port}/"
        page = HttpCheck(
            url=url, status=[*_ALIVE], verify=not opening.tls, interval=5, deadline=10, failures=3
        )
        if await _passing(page):
            return page
    greets = opening.greeting is not None
    check = HandshakeCheck(host=port.host, port=port.port, tls=opening.tls, greeting=greets)
    return await _passing(check) if greets or opening.tls else None


async def _passing(check: TcpCheck | HttpCheck) -> Check | None:
    return check if (await checks.run(check)).ok else None


async def _ping(port: TcpCheck, found: Found) -> RedisCheck | None:
    """A `redis` check that passes, if need be with the password in the server's configuration."""
    check = RedisCheck(host=port.host, port=port.port)
    result = await checks.run(check)
    if not result.unknown:
        return check if result.ok or result.busy else None
    for file in await asyncio.to_thread(_redis_settings, found):
        login = structs.replace(check, password_file=file)
        result = await checks.run(login)
        if result.ok or result.busy:
            return login
    return None


def _redis_settings(found: Found) -> list[str]:
    """A container's own come first. Redis hides its command line, which names the file."""
    mounted = [file for path in map(Path, found.read) for file in (path, *path.glob("*.conf"))]
    usual = [file for pattern in _REDIS_SETTINGS for file in sorted(_ETC.glob(pattern))]
    return [str(file) for file in (*mounted, *usual) if file.suffix == ".conf"][:MOST]
