"""A digest of the host's user and group accounts, by which nodes see that theirs differ."""

import hashlib
import os
from pathlib import Path

from holdfast.local import absent, image


def digest() -> str:
    """Return the digest of the names with their ids, and of their sources. Raises OSError.

    A directory such as LDAP is taken to be the same for all nodes that use one.
    """
    facts = [sorted(line.split(b":")[0:3:2] for line in _lines(one)) for one in ("passwd", "group")]
    sources = (line for line in _lines("nsswitch.conf") if line.startswith((b"passwd", b"group")))
    facts.append([line.split() for line in sources])
    return hashlib.sha256(repr(facts).encode()).hexdigest()[:12]


def _lines(name: str) -> list[bytes]:
    with absent.may_be_absent():
        return Path(image.host_root() or os.sep, "etc", name).read_bytes().splitlines()
    return []
