"""The mail channel: one plain-text mail for each notice, by SMTP; one thread for each trouble."""

import asyncio
import base64
import contextlib
import re
import socket
import ssl
from collections.abc import Awaitable, Callable, Iterator, Sequence
from functools import partial
from ipaddress import ip_address
from pathlib import Path
from typing import Annotated, ClassVar, Literal

from msgspec import UNSET, Meta, UnsetType, field
lazy import aiosmtplib
lazy from aiosmtplib import (
    SMTP,
    SMTPAuthenticationError,
    SMTPException,
    SMTPHeloError,
    SMTPNotSupported,
    SMTPRecipientRefused,
)

from holdfast.channels.base import RecipientsRefused, SendFailed
from holdfast.channels.connecting import connect
from holdfast.channels.mail_format import mailbox, message
from holdfast.channels.notice import Notice
from holdfast.channels.plain import line
from holdfast.channels.section import Attempts, ChannelSection, Host, Text, host_faults
from holdfast.kinds.section import Fault
from holdfast.local.threads import SharedCall
from holdfast.sections import Port, Positive

MEANINGS = {
    "to": "the recipients, each as `ann@example.org` or `Ann <ann@example.org>`",
    "from": "the sender; without it, `user` if that is an address, else `holdfast` at the first "
    "recipient's domain",
    "server": "the SMTP server; `localhost` is that of each place with a notifier",
    "port": 'without it, 465 with `tls = "implicit"`, 587 with `user`, else 25',
    "tls": "without it, `implicit` on port 465, `none` for a server on loopback, else `starttls`",
    "user": "the name to sign in with",
    "password": "that of `user`",
}
CONNECT_WITHIN = 20.0
OWN_NAME_WITHIN = 2.0
_QUALIFIED = re.compile(r"(?!localhost)([a-z0-9]([a-z0-9-]*[a-z0-9])?\.)+[a-z][a-z0-9-]*", re.I)
_MAILBOX_FULL = 552


def is_address(text: str) -> bool:
    """Whether it is one mail address, with or without a name."""
    try:
        mailbox(text)
    except ValueError:
        return False
    return True


class MailChannel(ChannelSection, frozen=True, kw_only=True, tag="mail"):
    """Sends mail through an SMTP server, with one thread for each incident."""

    secret_keys: ClassVar[tuple[str, ...]] = ("password",)

    to: Annotated[list[Text], Meta(min_length=1, max_length=50)]
    sender: Text | UnsetType = field(name="from", default=UNSET)
    server: Host = "localhost"
    port: Port | UnsetType = UNSET
    tls: Literal["starttls", "implicit", "none"] | UnsetType = UNSET
    ca_file: Text | UnsetType = UNSET
    user: Text | UnsetType = UNSET
    password: Text | UnsetType = UNSET
    password_file: Text | UnsetType = UNSET
    deadline: Positive = 60.0
    attempts: Attempts | UnsetType = UNSET

    def encryption(self) -> str:
        """`tls`, or what stands for it."""
        if self.tls is not UNSET:
            return self.tls
        if self.port == 465:
            return "implicit"
        return "none" if _is_loopback(self.server) and not self.ca_file else "starttls"

    def server_port(self) -> int:
        """`port`, or what stands for it."""
        return self.port or (465 if self.tls == "implicit" else 587 if self.user else 25)

    def sender_address(self) -> str:
        """`from`, or what stands for it."""
        if self.sender is not UNSET:
            return self.sender
        if self.user and self.user.isascii() and is_address(self.user):
            return self.user
        return f"holdfast@{mailbox(self.to[0]).address.rpartition('@')[2]}"

    def required_secrets(self) -> tuple[str, ...]:
        """A user needs a password."""
        return ("password",) if self.user else ()

    def faults(self) -> Iterator[Fault]:
        """Addresses, and a password that would cross the network in the clear."""
        yield from super().faults()
        yield from host_faults("server", self.server)
        given = {f"to[{index}]": one for index, one in enumerate(self.to)}
        for key, one in (given | ({"from": self.sender} if self.sender else {})).items():
            if not is_address(one):
                cure = "write one address: ops@example.org, or Ann <ann@example.org>"
                yield Fault(key, "not a mail address", cure)
        if self.has("password") and not self.user:
            yield Fault("user", "missing, though there is a password", "add `user`")
        if self.user and self.tls == "none" and not _is_loopback(self.server):
            yield Fault("tls", "the password would be sent in the clear", 'write "starttls"')

    def described(self) -> str:
        """Recipients, server and encryption."""
        how = {"starttls": "with STARTTLS", "implicit": "with TLS", "none": "not encrypted"}
        return (
            f"mail from {self.sender_address()} to {', '.join(self.to)}, through {self.server} "
            f"port {self.server_port()}, {how[self.encryption()]}"
        )

    def open(self, secrets: Path) -> Mail:
        """The sender."""
        return Mail(self, secrets)


