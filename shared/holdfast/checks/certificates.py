"""Reads the certificates that a service shows its clients, or keeps in files."""

import asyncio
import contextlib
import socket
from datetime import datetime
from typing import NamedTuple

lazy from cryptography import x509

from holdfast.checks.names import resolve
from holdfast.checks.tcp import connect
from holdfast.http_client import unverified
from holdfast.wire.behaviour import Certificate

WITHIN = 5.0
MOST_NAMES, MOST_BYTES = 8, 1 << 20
LONGEST_CHAIN = 5
"""A file with more certificates is a list of authorities, some of which may well have expired."""


class Term(NamedTuple):
    """The time for which a certificate or a revocation list is valid."""

    begins: datetime
    ends: datetime


async def shown(host: str, port: int, name: str | None = None) -> bytes | None:
    """Return the certificate of a TLS port in DER, or None if the handshake fails.

    `name` is the server name to ask for.
    """
    with contextlib.suppress(OSError):  # TimeoutError is one
        async with asyncio.timeout(WITHIN):
            addresses, _ = await resolve(host, WITHIN)
            _, writer = await asyncio.open_connection(sock=await connect(addresses, port))
            plain = writer.transport
            try:
                await writer.start_tls(unverified(), server_hostname=name)
                der: bytes | None = writer.get_extra_info("ssl_object").getpeercert(True)
                return der
            finally:
                plain.abort()
    return None


async def served(host: str, port: int) -> Certificate | None:
    """Describe the certificate of a TLS port; None if there is none that can be read."""
    if (der := await shown(host, port)) is None:
        return None
    try:
        certificate = x509.load_der_x509_certificate(der)
        common = certificate.subject.get_attributes_for_oid(x509.NameOID.COMMON_NAME)
        names = {str(name.value).lower() for name in common}
        for extension in certificate.extensions:
            if isinstance(extension.value, x509.SubjectAlternativeName):
                names.update(map(str.lower, extension.value.get_values_for_type(x509.DNSName)))
        self_signed = certificate.issuer == certificate.subject
    except ValueError, x509.DuplicateExtension, x509.UnsupportedGeneralNameType:
        return None
    own = {"localhost", socket.gethostname().partition(".")[0].lower()}
    return Certificate(
        ends=certificate.not_valid_after_utc,
        names=[] if self_signed else sorted(name[:253] for name in names)[:MOST_NAMES],
        of_the_host=bool(names) and {name.partition(".")[0] for name in names} <= own,
    )


def worse(ours: Certificate, productions: Certificate) -> str:
    """Return in what a standby's certificate is worse than production's; empty if it is not. Pure.

    Another certificate is no fault as such, since some servers make a new one at each start.
    """
    if productions.of_the_host:
        return ""
    if ours.ends < productions.ends:
        return f"it ends on {ours.ends:%F %R} UTC, and production's on {productions.ends:%F %R}"
    lacking = [name for name in productions.names if name not in ours.names]
    complete = len(ours.names) < MOST_NAMES
    return f"no authority has signed it for {lacking[0]!a}" if lacking and complete else ""


def term_of(content: bytes) -> Term | None:
    """Return the term that ends first in a certificate, a chain or a revocation list. Pure."""
    with contextlib.suppress(ValueError):
        if b"-----BEGIN X509 CRL" in content:
            revoked = x509.load_pem_x509_crl(content)
            ends = revoked.next_update_utc
            return Term(revoked.last_update_utc, ends) if ends else None
        if b"-----BEGIN CERTIFICATE" in content:
            chain = x509.load_pem_x509_certificates(content)
        else:
            chain = [x509.load_der_x509_certificate(content)]
        terms = [Term(link.not_valid_before_utc, link.not_valid_after_utc) for link in chain]
        return min(terms, key=lambda term: term.ends) if len(terms) <= LONGEST_CHAIN else None
    return None


def term_in(file: str) -> Term | None:
    """Return the certificate's term in a regular file, or None. This may wait for a disk."""
    with contextlib.suppress(OSError), open(file, "rb") as opened:
        return term_of(opened.read(MOST_BYTES))
    return None
