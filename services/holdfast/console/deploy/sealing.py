"""Encrypts a bundle for the holder of a certificate, since every decider hears the bus.

The key comes from an exchange between a key that is used once and that of the certificate (ECDH on
P-256, HKDF with SHA-256, AES-GCM). This proves no sender: an operator signs the result's digest.
"""

from pathlib import Path

from cryptography import x509
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

from holdfast.errors import HoldfastError

_POINT_BYTES = 65
_NONCE = bytes(12)
"""A constant will do, because each key encrypts one message."""


def seal(content: bytes, certificate: bytes) -> bytes:
    """Raises ValueError for a certificate that Holdfast has not made."""
    theirs = x509.load_pem_x509_certificate(certificate).public_key()
    if not isinstance(theirs, ec.EllipticCurvePublicKey):
        raise ValueError("its certificate has no elliptic-curve key")
    ours = ec.generate_private_key(ec.SECP256R1())
    form = serialization.PublicFormat.UncompressedPoint
    point = ours.public_key().public_bytes(serialization.Encoding.X962, form)
    return point + _cipher(ours.exchange(ec.ECDH(), theirs), point).encrypt(_NONCE, content, None)


def unseal(sealed: bytes, key_file: Path) -> bytes:
    """Raises HoldfastError."""
    point, content = sealed[:_POINT_BYTES], sealed[_POINT_BYTES:]
    try:
        ours = serialization.load_pem_private_key(key_file.read_bytes(), None)
        if not isinstance(ours, ec.EllipticCurvePrivateKey):
            raise ValueError("it is no elliptic-curve key")
        theirs = ec.EllipticCurvePublicKey.from_encoded_point(ec.SECP256R1(), point)
        return _cipher(ours.exchange(ec.ECDH(), theirs), point).decrypt(_NONCE, content, None)
    except (OSError, ValueError, InvalidTag) as error:
        cure = "run the command again"
        raise HoldfastError("does not open the bundle", place=str(key_file), cure=cure) from error


def _cipher(secret: bytes, point: bytes) -> AESGCM:
    return AESGCM(HKDF(hashes.SHA256(), 32, point, b"holdfast bundle 1").derive(secret))
