"""Separates the two uses of a key: logging in to the bus, and signing a statement. Pure.

A server chooses the text that a client signs to log in. So a login signs only a nonce, and no
statement may look like one. Statements are JSON arrays.
"""

import re

_NONCE = re.compile(r"[A-Za-z0-9_-]{15,64}")
"""nats-server sends 11 random bytes as 15 characters of base64url (server/nkey.go). A later
version may send more; the alphabet is what keeps statements out."""


def is_nonce(text: object) -> bool:
    """Whether `text` has the form of the nonce with which a nats-server asks for a login."""
    return isinstance(text, str) and _NONCE.fullmatch(text) is not None
