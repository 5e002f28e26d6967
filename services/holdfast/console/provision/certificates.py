"""A certificate authority of the cluster's own, and what it signs: EC P-256, no passwords.

The authority's key stays in `<out>/ca`; no place gets it.
"""

import secrets
from collections.abc import Iterable, Mapping
from datetime import UTC, datetime, timedelta
from ipaddress import ip_address
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from holdfast.config.model import Node, Witness
from holdfast.console.provision.files import folder, write
from holdfast.console.provision.unfinished import refuse_during_rotation
from holdfast.errors import HoldfastError

CA_DAYS = LEAF_DAYS = 36_500
"""A date is no reason to stop a cluster. Keys are revoked by the list of keys, not by expiry."""
FORMER_DAYS = 825
"""The term of some stored certificates. Each renewal makes the authority last at least so long."""
SHORTEST_DAYS = 90
"""People are warned 60 days before the end."""
TERM = "certificate_days"
"""The file in the key folder by which a site limits the term of its certificates."""
SKEW = timedelta(hours=1)
"""Hosts' clocks may differ; a certificate is valid a little before it was made."""

Signer = tuple[x509.Certificate, ec.EllipticCurvePrivateKey, list[x509.Certificate], int]
"""The authority, lost ones whose certificates are still in use, and the days that it signs for."""


def days_of(out: Path) -> int:
    """Return for how many days the key folder's certificates are issued. Raises HoldfastError."""
    try:
        return _checked_days(int((out / TERM).read_text("utf-8-sig")), str(out / TERM))
    except FileNotFoundError:
        return LEAF_DAYS
    except (OSError, ValueError) as error:
        cure = "delete it, or run `holdfast init --certificate-days DAYS`"
        raise HoldfastError(f"cannot be read: {error}", place=str(out / TERM), cure=cure) from error


def check_days(days: int | None) -> None:
    """Refuse a value of `--certificate-days` that cannot be used. Raises HoldfastError."""
    if days:
        _checked_days(days, "--certificate-days")


def keep_days(out: Path, days: int | None) -> None:
    """Store the term of future certificates. 0 ends the limit, and None changes nothing."""
    if days:
        write(folder(out) / TERM, f"{days}\n".encode())
    elif days is not None:
        (out / TERM).unlink(missing_ok=True)


def _checked_days(days: int, place: str) -> int:
    if not SHORTEST_DAYS <= days <= LEAF_DAYS:
        cure = f"give {SHORTEST_DAYS} to {LEAF_DAYS} days, or 0 for as long as the authority lasts"
        raise HoldfastError(f"{days} days is no usable term", place=place, cure=cure)
    return days


def needless_end(out: Path) -> datetime | None:
    """Return when the first certificate of FORMER_DAYS ends, unless a term was chosen."""
    if (out / TERM).exists():
        return None
    files = out.glob("*/server.pem")
    first = min((_certificates(file)[0].not_valid_after_utc for file in files), default=None)
    return first if first and first < datetime.now(UTC) + timedelta(days=FORMER_DAYS) else None


def issue_missing(
    places: Mapping[str, Node | Witness],
    people: Iterable[str],
    out: Path,
    names: Mapping[str, list[str]],
) -> list[Path]:
    """Sign what is missing; returns the certificates made. Raises HoldfastError."""
    _known(places, names)
    made: list[Path] = []
    signer = _authority(out, made)
    for place, described in places.items():
        hosts = _hosts(place, described, names)
        if _missing(out / place, "server"):
            made.append(_sign(signer, out / place, "server", place, hosts))
        if _missing(out / place, "client"):
            made.append(_sign(signer, out / place, "client", place))
    absent = [one for one in people if _missing(out / one, "client")]
    return made + [_sign(signer, out / one, "client", one) for one in absent]


def issue_client(out: Path, where: Path, name: str) -> None:
    """Give `where` a new key, a client certificate for `name`, and the authority's certificate.

    Raises HoldfastError.
    """
    refuse_during_rotation(out)
    signer = _existing_authority(out)
    write(folder(where) / "client.key", _pem(ec.generate_private_key(ec.SECP256R1())))
    _sign(signer, where, "client", name)


def issue_replacements(
    out: Path,
    new: Path,
    places: Mapping[str, Node | Witness],
    people: Iterable[str],
    *,
    authority: bool,
) -> bytes:
    """Fill the holders' folders in `new` with new keys, under the names that they have in `out`.

    `authority`: a new one in `<new>/ca` signs them. Returns the certificates of the authorities
    that are to be trusted meanwhile. Raises HoldfastError.
    """
    signer = (*_authority(new, [])[:3], days_of(out)) if authority else _existing_authority(out)
    for place, described in places.items():
        hosts = [*_hosts(place, described, {}), *_names_in(out / place / "server.pem")]
        _sign(signer, new / place, "server", place, hosts)
    for holder in (*places, *people):
        _sign(signer, new / holder, "client", holder)
    # From a place's folder: a lost authority can be replaced, too.
    old = [(out / place / "ca.pem") for place in list(places)[:1]] if authority else []
    return b"".join(
        [*(_public(one) for path in old for one in _certificates(path)), _public(signer[0])]
    )


