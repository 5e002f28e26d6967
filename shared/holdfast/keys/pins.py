"""The list of certificates that count, and of keys that were revoked.

The list is `pins.json` in a secrets folder. A pin is the SHA-256 of a certificate's public key, as
nats-server's `pinned_certs` takes it, so a renewed certificate keeps its pin.
"""

import hashlib
import logging
from pathlib import Path

import msgspec

# Loading it takes a tenth of a second or more, which a service that starts saves.
lazy from cryptography import x509
lazy from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from holdfast.errors import HoldfastError
from holdfast.parsing import text

FILE = "pins.json"
SYSTEM_TOKEN = "system.token"
"""The password of NATS' system user, made anew at each revocation. Until then: the route token."""
_log = logging.getLogger("holdfast.keys")


class PinsUnreadable(HoldfastError):
    """It is not known which certificates count."""


class Pins(msgspec.Struct, frozen=True, kw_only=True):
    """The content of `pins.json`. A holder is a place or a person: the name in its certificates."""

    revision: int = 0
    """Rises with each change of the key folder's lists, its route token or its authority."""
    digest: str = ""
    """Of what `revision` counts the changes of."""
    server: dict[str, list[str]] = {}
    """By place, the pins of its `server.pem`: several during a rotation."""
    client: dict[str, list[str]] = {}
    """By holder, the pins of its `client.pem`."""
    unlisted: list[str] = []
    """Stored for holders whose certificates were not known. See `holdfast.keys.outdated`."""
    revoked: list[str] = []
    """Pins and public nkeys that never count again. Entries are only added."""
    shut_out: list[str] = []
    """Places that were revoked or removed. They get no keys until they are admitted or added."""
    left: dict[str, str] = {}
    """By place, the address of the machine that it was moved from, which gets no keys either."""
    keys_signature: str | msgspec.UnsetType = msgspec.UNSET
    """See `holdfast.keys.service_keys`. It follows from the rest, so `revision` ignores it."""

    def of(self, holder: str) -> list[str]:
        """All listed pins of a holder."""
        return [*self.server.get(holder, []), *self.client.get(holder, [])]

    def counts(self, holder: str, pin: str) -> bool:
        """Whether a certificate of the cluster's authority, with this name and pin, counts."""
        if pin in self.revoked or holder in self.shut_out:
            return False
        return pin in self.of(holder)


def pin_of(certificate: bytes) -> str:
    """The pin of a certificate in PEM, or in DER as from `getpeercert(True)`. Raises ValueError."""
    der = certificate.startswith(b"\x30\x82")
    load = x509.load_der_x509_certificate if der else x509.load_pem_x509_certificate
    key = load(certificate).public_key()
    return hashlib.sha256(
        key.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
    ).hexdigest()


def read(secrets: Path) -> Pins | None:
    """The list in a secrets folder; None if there is none. Raises PinsUnreadable."""
    path = secrets / FILE
    try:
        return msgspec.json.decode(text.key_in(path), type=Pins)
    except FileNotFoundError, NotADirectoryError:
        return None
    except (OSError, msgspec.DecodeError, text.TextError) as error:
        raise PinsUnreadable(
            f"the list of certificates cannot be read: {error}",
            place=str(path),
            cure="copy it from the folder of `holdfast init`, or from a place that has it",
        ) from error


def system_token(secrets: Path) -> str | None:
    """The password of NATS' system user, if that is not the route token. Raises PinsUnreadable."""
    path = secrets / SYSTEM_TOKEN
    try:
        return text.key_in(path).decode()
    except FileNotFoundError:
        return None
    except OSError, ValueError, text.TextError:
        cure = "copy it from the folder of `holdfast init`; `holdfast deploy` does so"
        # The cause could quote the password.
        raise PinsUnreadable("cannot be read", place=str(path), cure=cure) from None


class Current:
    """The list of a secrets folder for a service that runs: read anew when the file changes.

    A file that is damaged or deleted changes nothing. If none was ever readable, nobody counts.
    """

    def __init__(self, secrets: Path) -> None:
        self._secrets = secrets
        self._seen: tuple[int, int, int] | None = None
        self._pins = Pins()

    def get(self) -> Pins:
        """Return the list, as the same object until the file changes. Costs one stat."""
        try:
            stat = (self._secrets / FILE).stat()
        except OSError:
            return self._pins
        seen = (stat.st_ino, stat.st_mtime_ns, stat.st_size)
        if seen != self._seen:
            self._seen = seen
            try:
                self._pins = read(self._secrets) or self._pins
            except PinsUnreadable as error:
                _log.error("%s", error)
        return self._pins

    def counts(self, holder: str, certificate: bytes) -> bool:
        """Whether a peer counts whose certificate TLS has verified, and that bears this name."""
        return self.get().counts(holder, pin_of(certificate))
