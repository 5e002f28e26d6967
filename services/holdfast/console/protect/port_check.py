"""Chooses the deepest checks that a service is seen to pass.

A port is sent only a protocol that it is known to speak, since a server may store whatever it
receives. In a dry run, no port is sent anything.
"""

import asyncio
from collections.abc import Collection, Iterable
from dataclasses import replace
from ipaddress import ip_interface
from itertools import groupby
from pathlib import Path

from holdfast import checks, structs
from holdfast.checks import handshake, servers
from holdfast.checks.servers import Speaks
from holdfast.console.protect import processes
from holdfast.console.protect.draft import Found, local_checks
from holdfast.errors import HoldfastError
from holdfast.kinds.address.section import AddressResource
from holdfast.kinds.section import (
    SERVER_ERRORS,
    Check,
    HandshakeCheck,
    HttpCheck,
    MysqlCheck,
    PostgresqlCheck,
    RedisCheck,
    TcpCheck,
)
from holdfast.local.listeners import ANY
from holdfast.wire.behaviour import Opening
from holdfast.wire.surveys import MOST

_ALIVE = ("200-499", SERVER_ERRORS)
"""No restart cures a missing page, a maintenance mode, or a failed server behind a proxy."""
MOST_ASKED = 8
_HTTPS, _REDIRECTS, _BROKEN = 443, range(300, 400), 500
_ETC = Path("/etc")
_REDIS_SETTINGS = ("redis/*.conf", "valkey/*.conf", "redis.conf")


def with_protocols(found: Found, http: Collection[int], *, dry_run: bool) -> Found:
    """Return the service with what its ports are known to speak, found without a connection.

    The operator has said that the ports `http` speak HTTP. This may wait for a disk. Raises
    HoldfastError.
    """
    known = [port.port for unit in found.members for port in tcp_ports(unit)]
    for number in (number for number in http if number not in known):
        problem = f"{found.title} has no such TCP port at a loopback address"
        cure = f"give one of {', '.join(map(str, known))}" if known else "leave it out"
        raise HoldfastError(problem, place=f"--http {number}", cure=cure)

    def examined(unit: Found) -> Found:
        named = frozenset(port.port for port in tcp_ports(unit) if port.port in http)
        speaks = _spoken(unit) | {(number, "tcp"): Speaks.HTTP for number in named}
        return replace(unit, speaks=speaks, http=named, dry_run=dry_run)

    return replace(examined(found), companions=[*map(examined, found.companions)])


def tcp_ports(found: Found) -> list[TcpCheck]:
    """Return a connection check for each port that can be checked, the best first."""
    by_port = groupby(local_checks(found.listeners), lambda one: one.port)
    return sorted((next(same) for _, same in by_port), key=lambda one: one.port not in found.http)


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
    speaks = {port: found.speaks.get((port.port, "tcp")) for port in tcp_ports(found)[:MOST_ASKED]}
    deeper, advice = list[Check](), list[str]()
    if mysql := [port for port in speaks if speaks[port] is Speaks.MYSQL]:
        deeper, advice = await _mysql(mysql[0], found)
    ports = [port for port in speaks if port not in mysql and (await checks.run(port)).ok]
    if redis := [port for port in ports if speaks[port] is Speaks.REDIS]:
        if ping := await _ping(redis, found):
            deeper, ports = [*deeper, ping], [port for port in ports if port not in redis]
        else:
            advice.append(
                f"port {redis[0].port} gets a `tcp` check, which passes while Redis loads or "
                "hangs: replace it by a `redis` check with a `password_file`"
            )
    if port := next((port for port in ports if speaks[port] is Speaks.POSTGRESQL), None):
        deeper += await _passing(PostgresqlCheck(host=port.host, port=port.port), found)
    unknown = [port for port in ports if speaks[port] is None]
    pages = await http_checks([port for port in ports if speaks[port] is Speaks.HTTP], found)
    deeper += pages or await _greeting(unknown)
    advice += accepted_errors(pages)
    if found.dry_run:
        advice += _untried(deeper, [] if pages else unknown)
    if not ports:
        return deeper, advice
    first = ports[0]
    public = {one.port for one in found.listeners if one.protocol == "tcp" and one.host in ANY}
    if address is not None and first.port in public:
        first = structs.replace(first, host=str(ip_interface(address.address).ip))
    return [first, *deeper], advice


async def http_checks(ports: list[TcpCheck], found: Found) -> list[Check]:
    """Return a passing check for the best of these ports, all of which speak HTTP.

    Each port that the operator has named gets a check. Raises HoldfastError if it passes none.
    """
    pages = await asyncio.gather(*(_page(port, found) for port in ports))
    for port, page in zip(ports, pages, strict=True):
        if not page and port.port in found.http:
            cure = "repair the site, or leave the option out"
            problem = "`GET /` gets no HTTP answer there, or status 500"
            raise HoldfastError(problem, place=f"--http {port.port}", cure=cure)
    passing = [page for page in pages if page]
    named = [check for check, port, _ in passing if port in found.http]
    # A redirect goes on working when the site behind it has failed.
    best = sorted(passing, key=lambda page: page[2] in _REDIRECTS)[:1]
    return [*named] or [check for check, _, _ in best]