def succeed_authority(out: Path, lost: bytes) -> bytes:
    """Make an authority beside one whose key is lost. Returns both. Raises HoldfastError."""
    both = _public(_authority(out, [])[0]) + lost
    write(out / "ca/ca.pem", both, 0o644)
    return both


def _certificates(path: Path) -> list[x509.Certificate]:
    try:
        return x509.load_pem_x509_certificates(path.read_bytes())
    except (OSError, ValueError) as error:
        cure = "restore it from your copy, or from the place"
        raise HoldfastError(f"is not a certificate: {error}", place=str(path), cure=cure) from error


def _missing(where: Path, kind: str) -> bool:
    """Whether a folder that was not moved to its place lacks one."""
    return where.is_dir() and not (where / f"{kind}.pem").exists()


def renew(
    places: Mapping[str, Node | Witness],
    people: Iterable[str],
    out: Path,
    names: Mapping[str, list[str]],
    *,
    everything: bool = False,
) -> list[Path]:
    """Sign every certificate anew, in place; returns those made. Raises HoldfastError.

    Keys and names stay, so old and new ones work side by side. The authority's own certificate is
    renewed with its old key when it would end before those that it signs, or was made by a clock
    that was ahead. A folder that was moved to its place is made again, with new keys.
    `everything`: all holders are renewed, so an authority with a short term is extended too.
    """
    _known(places, names)
    refuse_during_rotation(out)
    certificate_file, key_file = out / "ca" / "ca.pem", out / "ca" / "ca.key"
    if not (certificate_file.exists() and key_file.exists()):
        raise HoldfastError(
            "the cluster's authority is not here, and only it can renew certificates",
            place=str(key_file),
            cure="restore the `ca` folder on the machine where you run `holdfast init`; without "
            "it, `holdfast init --tls` in an empty folder makes another authority, for all "
            "places",
        )
    made: list[Path] = []
    signer = _authority(out, made)
    now, begins, ends = (
        datetime.now(UTC),
        signer[0].not_valid_before_utc,
        signer[0].not_valid_after_utc,
    )
    needed = min(signer[3], CA_DAYS // 2) if everything else FORMER_DAYS
    if begins > now or ends < now + timedelta(days=max(needed, FORMER_DAYS)):
        signer = _certify(signer[1], certificate_file, signer[0].subject), *signer[1:]
        write(certificate_file, b"".join(map(_public, [signer[0], *signer[2]])), 0o644)
        made.append(certificate_file)
    for place, described in places.items():
        where = folder(out / place)
        hosts = [*_hosts(place, described, names), *_names_in(where / "server.pem")]
        made += [
            _sign(signer, where, "server", place, hosts),
            _sign(signer, where, "client", place),
        ]
    made += [_sign(signer, folder(out / one), "client", one) for one in people]
    made += [_sign(signer, where, "client", where.name) for where in sorted(out.glob("nbd@*"))]
    personal = sorted(out.glob("operator@*/operator"))
    return made + [_sign(signer, where, "client", where.parent.name) for where in personal]


def _known(places: Mapping[str, Node | Witness], names: Mapping[str, list[str]]) -> None:
    if unknown := set(names) - set(places):
        raise HoldfastError(
            "not a place", place=f"--san {unknown.pop()}", cure=f"one of {', '.join(places)}"
        )


def _hosts(place: str, described: Node | Witness, names: Mapping[str, list[str]]) -> list[str]:
    """By what its nats-server is called."""
    hosts = [place, *described.all_addresses(), "localhost", "127.0.0.1"]
    return hosts + names.get(place, [])


def _names_in(certificate_file: Path) -> list[str]:
    """The names that a certificate has already; none if there is none."""
    try:
        old = x509.load_pem_x509_certificate(certificate_file.read_bytes())
        known = old.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except OSError, ValueError, x509.ExtensionNotFound:
        return []
    return [str(name.value) for name in known]


def _authority(out: Path, made: list[Path]) -> Signer:
    certificate_file, key_file = out / "ca" / "ca.pem", out / "ca" / "ca.key"
    if not certificate_file.exists():
        folder(out / "ca")
        key = ec.generate_private_key(ec.SECP256R1())
        write(key_file, _pem(key))
        _certify(key, certificate_file, _new_name())
        made.append(certificate_file)
    return _existing_authority(out)


def _existing_authority(out: Path) -> Signer:
    certificate_file, key_file = out / "ca" / "ca.pem", out / "ca" / "ca.key"
    try:
        private = serialization.load_pem_private_key(key_file.read_bytes(), None)
        certificate, *lost = x509.load_pem_x509_certificates(certificate_file.read_bytes())
    except (OSError, ValueError) as error:
        raise HoldfastError(
            f"the cluster's CA cannot be read: {error}",
            place=str(key_file),
            cure="restore the `ca` folder on the machine where you run `holdfast init`",
        ) from error
    assert isinstance(private, ec.EllipticCurvePrivateKey)
    return certificate, private, lost, days_of(out)


def _new_name() -> x509.Name:
    """Two authorities are trusted during a rotation, and TLS libraries find them by name."""
    name = f"Holdfast cluster CA {secrets.token_hex(4)}"
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)])


