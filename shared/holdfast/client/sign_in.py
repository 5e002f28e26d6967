"""Passwords of the web page, and the signed tokens that stand for a sign-in.

A token is signed with a key of the bus, whose public half every place has. So a sign-in holds on
each place without shared state. A web service signs sessions; an operator's key signs links, which
a web service exchanges for a session.
"""

import base64
import hashlib
import hmac
import secrets
import unicodedata
from collections.abc import Iterable, Mapping
from pathlib import Path

import msgspec
from msgspec import UNSET, UnsetType

from holdfast.config.model import ClusterFile
from holdfast.config.web import Right, Web
from holdfast.events.signatures import WebGrant
from holdfast.keys.confirmation import fits, signed_with
from holdfast.keys.operators import Operators, user_of
from holdfast.keys.proofs import grant_text
from holdfast.structs import replace

SESSION_LASTS, LINK_LASTS = 12 * 3600.0, 600.0
LONGEST_TOKEN, LONGEST_PASSWORD = 2048, 1024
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
    """A user of the bus: an operator's, or `web@<place>`."""
    basis: str
    """A digest of the password's hash, or of the operator's key: changing that ends the sign-in."""
    grant: WebGrant | UnsetType = UNSET
    """Of a link and its session: shows the receivers of requests that an operator allowed them."""


class Person(msgspec.Struct, frozen=True, kw_only=True):
    """Who has signed in, with the right that the configuration gives now."""

    name: str
    may: Right
    grant: WebGrant | UnsetType = UNSET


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


def link(cluster: str, seed: Path, *, user: str, login: str, now: float) -> str:
    """The token of a link, by the operator whose bus user is `user`. Raises HoldfastError."""
    grant = WebGrant(login=login[:64], until=int(now + LINK_LASTS + SESSION_LASTS), key="")
    key, signature = signed_with(seed, lambda key: grant_text(cluster, replace(grant, key=key)))
    claim = Claim(
        name=grant.login,
        until=now + LINK_LASTS,
        signer=user,
        basis=basis_of(key),
        grant=replace(grant, key=key, signature=signature),
    )
    return token(claim, cluster, seed)


def session_signers(cluster: ClusterFile, register: Mapping[str, str]) -> list[tuple[str, str]]:
    """The web services with their keys."""
    users = {f"web@{place}" for place in cluster.places()}
    named = ((user_of(name), key) for name, key in register.items())
    return [(user, key) for user, key in named if user in users]


def claim_of(
    text: str, cluster: str, signers: Iterable[tuple[str, str]], now: float
) -> Claim | None:
    """Return a token's claim, if one of `signers` made it and it is valid at Unix time `now`."""
    body, _, signature = text[:LONGEST_TOKEN].partition(".")
    if "+" in body or "/" in body:  # no token has them, and Python 3.15 would print a warning
        return None
    try:
        claim = msgspec.json.decode(base64.urlsafe_b64decode(body + "=="), type=Claim)
        signature = base64.b64encode(bytes.fromhex(signature)).decode()
    except ValueError, RecursionError:
        return None
    keys = [key for user, key in signers if user == claim.signer]
    signed = any(fits(_signed(cluster, body), key=key, signature=signature) for key in keys)
    return claim if signed and now < claim.until else None


def person_of(claim: Claim, cluster: ClusterFile, listed: Operators) -> Person | None:
    """None if the password behind the claim has changed, its key is retired, or the user gone."""
    for _, key in listed.bus_keys():
        if claim.basis == basis_of(key) and claim.grant is not UNSET and claim.grant.key == key:
            name = listed.name_for(key, claim.name)
            return Person(name=name, may="act", grant=claim.grant)
    user = (cluster.web or Web()).users.get(claim.name)
    if user is None or claim.basis != basis_of(user.password):
        return None
    return Person(name=claim.name, may=user.may)


def _signed(cluster: str, body: str) -> str:
    return msgspec.json.encode(["holdfast web 1", cluster, body]).decode()
