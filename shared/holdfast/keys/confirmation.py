"""Signs and verifies an operator's confirmation about a node.

The signature is by the nkey with which operators enter the bus. It covers the cluster, the boot,
the statement and the time, so it is not valid for another boot or cluster, nor some minutes later.
Wall time can invalidate a confirmation, and decides nothing else.
"""

import base64
from collections.abc import Callable
from datetime import UTC, datetime
from pathlib import Path
from typing import Literal

import msgspec
import nkeys  # type: ignore[import-untyped]
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey

from holdfast.errors import HoldfastError
from holdfast.keys import operators
from holdfast.keys.nonces import is_nonce
from holdfast.keys.operators import OPERATOR as OPERATOR
from holdfast.keys.operators import REGISTER as REGISTER
from holdfast.parsing.text import TextError, key_in
from holdfast.wire import FenceRequest

LASTS = 600.0
"""Seconds between signing and hearing, by two wall clocks, in either direction."""


class ConfirmationError(HoldfastError):
    """A word that cannot be signed, or does not count."""


def sign(
    seed: Path,
    *,
    cluster: str,
    action: Literal["confirm", "allow"],
    node: str,
    boot: str,
    operator: str,
    now: datetime,
) -> FenceRequest:
    """The request, signed at the wall time `now`. Raises WordError when the seed cannot be read."""

    def unsigned(key: str) -> FenceRequest:
        return FenceRequest(
            action=action,
            node=node,
            boot=boot,
            operator=operator,
            key=key,
            signature="",
            signed_at=now.astimezone(UTC).isoformat(timespec="seconds"),
        )

    key, signature = signed_with(seed, lambda key: text(unsigned(key), cluster))
    return msgspec.structs.replace(unsigned(key), signature=signature)


def signed_with(seed: Path, fields: Callable[[str], str]) -> tuple[str, str]:
    """Return the public key of `seed`, and its signature of the text that `fields` makes of it.

    Raises ConfirmationError if the seed cannot be read, or if the text looks like a login nonce.
    """
    try:
        pair = nkeys.from_seed(bytearray(key_in(seed)))
        key = bytes(pair.public_key).decode()
        statement = fields(key)
        if is_nonce(statement):
            problem = "a statement in the form of a login nonce could be forged by any server"
            raise ConfirmationError(problem, place=str(seed), cure="sign a JSON array instead")
        return key, base64.b64encode(pair.sign(statement.encode())).decode()
    except (OSError, nkeys.NkeysError, ValueError, TextError) as error:
        cure = "give the secrets folder that holds operator/operator.nk"
        raise ConfirmationError(
            f"cannot sign with it: {error}", place=str(seed), cure=cure
        ) from error


def verify(request: FenceRequest, *, cluster: str, secrets: Path, now: datetime) -> None:
    """Returns if the word is an operator's of this cluster, given lately. Raises WordError.

    `secrets` is the secrets folder of this place, `now` its wall time.
    """
    check_signer(secrets, request.key, request.operator)
    if not fits(text(request, cluster), key=request.key, signature=request.signature):
        cure = "ask again with `holdfast fence`, with the operator's own key"
        raise ConfirmationError("the signature is invalid", place=request.key, cure=cure)
    if not lately(request.signed_at, now):
        at = f"signed at {request.signed_at or 'no time'}, heard at {now.isoformat()}"
        cure = "repeat the command; if you ran it just now, check the clocks of both machines"
        raise ConfirmationError(f"the signature has expired: {at}", place=request.key, cure=cure)


def check_signer(secrets: Path, key: str, name: str) -> None:
    """Returns if `key` may sign something new under that name. Raises ConfirmationError."""
    try:
        listed = operators.read(secrets)
    except operators.OperatorsUnreadable as error:
        raise ConfirmationError(error.problem, place=error.place, cure=error.cure) from error
    if listed.active(key) is None:
        retired = listed.find(key) is not None
        raise ConfirmationError(
            "the key is retired" if retired else "the key is not the operator's",
            place=key,
            cure="use a key that `holdfast operator list` shows as active; if it does, bring the "
            "keys to this place with `holdfast deploy`",
        )
    if not listed.may_state(key, name):
        problem = f"the key is not that of {name}"
        raise ConfirmationError(problem, place=key, cure="use your own folder, and this version")


def signer_name(secrets: Path, login: str) -> str:
    """The name under which the key in `<secrets>/operator` signs. Raises HoldfastError."""
    if person := operators.own_user(secrets).partition("@")[2]:
        return person
    key, _ = signed_with(secrets / OPERATOR / f"{OPERATOR}.nk", lambda _: "")
    try:
        listed = operators.read(secrets)
    except operators.OperatorsUnreadable:
        listed = operators.Operators()  # the shared key needs no other file
    return listed.name_for(key, login)


def text(request: FenceRequest, cluster: str) -> str:
    """What is signed: every word of it, in one order."""
    fields = [
        cluster,
        request.action,
        request.node,
        request.boot,
        request.operator,
        request.key,
        request.signed_at,
    ]
    return msgspec.json.encode(["holdfast fence 2", *fields]).decode()


def fits(signed: str, *, key: str, signature: str) -> bool:
    """Whether whoever has the key signed this text."""
    try:
        _public(key).verify(base64.b64decode(signature, validate=True), signed.encode())
    except InvalidSignature, ValueError:
        return False
    return True


def lately(signed_at: str, now: datetime) -> bool:
    """Whether something that was signed then still counts."""
    try:
        age = (now - datetime.fromisoformat(signed_at)).total_seconds()
    except ValueError, TypeError:  # no time, or one without a zone
        return False
    return abs(age) <= LASTS


def _public(key: str) -> Ed25519PublicKey:
    """The key behind an nkey: base32 of a prefix, the key itself and a checksum. ValueError."""
    raw = base64.b32decode(key + "=" * (-len(key) % 8))
    return Ed25519PublicKey.from_public_bytes(raw[1:-2])
