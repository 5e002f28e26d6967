"""Encrypts and signs what must cross the bus unread and unchanged. Any place can read the bus."""

import hashlib
import os
from pathlib import Path

import msgspec
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey, X25519PublicKey
from cryptography.hazmat.primitives.ciphers.aead import ChaCha20Poly1305
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

from holdfast.errors import HoldfastError
from holdfast.keys import operators
from holdfast.keys.confirmation import fits, signed_with

_KEY_BYTES = 32
_NONCE = bytes(12)
"""Each message has a key of its own."""


class Signed(msgspec.Struct, frozen=True):
    """Bytes with the signature of a service."""

    content: bytes
    key: str
    signature: str


def new_secret() -> bytes:
    """Return a private key for `unseal`."""
    return os.urandom(_KEY_BYTES)


def public_key(secret: bytes) -> bytes:
    """Return the key with which others seal messages for the holder of a secret."""
    return X25519PrivateKey.from_private_bytes(secret).public_key().public_bytes_raw()


def seal(content: bytes, recipient: bytes) -> bytes:
    """Encrypt bytes for the holder of a public key."""
    own = public_key(secret := new_secret())
    return own + _cipher(secret, recipient, own + recipient).encrypt(_NONCE, content, None)


def unseal(sealed: bytes, secret: bytes) -> bytes:
    """Decrypt what `seal` has made. Raises HoldfastError."""
    sender, rest = sealed[:_KEY_BYTES], sealed[_KEY_BYTES:]
    try:
        return _cipher(secret, sender, sender + public_key(secret)).decrypt(_NONCE, rest, None)
    except InvalidTag, ValueError:
        problem = "it is encrypted for another key, as after a restart of its receiver"
        raise HoldfastError(problem, place="a message", cure="run the command again") from None


def sign(content: bytes, purpose: list[str], seed: Path) -> Signed:
    """Sign bytes, so that they count for this purpose alone. Raises HoldfastError."""
    return Signed(content, *signed_with(seed, lambda _: _statement(content, purpose)))


def verify(signed: Signed, purpose: list[str], user: str, secrets: Path) -> bytes:
    """Return the content if this user of the bus has signed it. Raises HoldfastError."""
    register = operators.read_register(secrets)
    known = signed.key in (register.get(user), register.get(user + operators.OTHER))
    statement = _statement(signed.content, purpose)
    if not (known and fits(statement, key=signed.key, signature=signed.signature)):
        cure = "it was changed on its way, or the lists of keys differ: run `holdfast deploy`"
        raise HoldfastError(f"it is not signed by {user}", place="a message", cure=cure)
    return signed.content


def _statement(content: bytes, purpose: list[str]) -> str:
    digest = hashlib.sha256(content).hexdigest()
    return msgspec.json.encode(["holdfast sealed 1", *purpose, digest]).decode()


def _cipher(secret: bytes, peer: bytes, both_keys: bytes) -> ChaCha20Poly1305:
    private = X25519PrivateKey.from_private_bytes(secret)
    shared = private.exchange(X25519PublicKey.from_public_bytes(peer))
    derivation = HKDF(SHA256(), _KEY_BYTES, salt=both_keys, info=b"holdfast sealed 1")
    return ChaCha20Poly1305(derivation.derive(shared))
