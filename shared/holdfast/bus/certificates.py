"""How long certificates are valid, and a TLS context that takes renewed ones without a restart."""

import logging
import ssl
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, Literal

import msgspec

# Loading it takes a tenth of a second or more, which a service that starts saves.
lazy from cryptography import x509

from holdfast import clock
from holdfast.errors import HoldfastError

NOTICE_DAYS = 60
"""So long before the end people are told."""
URGENT_DAYS = 14
CURE = (
    "`holdfast init --renew` makes new ones "
    "(see `Renew the certificates` in `holdfast manual operate`)"
)
SOON = 5.0
"""Seconds between two handshakes of which the first did not lead to a connection."""
LOG_EVERY = 3600.0
_log = logging.getLogger("holdfast.bus")


class UnusableCertificate(HoldfastError):
    """Certificate and key do not belong together, or are damaged."""


class Validity(msgspec.Struct, frozen=True, kw_only=True):
    """The end of one certificate. `what` names it for people."""

    what: str
    ends: datetime
    begins: datetime | None = None

    def early(self, now: datetime) -> bool:
        """Whether it is not valid yet."""
        return self.begins is not None and now < self.begins

    def days(self, now: datetime) -> float:
        """How many are left; negative: it ran out so long ago."""
        return (self.ends - now).total_seconds() / 86400

    def describe(self, now: datetime) -> str:
        """Its end as a sentence without a full stop."""
        left, on = self.days(now), f"{self.ends:%Y-%m-%d %H:%M} UTC"
        if self.early(now):
            return (
                f"{self.what} is not valid until {self.begins:%Y-%m-%d %H:%M} UTC: this machine's "
                "clock is behind, or that of the machine that made it was ahead"
            )
        if left <= 0:
            return f"{self.what} has expired: it ran out on {on}"
        return f"{self.what} expires in {left:.0f} days, on {on}; new connections then fail"


def ending(folder: Path, now: datetime, *, within: float = NOTICE_DAYS) -> list[Validity]:
    """The certificates in a secrets folder that end within so many days, or have not begun."""
    found = [one for one in held(folder) if one.days(now) <= within or one.early(now)]
    return sorted(found, key=lambda one: one.ends)


def held(folder: Path) -> list[Validity]:
    """Every certificate in a secrets folder that this user may read."""
    found = []
    for path in sorted(folder.glob("*.pem")):
        try:
            certificate = x509.load_pem_x509_certificate(path.read_bytes())
        except OSError, ValueError:
            continue  # whoever needs it says so
        begins, ends = certificate.not_valid_before_utc, certificate.not_valid_after_utc
        found.append(Validity(what=f"the certificate {path}", ends=ends, begins=begins))
    return found


class RenewedContext(ssl.SSLContext):
    """Mutual TLS with the files of a secrets folder, as they are at each handshake.

    A context cannot forget an authority, so each state of the files gets a context of its own.
    """

    _folder: Path
    _kind: str
    _current: ssl.SSLContext
    _seen: tuple[tuple[int, int], ...] = ()
    _tried = float("-inf")
    _logged = float("-inf")

    @classmethod
    def of(
        cls,
        folder: Path,
        *,
        kind: Literal["client", "server"] = "client",
        server_side: bool = False,
        minimum: ssl.TLSVersion = ssl.TLSVersion.TLSv1_3,
    ) -> RenewedContext:
        """`kind` names the certificate to present; `server_side` is for accepting connections.

        Raises UnusableCertificate, or OSError for a file that cannot be read.
        """
        context = cls(ssl.PROTOCOL_TLS_SERVER if server_side else ssl.PROTOCOL_TLS_CLIENT)
        context.minimum_version = minimum
        context.verify_mode = ssl.CERT_REQUIRED
        context._folder, context._kind = folder, kind
        try:
            context._load()
        except ssl.SSLError as error:
            raise UnusableCertificate(
                f"certificate and key cannot be used: {error.reason or error}",
                place=str(folder),
                cure="copy this place's whole folder from `holdfast init` again",
            ) from error
        return context

    def wrap_bio(self, *arguments: Any, **options: Any) -> ssl.SSLObject:
        """Begin a handshake; asyncio calls it for each."""
        return self._for_handshake().wrap_bio(*arguments, **options)

    def wrap_socket(self, *arguments: Any, **options: Any) -> ssl.SSLSocket:
        """Begin a handshake on a blocking socket."""
        return self._for_handshake().wrap_socket(*arguments, **options)

    def _for_handshake(self) -> ssl.SSLContext:
        try:
            self._load()
        except OSError as error:  # half of the files are new: the next attempt sees the rest
            _log.warning("renewed certificates in %s cannot be used yet: %s", self._folder, error)
        now = clock.monotonic()
        # Whoever tries again at once was not let in. Only then it is worth to load what reads them.
        if now - self._tried < SOON and now - self._logged >= LOG_EVERY:
            self._logged = now
            self._log_expiry()
        self._tried = now
        self._current.sslobject_class = self.sslobject_class
        return self._current

    def _load(self) -> None:
        files = [self._folder / one for one in ("ca.pem", f"{self._kind}.pem", f"{self._kind}.key")]
        seen = tuple((stat.st_ino, stat.st_mtime_ns) for stat in map(Path.stat, files))
        if seen != self._seen:
            context = ssl.SSLContext(self.protocol)
            context.minimum_version = self.minimum_version
            context.check_hostname = self.check_hostname
            context.verify_mode = self.verify_mode
            context.load_verify_locations(files[0])
            context.load_cert_chain(files[1], files[2])
            self._current, self._seen = context, seen

    def _log_expiry(self) -> None:
        """Say in the log what has run out, for no connection will tell."""
        now = datetime.now(UTC)
        for one in ending(self._folder, now, within=0):
            _log.error("%s. Cure: %s", one.describe(now), CURE)


def expired(error: BaseException | None) -> bool:
    """Whether a handshake failed because the other side's certificate has run out."""
    return isinstance(error, ssl.SSLCertVerificationError) and "expired" in error.verify_message
