"""Passwords of the web page, and the signed tokens that stand for a sign-in.

A token is signed with a key of the bus, whose public half every place has. So a sign-in holds on
each place without shared state. A web service signs sessions; the operator's key signs links, which
a web service exchanges for a session.
"""

import base64
import hashlib
import hmac
import secrets
import unicodedata
from collections.abc import Mapping
from pathlib import Path

import msgspec

from holdfast.config.model import ClusterFile
from holdfast.config.web import Right, Web
from holdfast.confirmation import OPERATOR, fits, signed_with

SESSION_LASTS, LINK_LASTS = 12 * 3600.0, 600.0
LONGEST_TOKEN, LONGEST_PASSWORD = 1024, 1024
_COST = "scrypt$15$8$3"
"""32 MiB, and about a quarter of a second."""
NOBODY = f"{_COST}${'0' * 32}${'0' * 64}"
"""Checked for an unknown name, which then takes as long as a wrong password."""


class Claim(msgspec.Struct, frozen=True, kw_only=True):
    """What a token says."""

    name: str
    until: float
    """Unix time."""
    signer: str
    """A user of the bus: `operator`, or `web@<place>`."""
    basis: str
    """A digest of the password's hash, or of the operator's key: changing that ends the sign-in."""


class Person(msgspec.Struct, frozen=True, kw_only=True):
    """Who has signed in, with the right that the configuration gives now."""

    name: str
    may: Right


def hashed(password: str) -> str:
    """The `password` of a user in the cluster file."""
    return _hash(password, f"{_COST}${secrets.token_hex(16)}")


def matches(password: str, stored: str) -> bool:
    """`stored` has passed the checks of the cluster file. Blocks for the time of one hash."""
    return hmac.compare_digest(_hash(password, stored.rpartition("$")[0]), stored)


def _hash(password: str, settings: str) -> str:
    _, log_n, r, p, salt = settings.split("$")
    # Keyboards and browsers compose accented letters in different ways.
    raw = unicodedata.normalize("NFKC", password).encode(errors="surrogatepass")
    n, memory = 2 ** int(log_n), 256 * 1024 * 1024
    key = hashlib.scrypt(
        raw, salt=bytes.fromhex(salt), n=n, r=int(r), p=int(p), maxmem=memory, dklen=32
    )
    return f"{settings}${key.hex()}"


def basis_of(text: str) -> str:
    """For `Claim.basis`."""
    return hashlib.sha256(text.encode()).hexdigest()[:32]


def token(claim: Claim, cluster: str, seed: Path) -> str:
    """The claim, signed with the key of its signer. Raises HoldfastError."""
    body = base64.urlsafe_b64encode(msgspec.json.encode(claim)).decode().rstrip("=")
    _, signature = signed_with(seed, lambda _: _signed(cluster, body))
    return f"{body}.{base64.b64decode(signature).hex()}"


def claim_of(
    text: str, cluster: ClusterFile, keys: Mapping[str, str], now: float, *, link: bool = False
) -> Claim | None:
    """The claim of a session's token, or a link's, if that counts at the Unix time `now`.

    `keys`: the public keys of the bus, by user.
    """
    body, _, signature = text[:LONGEST_TOKEN].partition(".")
    try:
        claim = msgspec.json.decode(base64.urlsafe_b64decode(body + "=="), type=Claim)
        signature = base64.b64encode(bytes.fromhex(signature)).decode()
    except (ValueError, RecursionError):
        return None
    signers = [OPERATOR] if link else [f"web@{place}" for place in cluster.places()]
    if claim.signer not in signers or claim.signer not in keys or not now < claim.until:
        return None
    signed = _signed(cluster.cluster.name, body)
    return claim if fits(signed, key=keys[claim.signer], signature=signature) else None


def person_of(claim: Claim, cluster: ClusterFile, keys: Mapping[str, str]) -> Person | None:
    """None if the password or key behind the claim has changed since, or the user is gone."""
    if OPERATOR in keys and claim.basis == basis_of(keys[OPERATOR]):
        return Person(name=claim.name, may="act")
    user = (cluster.web or Web()).users.get(claim.name)
    if user is None or claim.basis != basis_of(user.password):
        return None
    return Person(name=claim.name, may=user.may)


def _signed(cluster: str, body: str) -> str:
    return msgspec.json.encode(["holdfast web 1", cluster, body]).decode()
