"""Notices, sections and certificates for the tests of channels."""

import ssl
from datetime import UTC, datetime, timedelta
from ipaddress import ip_address
from pathlib import Path
from typing import Any

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from holdfast.channels.base import NoticeChannel, SendFailed
from holdfast.channels.notice import Notice
from holdfast.config.load import understood
from holdfast.config.model import ClusterFile

HOSTILE = (
    "x\r\nBcc: other@example.org\r\n\r\n.\r\n=?utf-8?q?=0ABcc:_other@example.org?= @channel a@here "
    "<!here> <@U1> <at>Ann</at> <http://a.test|b> [b](http://a.test) www.a.test ``` `*b*` "
    "{{{DATE(2020-01-01T00:00:00Z)}} \u202e\x00\x1b[2J\u2028\udc80"
)
_CLUSTER = """
[cluster]
name = "shop"
voters = ["alpha", "beta", "witness"]
fencing = "lease-only"
[nodes.alpha]
address = "127.0.0.1"
[nodes.beta]
address = "127.0.0.2"
[witnesses.witness]
address = "127.0.0.3"
[notifications.channels.ops]
"""


def notice(**changes: Any) -> Notice:
    """The first message of a failover."""
    fields = {
        "id": "one",
        "key": "orders-17",
        "stage": "opened",
        "severity": "critical",
        "cluster": "shop",
        "entity": "group/orders",
        "time": "2026-03-01T14:02:03.000000Z",
        "title": "alpha is lost; orders moves to beta",
        "lines": ["Cause: alpha is silent"],
        "command": "holdfast why orders",
        "link": "http://traces.test/trace/ab12",
    }
    return Notice(**fields | changes)


def ending() -> Notice:
    """The last message of that failover."""
    return notice(id="two", stage="ended", severity="info", title="orders answers on beta")


def hostile(times: int = 1) -> Notice:
    """A notice whose every text tries to be more than text."""
    text = HOSTILE * times
    texts = dict.fromkeys(("id", "key", "entity", "title", "command"), text)
    return notice(**texts, lines=[text] * times)


def cluster_text(keys: str) -> str:
    """A cluster file whose channel `ops` has these keys."""
    return _CLUSTER + keys


def cluster_with(keys: str) -> ClusterFile:
    """What that file says. Raises ConfigError."""
    return understood(cluster_text(keys).encode(), "cluster.toml", new=True).cluster


def opened(keys: str, secrets: Path = Path("/nonexistent")) -> Any:
    """The sender of a channel with these keys, with time enough for a stalled machine."""
    keys += "" if "deadline" in keys else "\ndeadline = 120"
    return cluster_with(keys).notifications.channels["ops"].open(secrets)


async def failure_of(channel: NoticeChannel, sent: Notice | None = None) -> SendFailed:
    """Why an attempt failed; it must."""
    with pytest.raises(SendFailed) as raised:
        await channel.notify(sent or notice())
    return raised.value


def self_signed(file: Path, address: str = "127.0.0.1") -> ssl.SSLContext:
    """A server's context; its certificate is written to `file`."""
    key, now = ec.generate_private_key(ec.SECP256R1()), datetime.now(UTC)
    name = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, "receiver")])
    certificate = (
        x509.CertificateBuilder(name, name, key.public_key(), x509.random_serial_number())
        .not_valid_before(now - timedelta(days=1))
        .not_valid_after(now + timedelta(days=1))
        .add_extension(x509.SubjectAlternativeName([x509.IPAddress(ip_address(address))]), False)
        .sign(key, hashes.SHA256())
    )
    pem, private = serialization.Encoding.PEM, file.with_suffix(".key")
    file.write_bytes(certificate.public_bytes(pem))
    private.write_bytes(
        key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    )
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(file, private)
    return context
