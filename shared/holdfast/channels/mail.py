"""The mail channel: one plain-text mail for each notice, by SMTP; one thread for each trouble."""

import asyncio
import contextlib
import hashlib
import re
import ssl
from collections.abc import Iterator
from datetime import UTC, datetime
from email.utils import format_datetime
from ipaddress import ip_address
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, ClassVar, Literal

from msgspec import UNSET, Meta, UnsetType, field

from holdfast.channels.base import SendFailed
from holdfast.channels.notice import Notice
from holdfast.channels.plain import details, heading, line, plain
from holdfast.channels.section import Attempts, ChannelSection, Host, Text, host_faults
from holdfast.kinds.section import Fault
from holdfast.sections import Port, Positive

if TYPE_CHECKING:
    from aiosmtplib import SMTP

MEANINGS = {
    "to": "the recipients, each as `name@example.org`",
    "from": "the sender; without it, `user` if that is an address, else `holdfast` at the first "
    "recipient's domain",
    "server": "the SMTP server; `localhost` is that of each place with a notifier",
    "port": 'without it, 465 with `tls = "implicit"`, 587 with `user`, else 25',
    "tls": "without it, `implicit` on port 465, `none` for a server on loopback, else `starttls`",
    "user": "the name to sign in with",
    "password": "that of `user`",
}
MAX_UNFINISHED = 1000
_ATOM = r"[A-Za-z0-9#$&'*+/=^_`{|}~-]+"
_ADDRESS = re.compile(rf"{_ATOM}(\.{_ATOM})*@[A-Za-z0-9-]+(\.[A-Za-z0-9-]+)*")


def is_address(text: str) -> bool:
    """Whether it is one bare mail address in ASCII."""
    return len(text) <= 254 and _ADDRESS.fullmatch(text) is not None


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
    deadline: Positive = 20.0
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
        if self.user and is_address(self.user):
            return self.user
        return f"holdfast@{self.to[0].rpartition('@')[2]}"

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
                cure = "write one address in ASCII, without a name: ops@example.org"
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

    def open(self, secrets: Path) -> "Mail":
        """The sender."""
        return Mail(self, secrets)


class Mail:
    """Opens one connection for each attempt."""

    def __init__(self, settings: MailChannel, secrets: Path) -> None:
        self.attempts = settings.attempts or None
        self._settings, self._secrets = settings, secrets
        self._unfinished: dict[str, list[str]] = {}
        """By notice: the recipients that the server put off while it accepted others."""

    async def notify(self, notice: Notice) -> str:
        """Hand the mail to the server. Raises SendFailed."""
        from aiosmtplib import SMTPException, SMTPRecipientsRefused

        settings, text = self._settings, message(self._settings, notice)
        client = await asyncio.to_thread(self._client)
        recipients = self._unfinished.get(notice.id, settings.to)
        try:
            async with asyncio.timeout(settings.deadline):
                await client.connect()
                refused, said = await client.sendmail(settings.sender_address(), recipients, text)
            with contextlib.suppress(SMTPException, OSError):  # the server has the mail
                await client.quit(timeout=1.0)
            answers = {to: (one.code, one.message) for to, one in refused.items()}
        except SMTPRecipientsRefused as error:
            if notice.id not in self._unfinished:
                raise _failure(settings, error) from error
            said = ""
            answers = {one.recipient: (one.code, one.message) for one in error.recipients}
        except (SMTPException, OSError, ValueError) as error:
            raise _failure(settings, error) from error
        finally:
            client.close()
        self._settle(notice.id, answers)
        return line(said, 200)

    def _client(self) -> "SMTP":
        from aiosmtplib import SMTP

        settings, encryption = self._settings, self._settings.encryption()
        return SMTP(
            hostname=settings.server,
            port=settings.server_port(),
            username=settings.user or None,
            password=settings.secret("password", self._secrets) or None,
            use_tls=encryption == "implicit",
            start_tls=encryption == "starttls",
            tls_context=None if encryption == "none" else settings.tls_context(self._secrets),
            timeout=None,
        )

    def _settle(self, id_: str, refused: dict[str, tuple[int, str]]) -> None:
        """After the server took the mail for some recipients. Raises SendFailed for the others."""
        self._unfinished.pop(id_, None)
        if not refused:
            return
        final = all(code >= 500 for code, _ in refused.values())
        if not final:
            self._unfinished[id_] = list(refused)
            if len(self._unfinished) > MAX_UNFINISHED:
                del self._unfinished[next(iter(self._unfinished))]
        said = "; ".join(f"{to}: {_said(*answer)}" for to, answer in refused.items())
        raise SendFailed(f"the server took it for some recipients, but not for {said}", final=final)


