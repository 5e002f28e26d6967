"""The checks of PostgreSQL, MySQL or MariaDB, and Redis, each in the server's own protocol.

A bare TCP connection is accepted by the kernel for a server that hangs, and MySQL blocks a host
that makes too many of them. These checks end their connections as a client does. Those of
PostgreSQL and MySQL send no password, so they use TLS where offered, but verify no certificate.

A result gives the code of the server's error. The server's own words go only to the log.
"""

import asyncio
import contextlib
import functools
import re
import struct
from collections.abc import Awaitable, Callable
from ipaddress import ip_address

from holdfast import clock
from holdfast.checks import passwords
from holdfast.checks.names import Addresses, resolve
from holdfast.checks.result import CheckResult, despite, inconclusive, unconnected
from holdfast.checks.tcp import connect
from holdfast.http_client import unverified
from holdfast.kinds.section import MysqlCheck, PostgresqlCheck, RedisCheck
from holdfast.local.program_logs import ProgramLog
from holdfast.parsing.text import printable
from holdfast.structs import replace

DatabaseCheck = PostgresqlCheck | MysqlCheck | RedisCheck
MAX_MESSAGE = 16 * 1024
MAX_MESSAGES = 100
CLOSE_WITHIN = 1.0
_NAMES = {PostgresqlCheck: "PostgreSQL", MysqlCheck: "MySQL", RedisCheck: "Redis"}
_READY = CheckResult(ok=True, reason="answers")


class OtherProtocol(Exception):
    """The reply is not one of the expected server."""


