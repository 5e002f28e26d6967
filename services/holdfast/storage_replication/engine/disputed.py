"""The blocks in which a verify found two copies to differ. Either version may be the sound one.

A fingerprint stands for a block's offset and both versions. A resync leaves a block alone while its
fingerprint still matches, so the choice stays with the repair. The node that verified keeps them.
"""

from xxhash import xxh3_64_digest

from holdfast.storage_replication.engine.digests import SIZE
from holdfast.storage_replication.interfaces import Store

MOST = 32768
"""Blocks. Their fingerprints must fit into a WELCOME."""
_TOO_MANY = b"*"
_LENGTH = 8


def fingerprints(offset: int, mine: bytes, theirs: bytes, block: int) -> dict[int, bytes]:
    """Of the blocks that differ and are readable, by their position in the two lists of digests."""
    pairs = ((at, mine[at : at + SIZE], theirs[at : at + SIZE]) for at in range(0, len(mine), SIZE))
    return {
        at: xxh3_64_digest(min(one, other) + max(one, other), offset + at // SIZE * block)
        for at, one, other in pairs
        if one != other and any(other)
    }


def spared(known: frozenset[bytes], offset: int, mine: bytes, theirs: bytes, block: int) -> bytes:
    """`theirs`, as if the disputed blocks were equal."""
    if not known or mine == theirs:
        return theirs
    digests = bytearray(theirs)
    for at, fingerprint in fingerprints(offset, mine, theirs, block).items():
        if fingerprint in known:
            digests[at : at + SIZE] = mine[at : at + SIZE]
    return bytes(digests)


def save(store: Store, member: str, found: list[bytes]) -> None:
    """The result of a verify against that member. Raises OSError."""
    if found or read(store, member):
        store.replace(f"disputed.{member}", b"".join(found) if len(found) <= MOST else _TOO_MANY)


def read(store: Store, member: str) -> bytes:
    """What `save` has stored."""
    try:
        return store.read(f"disputed.{member}") or b""
    except OSError:
        return _TOO_MANY


def union(*stored: bytes) -> frozenset[bytes]:
    """The fingerprints that both nodes have stored. Empty if some are not known."""
    if any(len(one) % _LENGTH for one in stored):
        return frozenset()
    joined = b"".join(stored)
    return frozenset(joined[at : at + _LENGTH] for at in range(0, len(joined), _LENGTH))
