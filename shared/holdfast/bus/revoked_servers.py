"""Keeps clients of the bus away from the nats-server of a revoked place.

Such a server still has a certificate of the cluster's authority, and could forge any message for a
client that falls back to it. Only what the list revokes is refused, so an old list does no harm.
"""

import ssl
from contextlib import suppress
from pathlib import Path
from typing import Any

from holdfast import clock
from holdfast.keys import pins
from holdfast.local.tls import common_name

RECHECK_EVERY = 1.0


def refusing(secrets: Path) -> type[ssl.SSLObject]:
    """A `sslobject_class` that goes by the list in this secrets folder."""
    current = pins.Current(secrets)

    class Connection(ssl.SSLObject):
        _checked = float("inf")

        def do_handshake(self) -> None:
            super().do_handshake()
            shown, listed = self.getpeercert(True) or b"", current.get()
            if shown == _own_certificate(secrets):
                return
            if listed.revoked and pins.pin_of(shown) in listed.revoked:
                raise ssl.SSLError(ssl.SSL_ERROR_SSL, "the server's certificate is revoked")
            self._checked = float("-inf")
            self._refuse_shut_out()

        def read(self, *arguments: Any) -> Any:
            if clock.monotonic() - self._checked >= RECHECK_EVERY:
                self._refuse_shut_out()
            return super().read(*arguments)

        def _refuse_shut_out(self) -> None:
            listed = current.get()
            if listed.shut_out and (place := common_name(self)) in listed.shut_out:
                raise ssl.SSLError(ssl.SSL_ERROR_SSL, f"{place} is shut out")
            self._checked = clock.monotonic()

    return Connection


def _own_certificate(secrets: Path) -> bytes:
    """A place's own server is trusted without loading the library that reads certificates."""
    with suppress(OSError, ValueError):
        return ssl.PEM_cert_to_DER_cert((secrets / "server.pem").read_text("ascii"))
    return b""
