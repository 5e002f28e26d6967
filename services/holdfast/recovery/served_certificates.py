"""Finds out whether a running unit serves an older certificate than its files hold."""

import asyncio
import contextlib
import re
from collections.abc import Iterable, Sequence
from itertools import islice

import msgspec

# Recovery also runs without the extra `host`.
lazy from cryptography import x509
lazy from cryptography.x509 import Certificate

from holdfast.checks import certificates
from holdfast.kinds.setup import MOST_FILES, setup_of
from holdfast.kinds.systemd.section import SystemdResource
from holdfast.local import compared, file_trees, listeners, mounts, written
lazy from holdfast.kinds.systemd import family

MOST_PORTS, WITHIN = 8, 10.0
_LISTENS = re.compile(rb"(?m)^[^#\n]*?\b(bind|[lL]isten)[ \t]+([^#;\n]+)")
_PORT = re.compile(rb"(?:^|:)(\d+)(?=$|,)")


class Finding(msgspec.Struct, frozen=True):
    """What a unit serves."""

    outdated: str = ""
    """A sentence about a certificate that is outdated; empty if none is known to be."""
    files: list[str] = []
    """The files with its certificates."""


async def find_outdated(unit: str, moving: Sequence[str]) -> Finding:
    """Ask the unit's TLS ports for each certificate of its files. May wait for a disk.

    Only ports that its configuration declares as TLS are asked, so that no other server gets bytes.
    """
    avoided = mounts.with_shared_storage(moving)
    configuration = (await setup_of(SystemdResource(unit=unit))).files
    files = list(islice(file_trees.files(configuration, avoided), MOST_FILES))
    current = [(path, real) for path, real in files if not written.is_left_over(path)]
    declared = tls_ports(compared.content_of(real) for _, real in current)
    keys = [*compared.keys_named_in(files, avoided), *filter(compared.is_key_file, dict(current))]
    stored = {
        path: certificate
        for path, real in file_trees.files(keys, avoided)
        if declared and (certificate := _load(compared.content_of(real)))
    }
    pids = {pid for group in await family.of_daemons(unit) for pid in group.pids()}
    ports = {
        found.port: found.loopback or found.host
        for found in (listeners.of_processes(pids) if stored else ())
        if found.protocol == "tcp" and found.port in declared
    }
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(WITHIN):
            for port, host in islice(ports.items(), MOST_PORTS):
                if path := await _superseding(host, port, stored):
                    return Finding(
                        f"port {port} serves an older certificate than {path}", [*stored]
                    )
    return Finding(files=[*stored])


def tls_ports(configurations: Iterable[bytes]) -> set[int]:
    """Return the ports that the lines of HAProxy, nginx or Apache declare as TLS. Pure."""
    found = set()
    for content in configurations:
        for keyword, line in _LISTENS.findall(content):
            address, *options = line.split() or [b""]
            ports = {int(port) for port in _PORT.findall(address) if len(port) <= len("65535")}
            if {b"ssl", b"https"} & {*options}:
                found |= ports
            elif keyword == b"Listen":  # Apache's default for this port
                found |= ports & {443}
    return found


async def _superseding(host: str, port: int, stored: dict[str, Certificate]) -> str:
    """Return a file with the successor of a certificate that a port shows; empty if none has."""
    for path, certificate in stored.items():
        names = _names(certificate)
        asked = next((name for name in sorted(names) if re.fullmatch(r"[\w*.-]+", name)), None)
        with contextlib.suppress(ValueError):  # the name is no host name
            der = await certificates.shown(host, port, asked and asked.replace("*", "www"))
            shown = _load(der or b"")
            if not shown or shown in stored.values() or not _names(shown) & names:
                continue
            # A newer one was loaded in another way, such as HAProxy's runtime interface.
            if shown.not_valid_before_utc <= certificate.not_valid_before_utc:
                return path
    return ""


def _load(content: bytes) -> Certificate | None:
    is_pem = b"-----BEGIN" in content
    with contextlib.suppress(ValueError):
        return (x509.load_pem_x509_certificate if is_pem else x509.load_der_x509_certificate)(
            content
        )
    return None


def _names(certificate: Certificate) -> set[str]:
    names = set[str]()
    with contextlib.suppress(ValueError, x509.ExtensionNotFound, x509.DuplicateExtension):
        common = certificate.subject.get_attributes_for_oid(x509.NameOID.COMMON_NAME)
        names.update(str(name.value) for name in common)
        others = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName)
        names.update(others.value.get_values_for_type(x509.DNSName))
    return names
