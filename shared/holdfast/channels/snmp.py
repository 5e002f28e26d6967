"""The SNMP channel: one trap or inform for each notice, as HOLDFAST-MIB.txt beside it describes."""

import asyncio
import re
import socket
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, Any, ClassVar, Literal

from msgspec import UNSET, Meta, UnsetType

from holdfast.channels.base import SendFailed, missing_extra
from holdfast.channels.notice import Notice
from holdfast.channels.plain import line, plain
from holdfast.channels.section import Attempts, ChannelSection, Host, Text, host_faults
from holdfast.kinds.section import Fault
from holdfast.sections import Port, Positive

MEANINGS = {
    "server": "the receiver of traps",
    "port": "its UDP port",
    "inform": "send informs, which the receiver acknowledges, instead of traps",
    "community": "for version 2c; a secret",
    "user": "for version 3, instead of `community`",
    "auth": "the authentication protocol of `user`",
    "auth_password": "a secret of at least 8 characters",
    "privacy": "the cipher",
    "privacy_password": "a secret of at least 8 characters; without it nothing is encrypted",
    "engine_id": "the sender of version 3 traps, in hexadecimal digits",
}
ROOT = "1.3.6.1.4.1.8072.9999.9999.4653"
_TRAP_OID = "1.3.6.1.6.3.1.1.4.1.0"
_STAGES = {"opened": 1, "waiting": 2, "ended": 3, "single": 4}
_SEVERITIES = {"info": 1, "warning": 2, "critical": 3}
_AUTH = {
    "sha": "USM_AUTH_HMAC96_SHA",
    "sha256": "USM_AUTH_HMAC192_SHA256",
    "sha512": "USM_AUTH_HMAC384_SHA512",
}
_PRIVACY = {"aes": "USM_PRIV_CFB128_AES", "aes256": "USM_PRIV_CFB256_AES_BLUMENTHAL"}
_RECEIVE_ERRORS = {
    socket.AF_INET: (socket.IPPROTO_IP, 11),  # IP_RECVERR
    socket.AF_INET6: (socket.IPPROTO_IPV6, 25),  # IPV6_RECVERR
}
REFUSAL_WITHIN = 0.25
"""Seconds for which a trap's sender listens for an ICMP error; nothing else ever answers."""
_ENGINE_START = 1_767_225_600
"""2026-01-01. Receivers drop traps whose engine time goes back, so all notifiers count from it."""


class SnmpChannel(ChannelSection, frozen=True, kw_only=True, tag="snmp"):
    """Sends SNMP traps or informs, of version 2c or 3. It needs the extra `snmp`."""

    secret_keys: ClassVar[tuple[str, ...]] = ("community", "auth_password", "privacy_password")
    extra: ClassVar[str] = "snmp"

    server: Host
    port: Port = 162
    inform: bool = False
    community: Text | UnsetType = UNSET
    community_file: Text | UnsetType = UNSET
    user: Annotated[str, Meta(pattern=r"^[!-~]{1,32}$")] | UnsetType = UNSET
    auth: Literal["sha", "sha256", "sha512"] = "sha256"
    auth_password: Text | UnsetType = UNSET
    auth_password_file: Text | UnsetType = UNSET
    privacy: Literal["aes", "aes256"] = "aes"
    privacy_password: Text | UnsetType = UNSET
    privacy_password_file: Text | UnsetType = UNSET
    engine_id: Text = "80001f8804686f6c6466617374"
    deadline: Positive = 5.0
    attempts: Attempts | UnsetType = UNSET

    def required_secrets(self) -> tuple[str, ...]:
        """Those of the version."""
        return ("auth_password",) if self.user else ("community",)

    def secret_problem(self, key: str, value: str) -> str:
        """RFC 3414 asks for a length."""
        return "shorter than 8 characters" if key != "community" and len(value) < 8 else ""

    def faults(self) -> Iterator[Fault]:
        """Keys of both versions at once, and the engine's id."""
        yield from super().faults()
        yield from host_faults("server", self.server)
        for key in ("community",) if self.user else ("auth_password", "privacy_password"):
            if self.has(key):
                cure = "give `community` for version 2c, or `user` and passwords for version 3"
                yield Fault(key, "belongs to the other version of SNMP", cure)
        if not re.fullmatch(r"(0x)?([0-9A-Fa-f]{2}){5,32}", self.engine_id):
            yield Fault("engine_id", "not an engine's id", "write 5 to 32 bytes in hexadecimal")

    def described(self) -> str:
        """Version and receiver."""
        what = f"SNMP {'v3' if self.user else 'v2c'} {'informs' if self.inform else 'traps'}"
        return f"{what} to {self.server} port {self.port}"

    def open(self, secrets: Path) -> Snmp:
        """The sender."""
        return Snmp(self, secrets, self.attempts or None)


