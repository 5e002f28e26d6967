"""Whether the places would accept new certificates, each by its own clock and authorities.

A place that refuses a certificate in use loses its routes and its operators, so all are asked
first. Every function raises HoldfastError.
"""

import time
from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from pathlib import Path

from cryptography import x509
from cryptography.exceptions import InvalidSignature

from holdfast.console.deploy.key_steps import certificates_in, clock_and_certificates
from holdfast.console.deploy.machine import as_bytes, read_file
from holdfast.console.deploy.remote import Remote
from holdfast.console.progress import roughly
from holdfast.console.provision import certificates, key_list
from holdfast.console.provision.key_list import KINDS
from holdfast.errors import HoldfastError

_CLOCK_CURE = "correct the wrong clock, here or there (`timedatectl` shows it)"
_TRUST_CURE = "restore the `ca` folder from a copy made after the last `keys rotate --authority`"
_SAME_CLOCK = 60.0
"""Seconds; less may be the delay of the reply."""


@dataclass(frozen=True)
class Verifying:
    """What a place verifies certificates by."""

    ahead: float
    """Seconds by which its clock is ahead of this machine's."""
    files: Mapping[str, str]
    """The certificates `ca`, `server` and `client` that it has; none on a blank machine."""


@dataclass(frozen=True)
class Offer:
    """A certificate that is to come into use."""

    what: str
    begins: datetime
    ends: datetime
    signed: x509.Certificate | None
    """Must be signed by an authority of the place. None: the place gets a new authority first."""


async def ask(remote: Remote) -> Verifying:
    """Over ssh, so the place's version does not matter."""
    now, files = await remote.run(clock_and_certificates)
    return Verifying(now - time.time(), files)


def require_before_issuing(
    keys: Path, places: Mapping[str, Verifying], *, new_authority: bool = False
) -> None:
    """Refuses unless the places accept what the key folder's authority would issue now."""
    now = datetime.now(UTC)
    authority = None if new_authority else _first(read_file(keys / "ca/ca.pem"))
    ends = now + timedelta(days=certificates.days_of(keys))
    offer = Offer("certificates that are issued now", now - certificates.SKEW, ends, authority)
    _require([offer], _members(keys, places), "and run this command again")


def require_before_use(keys: Path, places: Mapping[str, Verifying]) -> None:
    """Refuses unless all these places accept the certificates that any of them is still to get."""
    offers = [
        offer
        for name, place in places.items()
        if name not in key_list.shut_out(keys)
        for offer in _offers(f"{keys / name}/", certificates_in(keys / name), place.files)
    ]
    cure = "and if the fault was here, run `holdfast init --renew`; then run this command again"
    _require(offers, _members(keys, places), cure)


def require_in_time(folders: Iterable[Path], places: Mapping[str, Verifying], then: str) -> None:
    """Refuses unless the certificates in these folders are valid by the clocks of the places."""
    offers = [offer for one in folders for offer in _offers(f"{one}/", certificates_in(one), {})]
    clocks = {name: Verifying(one.ahead, {}) for name, one in places.items()}
    _require(offers, clocks, then)


def require_here(bundle: Mapping[str, str], place: str) -> None:
    """Refuses unless the new certificates of a bundle are valid by this machine's clock."""
    brought = {kind: bundle.get(f"secrets/{kind}.pem", "") for kind in KINDS}
    offers = list(_offers("the bundle's ", brought, certificates_in()))
    then = "and if the fault was where the bundle was made, run `holdfast init --renew` there"
    _require(offers, {place: Verifying(0.0, {})}, then)


def refusals(offer: Offer, place: Verifying, now: datetime) -> Iterator[tuple[str, str]]:
    """Problem and cure, if the place would refuse the certificate. Pure."""
    there = now + timedelta(seconds=place.ahead)
    if not offer.begins <= there <= offer.ends:
        valid = f"valid from {offer.begins:%F %R} to {offer.ends:%F %R} UTC"
        clock = f"its clock says {there:%F %R}"
        if abs(place.ahead) >= _SAME_CLOCK:
            side = "ahead of" if place.ahead > 0 else "behind"
            days = abs(place.ahead) / 86400
            difference = f"{days:.0f} days" if days >= 2 else roughly(abs(place.ahead))
            clock += f", {difference} {side} this machine's"
        yield f"would refuse {offer.what}, {valid}: {clock}", _CLOCK_CURE
    trusted = _all_in(place.files.get("ca", ""))
    if offer.signed and trusted and not any(_signs(one, offer.signed) for one in trusted):
        yield f"would refuse {offer.what}: it trusts another authority", _TRUST_CURE


def _require(offers: Collection[Offer], places: Mapping[str, Verifying], then: str) -> None:
    now = datetime.now(UTC)
    found = {
        name: refusal
        for name, place in places.items()
        if (refusal := next((r for one in offers for r in refusals(one, place, now)), None))
    }
    if found:
        (first, (problem, cure)), *others = found.items()
        if all(other == problem for _, (other, _) in others):
            raise HoldfastError(problem, place=", ".join(found), cure=f"{cure}, {then}")
        problem += "".join(f"\n{name}: {other}" for name, (other, _) in others)
        raise HoldfastError(problem, place=first, cure=f"{cure}, {then}")


def _members(keys: Path, places: Mapping[str, Verifying]) -> dict[str, Verifying]:
    """The places, without the authorities of those that get new keys and so a new `ca.pem`."""

    def keeps_key(name: str) -> bool:
        ours = _first(read_file(keys / name / "server.pem"))
        theirs = _first(places[name].files.get("server", ""))
        return not (ours and theirs) or ours.public_key() == theirs.public_key()

    gone = key_list.shut_out(keys)
    return {
        name: one if keeps_key(name) and name not in gone else Verifying(one.ahead, {})
        for name, one in places.items()
    }


def _offers(prefix: str, files: Mapping[str, str], in_use: Mapping[str, str]) -> Iterator[Offer]:
    for kind in KINDS:
        if files.get(kind) != in_use.get(kind) and (new := _first(files.get(kind, ""))):
            yield Offer(
                f"{prefix}{kind}.pem", new.not_valid_before_utc, new.not_valid_after_utc, new
            )


def _all_in(text: str) -> list[x509.Certificate]:
    """Nothing of a damaged file: whoever needs that file reports it."""
    with suppress(ValueError):
        return x509.load_pem_x509_certificates(as_bytes(text))
    return []


def _first(text: str) -> x509.Certificate | None:
    return next(iter(_all_in(text)), None)


def _signs(authority: x509.Certificate, certificate: x509.Certificate) -> bool:
    with suppress(ValueError, TypeError, InvalidSignature):
        certificate.verify_directly_issued_by(authority)
        return True
    return False
