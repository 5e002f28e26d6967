"""Mutual TLS of a data path, and whose certificates it accepts on links and from NBD clients.

A certificate must be of the cluster's authority, bear a name that is admitted, and be listed in
`holdfast.keys.pins`. Certificates and the list are read from the secrets folder as they change,
because a data path outlives its service, upgrades and rotations of keys.
"""

import asyncio
import logging
import ssl
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import NamedTuple

# Loading it takes a tenth of a second or more, which a data path without TLS saves.
lazy from cryptography import x509

from holdfast.bus.certificates import RenewedContext
from holdfast.errors import HoldfastError
from holdfast.keys import pins
from holdfast.local import absent
from holdfast.local.tls import common_name

RECHECK_EVERY = 1.0
"""Seconds until an open connection is closed whose certificate counts no more."""
_log = logging.getLogger("holdfast.admission")


class CertificatesUnusable(HoldfastError):
    """The place's certificates cannot be read."""


class _Peer(NamedTuple):
    name: str
    pin: str
    named: Callable[[str], bool]
    """Whether a name is admitted for this kind of connection."""


class Admission:
    """Raises HoldfastError if the place's certificates cannot be used.

    `clients`: who may use NBD besides the place itself, until `admit` names others.
    """

    def __init__(self, secrets: Path, clients: Iterable[str] = ()) -> None:
        try:
            self.accepting = RenewedContext.of(secrets, kind="server", server_side=True)
            self.dialling = RenewedContext.of(secrets, kind="server")
            self.serving = RenewedContext.of(
                secrets, kind="server", server_side=True, minimum=ssl.TLSVersion.TLSv1_2
            )
            """For NBD clients, of which older ones lack TLS 1.3."""
            self._own = _name_in(secrets / "server.pem")
        except OSError as error:
            raise CertificatesUnusable(
                f"the certificates cannot be used: {error}",
                place=str(secrets),
                cure="`holdfast init` makes ca.pem, server.pem and server.key of a place",
            ) from error
        self._pins = pins.Current(secrets)
        self._clients = frozenset(clients)
        self._members: frozenset[str] | None = None
        """None: no service has named them yet."""
        self._open: dict[asyncio.Transport, _Peer] = {}
        self._timer: asyncio.TimerHandle | None = None

    def admit(self, members: Iterable[str], clients: Iterable[str]) -> None:
        """Name the volume's members, and its other NBD clients."""
        self._members, self._clients = frozenset(members), frozenset(clients)

    def client(self, transport: asyncio.Transport) -> bool:
        """Whether an NBD client may stay. If so, it is cut off once it may not any more."""
        return self._enter(transport, self._is_client)

    def member(self, transport: asyncio.Transport, expected: str | None = None) -> bool:
        """As `client`, for a link. `expected`: the member that was dialled."""
        if expected is not None:
            return self._enter(transport, expected.__eq__)
        return self._enter(transport, lambda name: self._members is None or name in self._members)

    def _is_client(self, name: str) -> bool:
        return name == self._own or name in self._clients or name in (self._members or ())

    def _enter(self, transport: asyncio.Transport, named: Callable[[str], bool]) -> bool:
        tls = transport.get_extra_info("ssl_object")
        if tls is None:  # closed meanwhile
            return False
        peer = _Peer(common_name(tls), pins.pin_of(tls.getpeercert(True)), named)
        if refusal := self._refusal(peer):
            _log.warning("%r is refused: %s", peer.name, refusal)
            return False
        self._open[transport] = peer
        self._recheck()
        return True

    def _refusal(self, peer: _Peer) -> str:
        if not peer.named(peer.name):
            return "it is not named: a link needs a member, NBD a member or one of `nbd_clients`"
        if not self._pins.get().counts(peer.name, peer.pin):
            return f"its certificate is not in {pins.FILE}"
        return ""

    def _recheck(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        for transport, peer in list(self._open.items()):
            if not transport.is_closing() and (refusal := self._refusal(peer)):
                _log.warning("the connection of %r is closed: %s", peer.name, refusal)
                transport.abort()
            if transport.is_closing():
                del self._open[transport]
        if self._open:
            self._timer = asyncio.get_running_loop().call_later(RECHECK_EVERY, self._recheck)


def admission_of(secrets: Path | None, clients: Iterable[str] = ()) -> Admission | None:
    """As for the bus: TLS if and only if the place has `ca.pem`. Raises HoldfastError."""
    if secrets is None or not absent.exists(secrets / "ca.pem"):
        return None
    return Admission(secrets, clients)


def _name_in(certificate: Path) -> str:
    subject = x509.load_pem_x509_certificate(certificate.read_bytes()).subject
    names = subject.get_attributes_for_oid(x509.NameOID.COMMON_NAME)
    return str(names[0].value) if names else ""