def _certify(
    key: ec.EllipticCurvePrivateKey, certificate_file: Path, subject: x509.Name
) -> x509.Certificate:
    """The authority's word about its own key."""
    builder = (
        _builder(subject, subject, key, datetime.now(UTC) + timedelta(days=CA_DAYS))
        .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        .add_extension(_usage(signs_certificates=True), critical=True)
    )
    certificate = builder.sign(key, hashes.SHA256())
    write(certificate_file, _public(certificate), 0o644)
    return certificate


def _sign(signer: Signer, where: Path, kind: str, name: str, hosts: Iterable[str] = ()) -> Path:
    """One certificate for TLS, about the key that is there, or a new one.

    A server's is also a client's, as servers call each other.
    """
    certificate_file = where / f"{kind}.pem"
    ca, ca_key, lost, days = signer
    key = _key(where / f"{kind}.key")
    subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)])
    purposes = [ExtendedKeyUsageOID.CLIENT_AUTH]
    if hosts:
        purposes.insert(0, ExtendedKeyUsageOID.SERVER_AUTH)
    ends = min(ca.not_valid_after_utc, datetime.now(UTC) + timedelta(days=days))
    identifier = ca.extensions.get_extension_for_class(x509.SubjectKeyIdentifier).value
    builder = (
        _builder(subject, ca.subject, key, ends)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(_usage(signs_certificates=False), critical=True)
        .add_extension(x509.ExtendedKeyUsage(purposes), critical=False)
        .add_extension(
            x509.AuthorityKeyIdentifier.from_issuer_subject_key_identifier(identifier),
            critical=False,
        )
    )
    if hosts:
        alternatives = [_alternative(host) for host in dict.fromkeys(hosts)]
        builder = builder.add_extension(x509.SubjectAlternativeName(alternatives), critical=False)
    write(where / "ca.pem", b"".join(map(_public, [ca, *lost])), 0o644)
    write(certificate_file, _public(builder.sign(ca_key, hashes.SHA256())), 0o644)
    return certificate_file


def _key(key_file: Path) -> ec.EllipticCurvePrivateKey:
    """The key in a file, made if there is none. Raises HoldfastError."""
    if not key_file.exists():
        key = ec.generate_private_key(ec.SECP256R1())
        write(key_file, _pem(key))
        return key
    try:
        known = serialization.load_pem_private_key(key_file.read_bytes(), None)
    except (OSError, ValueError) as error:
        raise HoldfastError(
            f"not a readable key: {error}",
            place=str(key_file),
            cure="delete it: a new one is made, with a certificate for it",
        ) from error
    assert isinstance(known, ec.EllipticCurvePrivateKey)
    return known


def _builder(
    subject: x509.Name, issuer: x509.Name, key: ec.EllipticCurvePrivateKey, ends: datetime
) -> x509.CertificateBuilder:
    now = datetime.now(UTC)
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(issuer)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(now - SKEW)
        .not_valid_after(ends)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
    )


def _usage(*, signs_certificates: bool) -> x509.KeyUsage:
    return x509.KeyUsage(
        digital_signature=not signs_certificates,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        key_cert_sign=signs_certificates,
        crl_sign=signs_certificates,
        encipher_only=False,
        decipher_only=False,
    )


def _alternative(host: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ip_address(host))
    except ValueError:
        return x509.DNSName(host)


def _pem(key: ec.EllipticCurvePrivateKey) -> bytes:
    return key.private_bytes(
        serialization.Encoding.PEM,
        serialization.PrivateFormat.PKCS8,
        serialization.NoEncryption(),
    )


def _public(certificate: x509.Certificate) -> bytes:
    return certificate.public_bytes(serialization.Encoding.PEM)


def require_authority(folder: Path) -> None:
    """Raises HoldfastError unless the key folder can issue certificates."""
    if not all((folder / "ca" / name).exists() for name in ("ca.pem", "ca.key")):
        cure = "restore the `ca` folder"
        raise HoldfastError("the authority is missing", place=str(folder), cure=cure)