@dataclass
class Snmp:
    """Uses a new SNMP engine for each attempt, so that a restarted receiver is discovered anew."""

    settings: SnmpChannel
    secrets: Path
    attempts: int | None

    async def notify(self, notice: Notice) -> str:
        """Send; for an inform, wait for its acknowledgement. Raises SendFailed."""
        settings, loop = self.settings, asyncio.get_running_loop()
        where = f"{settings.server} port {settings.port}"
        try:
            async with asyncio.timeout(settings.deadline):
                found = await loop.getaddrinfo(settings.server, None, type=socket.SOCK_DGRAM)
            # IPv4 first: receivers listen there by default, and a trap gets no answer.
            family, *_, address = min(found, key=lambda one: one[0] != socket.AF_INET)
            # In a thread: pysnmp computes for a long time when it loads and starts an engine.
            await asyncio.to_thread(lambda: asyncio.run(self._send(notice, family, address[0])))
        except ImportError as error:
            raise missing_extra(settings.extra) from error
        except TimeoutError as error:
            cure = "check the receiver, and the community or the user's protocols and passwords"
            reason = f"{where}: no answer within {settings.deadline:g} s; {cure}"
            raise SendFailed(reason, everything=True) from error
        except OSError as error:
            raise SendFailed(f"{where}: {error.strerror or error}", everything=True) from error
        return "acknowledged" if settings.inform else "sent; a trap gets no answer"

    async def _send(self, notice: Notice, family: socket.AddressFamily, host: object) -> None:
        from pysnmp.error import PySnmpError
        from pysnmp.hlapi.v3arch import asyncio as snmp

        settings, who = self.settings, self._credentials(snmp)
        kind = snmp.UdpTransportTarget if family == socket.AF_INET else snmp.Udp6TransportTarget
        target = await kind.create((host, settings.port), timeout=settings.deadline, retries=0)
        engine = _engine(snmp, settings.engine_id)
        try:
            refusal = await _attach(engine, target, family)
            how = "inform" if settings.inform else "trap"
            sending = asyncio.ensure_future(
                snmp.send_notification(
                    engine, who, target, snmp.ContextData(), how, *_values(snmp, notice)
                )
            )
            await asyncio.wait(
                [sending, refusal], timeout=settings.deadline, return_when=asyncio.FIRST_COMPLETED
            )
            if not settings.inform:
                await asyncio.wait([refusal], timeout=REFUSAL_WITHIN)
            if refusal.done():
                raise refusal.result()
            problem = sending.result()[0] if sending.done() else "timeout"
        except PySnmpError as error:
            # Without its text, which may quote a secret.
            raise OSError(f"pysnmp could not send: {type(error).__name__}") from error
        finally:
            engine.close_dispatcher()
        if problem:
            raise TimeoutError if "timeout" in str(problem) else OSError(str(problem))

    def _credentials(self, snmp: Any) -> Any:
        settings = self.settings
        given = {key: settings.secret(key, self.secrets).encode() for key in settings.secret_keys}
        if not settings.user:
            return snmp.CommunityData("holdfast", given["community"])
        privacy = _PRIVACY[settings.privacy] if given["privacy_password"] else "USM_PRIV_NONE"
        return snmp.UsmUserData(
            settings.user,
            given["auth_password"],
            given["privacy_password"] or None,
            authProtocol=getattr(snmp, _AUTH[settings.auth]),
            privProtocol=getattr(snmp, privacy),
        )


def _engine(snmp: Any, engine_id: str) -> Any:
    """Given an id at its start, pysnmp would count boots in the temporary folder of each place."""
    engine = snmp.SnmpEngine()
    id_, started = engine.get_mib_builder().import_symbols(
        "__SNMP-FRAMEWORK-MIB", "snmpEngineID", "snmpEngineTime"
    )
    id_.syntax = id_.syntax.clone(bytes.fromhex(engine_id.removeprefix("0x")))
    started.syntax = started.syntax.clone(min(_ENGINE_START, int(time.time())))
    engine.snmpEngineID = id_.syntax
    return engine


async def _attach(
    engine: Any, target: Any, family: socket.AddressFamily
) -> asyncio.Future[OSError]:
    """Give the engine a socket whose first error is the result; pysnmp's own ignores errors."""
    from pysnmp.entity.config import add_transport

    loop, protocol = asyncio.get_running_loop(), target.PROTO_TRANSPORT()
    refusal: asyncio.Future[OSError] = loop.create_future()
    protocol.error_received = lambda error: None if refusal.done() else refusal.set_result(error)
    transport, _ = await loop.create_datagram_endpoint(lambda: protocol, family=family)
    transport.get_extra_info("socket").setsockopt(*_RECEIVE_ERRORS[family], 1)
    add_transport(engine, target.TRANSPORT_DOMAIN, protocol)
    return refusal


def _values(snmp: Any, notice: Notice) -> list[tuple[Any, Any]]:
    """The notification and its objects, in the order and within the sizes of the MIB."""
    shown = plain(notice)

    def text(value: str, limit: int = 255) -> Any:
        return snmp.OctetString(line(value, limit).encode())

    objects = [
        text(notice.cluster),
        text(notice.key),
        text(notice.id),
        snmp.Integer32(_SEVERITIES[notice.severity]),
        text(notice.entity),
        text(notice.time),
        text(notice.title),
        text("; ".join(shown.lines), 512),
        text(notice.command),
        snmp.OctetString(shown.link.encode()),
    ]
    named = [(_TRAP_OID, snmp.ObjectIdentifier(f"{ROOT}.0.{_STAGES[notice.stage]}"))]
    named += [(f"{ROOT}.1.{number}.0", one) for number, one in enumerate(objects, start=1)]
    return [(snmp.ObjectIdentifier(name), value) for name, value in named]