def accepted_errors(chosen: Iterable[Check]) -> list[str]:
    """Return a sentence for each check that takes a server error for the normal answer."""
    return [
        f"{check.url} answers with status {status} now, so that is never reported: if the site "
        f"is out of order, remove {status} from the check's `status` once it is repaired"
        for check in chosen
        if isinstance(check, HttpCheck)
        for status in check.status
        if status not in _ALIVE
    ]


def _spoken(found: Found) -> dict[tuple[int, str], Speaks]:
    families = {pid: processes.family(pid) for pid in found.pids if found.contained}
    everything = {*found.pids, *(pid for family in families.values() for pid in family)}
    speaks = {}
    for port, protocol in sorted({(one.port, one.protocol) for one in found.listeners})[:MOST]:
        inside = found.published.get((port, protocol))
        pids = families[inside.pid] if inside else everything
        if known := servers.spoken(pids, inside.port if inside else port, protocol):
            speaks[port, protocol] = known
    return speaks


def _untried(deeper: list[Check], unknown: list[TcpCheck]) -> list[str]:
    """Return what a dry run cannot know about the checks."""
    said = []
    if kinds := [checks.kind(check) for check in deeper if not isinstance(check, HandshakeCheck)]:
        said.append(
            f"a dry run sends the service nothing, so the check {', '.join(kinds)} is untried: "
            "the real run adapts it to the answer, or leaves it out"
        )
    if unknown:
        said.append(
            f"the protocol of port {', '.join(str(port.port) for port in unknown)} is unknown: the "
            "real run tries HTTP and TLS on a throw-away copy of the service, and adds a check if "
            "that answers. `--http PORT` says that a port speaks HTTP"
        )
    return said


async def _mysql(port: TcpCheck, found: Found) -> tuple[list[Check], list[str]]:
    """The server blocks a host that keeps connecting without a login, except on loopback."""
    login = MysqlCheck(host=port.host, port=port.port)
    create = f"mysql -e \"CREATE USER {login.user}@'{'%' if found.contained else port.host}'\""
    if await _passing(login, found):
        return [login], [f"the `mysql` check needs an account: `{create}`"] * found.dry_run
    check = HandshakeCheck(host=port.host, port=port.port, interval=30)
    # Through a container's published port, the connection comes from another address.
    return [] if found.contained else await _passing(check, found), [
        f"port {port.port} has no `mysql` check, and the server logs any other as an aborted "
        f"connection: run `{create}` first"
    ]


async def _page(port: TcpCheck, found: Found) -> tuple[HttpCheck, int, int] | None:
    """Return a check that passes, with its port and the present status."""
    opening = Opening(tls=port.port == _HTTPS, status=200)
    if not found.dry_run:
        opening = await handshake.discover(port.host, port.port, may_greet=False)
    host = f"[{port.host}]" if ":" in port.host else port.host
    url = f"http{'s' * opening.tls}://{host}:{port.port}/"
    check = HttpCheck(
        url=url, status=[*_ALIVE], verify=not opening.tls, interval=5, deadline=10, failures=3
    )
    if found.dry_run:
        return check, port.port, opening.status
    if not opening.status or not (result := await checks.run(check)).ok:
        return None
    status = int(result.measurements["status"])
    if status > _BROKEN:  # such as 501 from a server that takes no GET
        check = structs.replace(check, status=[*_ALIVE, status])
    return check, port.port, status


async def _greeting(ports: list[TcpCheck]) -> list[Check]:
    """Return a check for the first port whose server speaks first. It only listens."""
    heard = await asyncio.gather(*(handshake.greeting(port.host, port.port) for port in ports))
    greeting = [port for port, opening in zip(ports, heard, strict=True) if opening != Opening()]
    return [HandshakeCheck(host=port.host, port=port.port) for port in greeting[:1]]


async def _passing(check: TcpCheck, found: Found) -> list[Check]:
    return [check] if found.dry_run or (await checks.run(check)).ok else []


async def _ping(ports: list[TcpCheck], found: Found) -> RedisCheck | None:
    """A `redis` check that passes, if need be with the password in the server's configuration."""
    for port in ports:
        check = RedisCheck(host=port.host, port=port.port)
        if found.dry_run or (result := await checks.run(check)).ok or result.busy:
            return check
        for file in await asyncio.to_thread(_redis_settings, found) if result.unknown else ():
            login = structs.replace(check, password_file=file)
            if (answer := await checks.run(login)).ok or answer.busy:
                return login
    return None


def _redis_settings(found: Found) -> list[str]:
    """A container's own come first. Redis hides its command line, which names the file."""
    mounted = [file for path in map(Path, found.read) for file in (path, *path.glob("*.conf"))]
    usual = [file for pattern in _REDIS_SETTINGS for file in sorted(_ETC.glob(pattern))]
    return [str(file) for file in (*mounted, *usual) if file.suffix == ".conf"][:MOST]