class Connection:
    """One connection of a check."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.reader, self.writer = reader, writer
        self.error = b""
        """The message of the error with which the server has answered."""

    async def read(self, size: int) -> bytes:
        """Exactly so many bytes. Raises OtherProtocol if the size cannot be right."""
        if not 0 <= size <= MAX_MESSAGE:
            raise OtherProtocol
        return await self.reader.readexactly(size)


async def run(
    check: DatabaseCheck, prepare_within: float, log: ProgramLog | None = None
) -> CheckResult:
    """Ask the server whether it takes requests."""
    addresses, doubts = await resolve(check.host, prepare_within)
    if not addresses:
        return inconclusive(doubts[0])
    match check:
        case PostgresqlCheck():
            talk = functools.partial(_postgresql, check)
        case MysqlCheck():
            talk = functools.partial(_mysql, check)
        case RedisCheck():
            password, unread = await _password(check, prepare_within)
            talk = functools.partial(_redis, check, password=password, unread=unread)
    return despite(doubts, await _ask(check, addresses, talk, log))


async def _ask(
    check: DatabaseCheck,
    addresses: Addresses,
    talk: Callable[[Connection], Awaitable[CheckResult]],
    log: ProgramLog | None = None,
) -> CheckResult:
    name = _NAMES[type(check)]
    server, started = f"{name} at {check.host}:{check.port}", clock.monotonic()
    plain = None  # the transport below TLS, which can be aborted in any state
    try:
        async with asyncio.timeout(check.deadline):
            opened = await connect(addresses, check.port)
            reader, writer = await asyncio.open_connection(sock=opened, limit=MAX_MESSAGE)
            plain = writer.transport
            connection = Connection(reader, writer)
            result = await talk(connection)
        took = clock.monotonic() - started
        writer.close()
        with contextlib.suppress(OSError):  # TimeoutError is one
            await asyncio.wait_for(writer.wait_closed(), CLOSE_WITHIN)
    except TimeoutError:
        reason = f"{server}: no answer within {check.deadline:g} s"
        return CheckResult(ok=False, reason=reason, slow=True)
    except OSError as error:
        return unconnected(check.host, check.port, error)
    except EOFError:
        return CheckResult(ok=False, reason=f"{server}: the connection was closed")
    except OtherProtocol, asyncio.LimitOverrunError, struct.error:
        return CheckResult(ok=False, reason=f"{server}: the reply is not in {name}'s protocol")
    finally:
        if plain is not None:
            plain.abort()
    reason = f"{server} {result.reason}"
    if log is not None:
        reason += log.keep(f"check of {server}", connection.error)
    if result.unknown:
        return inconclusive(reason, answered=True)
    return replace(result, reason=printable(reason), measurements={"answer_seconds": took})


def _not_ready(why: str) -> CheckResult:
    return CheckResult(ok=False, reason=f"is not ready: {why}")


def _busy(why: str) -> CheckResult:
    return replace(_not_ready(why), slow=True, busy=True)


def _refuses(why: str, cure: str = "") -> CheckResult:
    """The server works, and a restart would not change its mind."""
    reason = f"refuses the check: {why}"
    return CheckResult(ok=False, unknown=True, reason=f"{reason}; {cure}" if cure else reason)


# --- PostgreSQL: "Frontend/Backend Protocol" in its manual ---------------------------------------

_SSL_REQUEST, _VERSION_3 = 80877103, 3 << 16
_CANNOT_CONNECT_NOW, _TOO_MANY_CONNECTIONS = b"57P03", b"53300"


async def _postgresql(check: PostgresqlCheck, to: Connection) -> CheckResult:
    to.writer.write(struct.pack("!ii", 8, _SSL_REQUEST))
    match await to.read(1):
        case b"S":
            await to.writer.start_tls(unverified())
        case b"E":  # the server could not start a process for the connection
            to.error = await to.reader.read(200)
            return _refuses("it cannot start a process for the connection")
        case b"N":
            pass
        case _:
            raise OtherProtocol
    names = ("user", check.user, "database", check.database, "application_name", "holdfast", "")
    body = "".join(f"{name}\0" for name in names).encode()
    to.writer.write(struct.pack("!ii", 8 + len(body), _VERSION_3) + body)
    for _ in range(MAX_MESSAGES):
        tag, size = struct.unpack("!ci", await to.read(5))
        body = await to.read(size - 4)
        if tag == b"R" and body != bytes(4):
            return _READY  # asked for a password; to leave now is not logged, as with psql
        if tag == b"Z":
            to.writer.write(struct.pack("!ci", b"X", 4))
            return _READY
        if tag == b"E":
            fields = {one[:1]: one[1:] for one in body.split(b"\0")}
            to.error = fields.get(b"M", b"")
            return _postgresql_error(fields.get(b"C", b""), to.error)
    raise OtherProtocol


def _postgresql_error(code: bytes, message: bytes) -> CheckResult:
    if code == _CANNOT_CONNECT_NOW:  # a restart would begin the recovery from a crash anew
        stops = b"shutting down" in message
        return _not_ready("it is shutting down") if stops else _busy("it is starting up")
    if code == _TOO_MANY_CONNECTIONS:
        return _refuses("it has too many clients")
    state = code.decode() if re.fullmatch(rb"[0-9A-Z]{5}", code) else "unknown"
    cure = "give the check a `user` and a `database` that the server admits"
    return _refuses(f"SQLSTATE {state}", cure)


# --- MySQL and MariaDB: "Connection Phase" of the client/server protocol -------------------------

_PROTOCOL_41, _SSL, _SECURE_CONNECTION, _PLUGIN_AUTH = 1 << 9, 1 << 11, 1 << 15, 1 << 19
_OK, _MORE, _SWITCH, _ERROR = b"\x00", b"\x01", b"\xfe", b"\xff"
_QUIT, _PING = b"\x01", b"\x0e"
_UTF8 = 45
_SHUTTING_DOWN, _TOO_MANY, _ACCESS_DENIED = 1053, 1040, (1045, 1130, 1698)


class _Packets:
    """MySQL's numbered packets."""

    def __init__(self, to: Connection) -> None:
        self._to, self._next = to, 0

    async def receive(self) -> bytes:
        header = await self._to.read(4)
        self._next = (header[3] + 1) % 256
        return await self._to.read(int.from_bytes(header[:3], "little"))

    def send(self, body: bytes) -> None:
        self._to.writer.write(len(body).to_bytes(3, "little") + bytes([self._next]) + body)
        self._next = (self._next + 1) % 256

    def command(self, body: bytes) -> None:
        self._next = 0
        self.send(body)