class Mail:
    """Opens one connection for each attempt, and sends one mail to all recipients of that."""

    def __init__(self, settings: MailChannel, secrets: Path) -> None:
        self.attempts = settings.attempts or None
        self._settings, self._secrets = settings, secrets
        self._from, self._to = mailbox(settings.sender_address()), list(map(mailbox, settings.to))
        self.recipients: Sequence[str] = list(dict.fromkeys(one.address for one in self._to))
        self._where = f"{settings.server} port {settings.server_port()}"
        self._own_name = SharedCall(socket.getfqdn)

    async def notify(self, notice: Notice) -> str:
        """Hand the mail to the server, for all recipients. Raises SendFailed."""
        return await self.notify_some(notice, self.recipients)

    async def notify_some(self, notice: Notice, recipients: Sequence[str]) -> str:
        """Hand the mail to the server. Raises SendFailed."""
        client, password = await asyncio.to_thread(self._client)
        refused: dict[str, tuple[int, str]] = {}
        said, named_recipients = "", False
        try:
            async with asyncio.timeout(self._settings.deadline):
                await self._open(client, password)
                utf8 = await self._begin(client, recipients)
                named_recipients = True
                for one in recipients:
                    if (refusal := await _add_recipient(client, one, utf8=utf8)) is not None:
                        refused[one] = refusal
                if taken := len(refused) < len(recipients):
                    text = message(self._from, self._to, notice, utf8=utf8)
                    said = (await client.data(text)).message
            with contextlib.suppress(SMTPException, OSError):  # the server has the mail
                await client.quit(timeout=1.0)
        except (SMTPException, OSError, ValueError) as error:
            raise self._failure(error, everything=not named_recipients) from error
        finally:
            client.close()
        if refused:
            failures = {one: self._refusal(one, *refused[one], taken=taken) for one in refused}
            raise RecipientsRefused(failures)
        return line(said, 200)

    def _client(self) -> tuple[SMTP, str]:
        """The client and the password. Blocks. Raises SendFailed."""
        settings, encryption = self._settings, self._settings.encryption()
        client = SMTP(
            hostname=settings.server.removesuffix("."),  # as certificates have it
            use_tls=encryption == "implicit",
            start_tls=encryption == "starttls",
            tls_context=None if encryption == "none" else settings.tls_context(self._secrets),
            timeout=None,
        )
        return client, settings.secret("password", self._secrets)

    async def _open(self, client: SMTP, password: str) -> None:
        """Connect, greet, encrypt and sign in."""
        settings, name = self._settings, ""
        with contextlib.suppress(OSError, ValueError):  # the name server may be part of the outage
            name = await self._own_name(OWN_NAME_WITHIN)
        try:
            async with asyncio.timeout(CONNECT_WITHIN):
                connection = await connect(settings.server, settings.server_port())
        except TimeoutError as error:
            raise ConnectionError(f"no connection within {CONNECT_WITHIN:g} s") from error
        own = _greeting_name(name, connection.getsockname()[0])
        await client.connect(sock=connection, local_hostname=own)
        try:
            await client.ehlo()
        except SMTPHeloError:
            if not client.is_connected:
                raise
            await client.helo()
        if settings.user:
            await _sign_in(client, settings.user, password)

    async def _begin(self, client: SMTP, recipients: Sequence[str]) -> bool:
        """Name the sender. Returns whether addresses may be in UTF-8."""
        sender = self._from.address
        utf8 = (
            client.supports_extension("smtputf8") and not "".join([sender, *recipients]).isascii()
        )
        if not utf8 and not sender.isascii():
            raise SMTPNotSupported("it lacks SMTPUTF8, so `from` must be in ASCII")
        await client.mail(sender, options=["SMTPUTF8"] if utf8 else [], encoding="utf-8")
        return utf8

    def _refusal(self, recipient: str, code: int, text: str, *, taken: bool) -> SendFailed:
        """`taken`: the server took others. If it takes none, an operator may put that right."""
        final = taken and code >= 500 and code != _MAILBOX_FULL
        reason = f"{self._where} refuses {recipient}: {_said(code, text)}"
        return SendFailed(reason, final=final, everything=True)

    def _failure(self, error: Exception, *, everything: bool) -> SendFailed:
        """Only the refusal of a mail's content is final: an operator may put all else right."""
        tls = error if isinstance(error, ssl.SSLError) else error.__cause__
        if isinstance(error, aiosmtplib.SMTPDataError):
            reason = f"{self._where} did not take the mail: {_said(error.code, error.message)}"
            return SendFailed(reason, final=error.code >= 500 and error.code != _MAILBOX_FULL)
        if isinstance(tls, ssl.SSLCertVerificationError):
            cure = "check `server`, `ca_file`"
            reason = f"its certificate is not trusted: {tls.verify_message}; {cure}"
        elif isinstance(tls, ssl.SSLError):
            reason = f"TLS failed: {tls.reason}; check `tls` and `port`"
        elif isinstance(error, aiosmtplib.SMTPAuthenticationError):
            # Without the server's words, which may quote what it was sent.
            reason = f"the sign-in was refused with code {error.code}; check `user` and `password`"
        elif isinstance(error, aiosmtplib.SMTPResponseException):
            reason = f"it answered {_said(error.code, error.message)}"
        elif isinstance(error, aiosmtplib.SMTPNotSupported):
            reason = error.message
        elif isinstance(error, TimeoutError):
            cure = "check `server`, `port`, `tls` and `deadline`"
            reason = f"no answer within {self._settings.deadline:g} s; {cure}"
        elif isinstance(error, ConnectionRefusedError):
            reason = "Connection refused; check `server` and `port`"
        else:
            reason = f"{line(str(error), 200).rstrip('.')}; check `server`, `port` and `tls`"
        return SendFailed(f"{self._where}: {reason}", everything=everything)


