"""Reads mail addresses, and writes a notice as a mail. Pure."""

import hashlib
import re
from collections.abc import Sequence
from datetime import UTC, datetime
from email.utils import format_datetime, formataddr
from typing import NamedTuple
lazy from email.header import Header
lazy from email.message import EmailMessage
lazy from email.policy import SMTP

from holdfast.channels.notice import Notice
from holdfast.channels.plain import details, heading, plain

MAX_NAME = 100
_ATOM = r"[A-Za-z0-9#$&'*+/=^_`{|}~\x80-\U0010ffff-]+"
_ADDRESS = rf"{_ATOM}(\.{_ATOM})*@[A-Za-z0-9-]+(\.[A-Za-z0-9-]+)*"
"""Compiled at its first use: every service imports this module, and so wide a class is slow."""
_NAMED = re.compile(r'(?:"([^"<>]*)"|([^"<>@]*?)) *<([^<>]+)>')
_TWO_SPELLINGS = frozenset("ßς")
"""Python's IDNA turns these into other letters, and so the domain into another domain."""


class Mailbox(NamedTuple):
    """An address with its domain in ASCII, and the name that is shown for it, if any."""

    name: str
    address: str


def mailbox(text: str) -> Mailbox:
    """Reads `ann@example.org` or `Ann <ann@example.org>`. Raises ValueError."""
    named = _NAMED.fullmatch(text.strip(" "))
    name, given = (named[1] or named[2] or "", named[3]) if named else ("", text.strip(" "))
    local, _, domain = given.rpartition("@")
    if not text.isprintable() or len(name) > MAX_NAME or _TWO_SPELLINGS & set(domain):
        raise ValueError("not a mail address")
    address = f"{local}@{domain if domain.isascii() else domain.encode('idna').decode()}"
    if len(address.encode()) > 254 or not re.fullmatch(_ADDRESS, address):
        raise ValueError("not a mail address")
    return Mailbox(name, address)


def message(sender: Mailbox, to: Sequence[Mailbox], notice: Notice, *, utf8: bool = False) -> bytes:
    """The whole mail; the same bytes for the same notice, whichever notifier sends it.

    Without `utf8` the mail is in ASCII, and does not show recipients whose address is not.
    """
    notice = plain(notice)
    thread = _message_id(notice.cluster, "key", notice.key)
    own = _message_id(notice.cluster, "id", notice.id)
    mail = EmailMessage(SMTP.clone(refold_source="none"))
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
    shown = ",\r\n ".join(_shown(one) for one in to if utf8 or one.address.isascii())
    named = sender._replace(name=sender.name or "Holdfast")
    return f"From: {_shown(named)}\r\nTo: {shown}\r\n".encode() + mail.as_bytes()


def _shown(one: Mailbox) -> str:
    if not one.name.isascii():
        name = Header(one.name, "utf-8", header_name="From").encode(linesep="\r\n")
        return f"{name} <{one.address}>"
    # formataddr quotes the name, but takes no address outside ASCII.
    return formataddr((one.name, "")).replace("<>", f"<{one.address}>") or one.address


def _date(time: str) -> str:
    try:
        return format_datetime(datetime.fromisoformat(time))
    except ValueError:
        return format_datetime(datetime.now(UTC))


def _message_id(*parts: str) -> str:
    digest = hashlib.sha256(repr(parts).encode()).hexdigest()[:32]
    return f"<{digest}@holdfast.invalid>"