async def _mysql(check: MysqlCheck, to: Connection) -> CheckResult:
    packets = _Packets(to)
    greeting = await packets.receive()
    if greeting.startswith(_ERROR):
        return _mysql_error(check, to, greeting)
    if not greeting.startswith(b"\x0a"):
        raise OtherProtocol
    (offered,) = struct.unpack_from("<H", greeting.partition(b"\0")[2], 13)
    flags = _PROTOCOL_41 | _SECURE_CONNECTION | _PLUGIN_AUTH | (offered & _SSL)
    head = struct.pack("<IIB23x", flags, MAX_MESSAGE, _UTF8)
    if flags & _SSL:
        packets.send(head)
        await to.writer.start_tls(unverified())
    packets.send(head + check.user.encode() + b"\0\0mysql_native_password\0")
    reply = await packets.receive()
    if reply.startswith(_SWITCH):  # to the account's own method; each takes an empty password so
        packets.send(b"")
        reply = await packets.receive()
    if reply.startswith(_OK):
        packets.command(_PING)
        reply = await packets.receive()
        packets.command(_QUIT)
    if reply.startswith((_MORE, _SWITCH)):
        return _refuses("it wants a password", _account(check))
    return _READY if reply.startswith(_OK) else _mysql_error(check, to, reply)


def _mysql_error(check: MysqlCheck, to: Connection, packet: bytes) -> CheckResult:
    if not packet.startswith(_ERROR):
        raise OtherProtocol
    code = int.from_bytes(packet[1:3], "little")
    to.error = packet[9:] if packet[3:4] == b"#" else packet[3:]
    if code == _SHUTTING_DOWN:
        return _not_ready("it is shutting down")
    if code in _ACCESS_DENIED:
        return _refuses(f"access denied (error {code})", _account(check))
    return _refuses("it has too many clients" if code == _TOO_MANY else f"error {code}")


def _account(check: MysqlCheck) -> str:
    return f"create the account `{check.user}`, without a password or privileges"


# --- Redis ---------------------------------------------------------------------------------------


_NOT_LOGGED_IN = (b"-NOAUTH", b"-NOPERM")
_REDIS_ERRORS = ("CLUSTERDOWN", "DENIED", "MASTERDOWN", "MISCONF", "NOAUTH", "NOPERM", "OOM")


async def _redis(check: RedisCheck, to: Connection, password: bytes, unread: str) -> CheckResult:
    """Only a login reveals the server's state. `unread`: why there is no password."""
    line = await _command(to, b"PING")
    if line.startswith(_NOT_LOGGED_IN):
        if not password:
            return _refuses("it wants a password", unread)
        user = [check.user.encode()] if check.user else []
        if await _command(to, b"AUTH", *user, password) != b"+OK":  # the reply may quote it
            return _refuses("the login failed", "correct `password_file` or `user`")
        line = await _command(to, b"PING")
    if line.startswith(b"+PONG"):
        return _READY
    if not line.startswith(b"-"):
        raise OtherProtocol
    to.error = line[1:]
    if line.startswith(b"-LOADING"):
        return _busy("it is loading its data (LOADING)")
    if line.startswith(b"-BUSY"):
        return _busy("it is running a script (BUSY)")
    # As when it cannot save: a restart would lose what is not saved.
    code = to.error.partition(b" ")[0].decode(errors="replace")
    return _refuses(f"error {code}" if code in _REDIS_ERRORS else "it replies with an error")


async def end_script(check: RedisCheck, within: float) -> None:
    """End a script that keeps a Redis on this host from saving its data before it stops.

    Redis itself refuses that once the script has written.
    """

    async def talk(to: Connection) -> CheckResult:
        ours, theirs = (to.writer.get_extra_info(end)[0] for end in ("sockname", "peername"))
        local = ours == theirs or ip_address(theirs).is_loopback
        if local and (await _redis(check, to, password, unread)).busy:
            for kind in (b"SCRIPT", b"FUNCTION"):
                await _command(to, kind, b"KILL")
        return _READY

    addresses, _ = await resolve(check.host, within)
    password, unread = await _password(check, within)
    if addresses:
        await _ask(replace(check, deadline=within), addresses, talk)


async def _password(check: RedisCheck, within: float) -> tuple[bytes, str]:
    if check.password_file:
        return await passwords.read(check.password_file, within)
    return (
        b"",
        "give the check a `password_file`, or it cannot see that the server loads or is busy",
    )


async def _command(to: Connection, *words: bytes) -> bytes:
    """The first line of the reply."""
    sized = (b"$%d\r\n%b\r\n" % (len(word), word) for word in words)
    to.writer.write(b"*%d\r\n" % len(words) + b"".join(sized))
    return (await to.reader.readuntil(b"\r\n")).rstrip()