def message(settings: MailChannel, notice: Notice) -> bytes:
    """The whole mail; the same bytes for the same notice, whichever notifier sends it."""
    from email.header import Header
    from email.message import EmailMessage
    from email.policy import SMTP

    notice = plain(notice)
    thread = _message_id(notice.cluster, "key", notice.key)
    own = _message_id(notice.cluster, "id", notice.id)
    mail = EmailMessage(SMTP.clone(refold_source="none"))
    mail["From"] = f"Holdfast <{settings.sender_address()}>"
    mail["To"] = ", ".join(settings.to)
    # EmailMessage's own folding loses blanks between words that are not ASCII.
    mail.set_raw("Subject", Header(heading(notice), header_name="Subject").encode(splitchars=" "))
    mail["Date"] = _date(notice.time)
    mail["Message-ID"] = thread if notice.stage == "opened" else own
    if notice.stage in ("waiting", "ended"):
        mail["In-Reply-To"] = mail["References"] = thread
    mail["Auto-Submitted"] = "auto-generated"
    facts = [f"Cluster: {notice.cluster}", f"About: {notice.entity}", f"Time: {notice.time}"]
    facts += [f"Trace: {notice.link}"] if notice.link else []
    paragraphs = [notice.title, "\n".join(details(notice)), "\n".join(facts)]
    mail.set_content("\n\n".join(filter(None, paragraphs)), cte="quoted-printable")
    return mail.as_bytes()


def _date(time: str) -> str:
    try:
        return format_datetime(datetime.fromisoformat(time))
    except ValueError:
        return format_datetime(datetime.now(UTC))


def _message_id(*parts: str) -> str:
    digest = hashlib.sha256(repr(parts).encode()).hexdigest()[:32]
    return f"<{digest}@holdfast.invalid>"


def _failure(settings: MailChannel, error: Exception) -> SendFailed:
    """Only the refusal of a mail's content is final: an operator may put all else right."""
    import aiosmtplib

    where = f"{settings.server} port {settings.server_port()}"
    tls = error if isinstance(error, ssl.SSLError) else error.__cause__
    if isinstance(error, aiosmtplib.SMTPDataError):
        reason = f"{where} did not take the mail: {_said(error.code, error.message)}"
        return SendFailed(reason, final=error.code >= 500)
    if isinstance(error, aiosmtplib.SMTPRecipientsRefused):
        first = error.recipients[0]
        reason = f"{where} refuses {first.recipient}: {_said(first.code, first.message)}"
        return SendFailed(reason)
    if isinstance(tls, ssl.SSLCertVerificationError):
        reason = f"its certificate is not trusted: {tls.verify_message}; check `server`, `ca_file`"
    elif isinstance(tls, ssl.SSLError):
        reason = f"TLS failed: {tls.reason}; check `tls` and `port`"
    elif isinstance(error, aiosmtplib.SMTPAuthenticationError):
        # Without the server's words, which may quote what it was sent.
        reason = f"the sign-in was refused with code {error.code}; check `user` and `password`"
    elif isinstance(error, aiosmtplib.SMTPResponseException):
        reason = f"it answered {_said(error.code, error.message)}"
    elif isinstance(error, TimeoutError):
        reason = f"no answer within {settings.deadline:g} s; check `server`, `port` and `tls`"
    elif isinstance(error.__cause__, ConnectionRefusedError):
        reason = "Connection refused; check `server` and `port`"
    else:
        reason = f"{line(str(error), 200).rstrip('.')}; check `server`, `port` and `tls`"
    return SendFailed(f"{where}: {reason}", everything=True)


def _said(code: int, text: str) -> str:
    return f"{code} {line(text, 200)}"


def _is_loopback(host: str) -> bool:
    try:
        return ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"