def _greeting_name(name: str, address: str) -> str:
    """Servers may demand a full name, or else the address in brackets (RFC 5321, 4.1.1.1)."""
    if _QUALIFIED.fullmatch(name) and not name.endswith(".arpa"):
        return name
    return f"[IPv6:{address.partition('%')[0]}]" if ":" in address else f"[{address}]"


async def _sign_in(client: SMTP, user: str, password: str) -> None:
    """CRAM-MD5 is last: servers that store only hashes offer it too, and count its failure."""
    ways: dict[str, Callable[[str, str], Awaitable[object]]] = {
        "plain": client.auth_plain,
        "login": partial(_login, client),
        "cram-md5": client.auth_crammd5,
    }
    offered = [way for name, way in ways.items() if name in client.server_auth_methods]
    if not offered:
        others = line(" ".join(client.server_auth_methods).upper(), 100)
        lack = f"only {others}, and not PLAIN, LOGIN or CRAM-MD5" if others else "no sign-in"
        raise SMTPNotSupported(f"it offers {lack}; check `tls` and `port`, or leave `user` out")
    for way in offered[:-1]:
        try:
            await way(user, password)
        except SMTPAuthenticationError:
            if not client.is_connected:
                raise
        else:
            return
    await offered[-1](user, password)


async def _login(client: SMTP, user: str, password: str) -> None:
    """Waits for each question. aiosmtplib sends the user at once, which some servers overlook."""
    answers = (base64.b64encode(one.encode()) for one in (user, password))
    for sent, expected in zip((b"AUTH LOGIN", *answers), (334, 334, 235), strict=True):
        reply = await client.execute_command(sent)
        if reply.code != expected:
            raise SMTPAuthenticationError(reply.code, reply.message)


async def _add_recipient(client: SMTP, address: str, *, utf8: bool) -> tuple[int, str] | None:
    """The code and the words of the refusal, if the server refuses this recipient."""
    if not utf8 and not address.isascii():
        return 553, "the server lacks SMTPUTF8, which this address needs"
    try:
        await client.rcpt(address, encoding="utf-8")
    except SMTPRecipientRefused as error:
        if not client.is_connected:
            raise
        return error.code, error.message
    return None


def _said(code: int, text: str) -> str:
    return f"{code} {line(text, 200)}"


def _is_loopback(host: str) -> bool:
    try:
        return ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"
