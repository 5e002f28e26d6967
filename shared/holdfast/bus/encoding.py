"""Turns a message into the bytes that the bus carries, whatever the size of the cluster.

A message is JSON. One that exceeds MAX_MESSAGE_BYTES is compressed with gzip, which 1.1.0 cannot
read. It is abridged (`holdfast.prose`) only if it is too large even then, or must stay small.
"""

import zlib

import msgspec

from holdfast.bus.errors import MessageTooLarge
from holdfast.prose import abridgements, fitted
from holdfast.wire import MAX_COMPRESSED_BYTES, MAX_EXPANDED_BYTES, MAX_MESSAGE_BYTES

GZIP_MAGIC, GZIP_WBITS = b"\x1f\x8b", 31


def encode(message: msgspec.Struct, subject: str, limit: int = MAX_COMPRESSED_BYTES) -> bytes:
    """Return a payload of `limit` bytes at most. Raises MessageTooLarge."""
    for version in abridgements(message):
        text = msgspec.json.encode(version)
        if len(text) <= MAX_EXPANDED_BYTES:
            payload = compress_if_large(text)
            if len(payload) <= limit:
                return payload
    raise MessageTooLarge(
        f"{type(message).__name__} has {len(text)} bytes, which is too much for the bus",
        place=subject,
        cure="this is a defect of the sender: please report it",
    )


def encode_small(message: msgspec.Struct, subject: str) -> bytes:
    """For 1.1.0: return a payload that it can read, abridged if needed. Raises MessageTooLarge."""
    text = msgspec.json.encode(message)
    if len(text) <= MAX_MESSAGE_BYTES:
        return text
    return encode(fitted(message, MAX_MESSAGE_BYTES), subject)


def compress_if_large(text: bytes, limit: int = MAX_MESSAGE_BYTES) -> bytes:
    """Return the JSON text, compressed if it has more than `limit` bytes."""
    return text if len(text) <= limit else zlib.compress(text, 3, GZIP_WBITS)
