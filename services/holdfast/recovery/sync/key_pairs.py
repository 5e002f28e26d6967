"""Tells which private keys fit which certificates, by their public keys. Pure."""

import contextlib
import re
from collections.abc import Mapping
from typing import NamedTuple

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric.types import PublicKeyTypes

_BLOCK = re.compile(rb"-----BEGIN (CERTIFICATE|[A-Z ]*PRIVATE KEY)-----.*?-----END \1-----", re.S)
_ENCRYPTED = b"encrypted"
"""Stands for the public key of a private one that needs a passphrase."""


class Keys(NamedTuple):
    """The public keys in one file."""

    certified: bytes = b""
    """That of its first certificate; the others are of authorities."""
    private: frozenset[bytes] = frozenset()


def keys_in(content: bytes) -> Keys:
    """Return what a file in PEM or DER holds. What cannot be read is left out."""
    blocks = [(found[1], found[0]) for found in _BLOCK.finditer(content)]
    certificates = [block for label, block in blocks if label == b"CERTIFICATE"]
    private = [block for label, block in blocks if label != b"CERTIFICATE"]
    if not blocks and content.startswith(b"\x30"):
        certificates = private = [content]
    return Keys(
        _of_certificate(certificates[0]) if certificates else b"",
        frozenset(filter(None, map(_of_private_key, private))),
    )


def pairs(files: Mapping[str, Keys]) -> dict[str, list[str]]:
    """Return, for each file with a certificate, the files with its private key.

    If no key is known to fit, any encrypted one may.
    """

    def holding(key: bytes) -> list[str]:
        return [path for path, keys in files.items() if key in keys.private]

    return {
        path: holding(keys.certified) or holding(_ENCRYPTED)
        for path, keys in files.items()
        if keys.certified
    }


def _of_certificate(block: bytes) -> bytes:
    is_pem = block.startswith(b"-")
    load = x509.load_pem_x509_certificate if is_pem else x509.load_der_x509_certificate
    with contextlib.suppress(ValueError, UnsupportedAlgorithm, x509.InvalidVersion):
        return _encode(load(block).public_key())
    return b""


def _of_private_key(block: bytes) -> bytes:
    is_pem = block.startswith(b"-")
    load = serialization.load_pem_private_key if is_pem else serialization.load_der_private_key
    try:
        # The key is never used, and validating one takes up to a second.
        return _encode(load(block, None, unsafe_skip_rsa_key_validation=True).public_key())
    except TypeError:
        return _ENCRYPTED
    except ValueError, UnsupportedAlgorithm:
        return b""


def _encode(key: PublicKeyTypes) -> bytes:
    form = serialization.PublicFormat.SubjectPublicKeyInfo
    return key.public_bytes(serialization.Encoding.DER, form)
