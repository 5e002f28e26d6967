"""Checksums of blocks, by which two members compare what they hold."""

from collections.abc import Callable, Iterator

from xxhash import xxh3_64_intdigest, xxh3_128_digest

SIZE = 16


def seed_of(uuid: str) -> int:
    """The seed of a volume's checksums, which those who choose its data do not know."""
    return xxh3_64_intdigest(uuid.encode())


def digests(data: bytes | bytearray | memoryview, block: int, seed: int) -> bytes:
    """XXH3-128 of every block, one after the other; the last block may be shorter."""
    view = memoryview(data)
    starts = range(0, len(view), block)
    return b"".join([xxh3_128_digest(view[at : at + block], seed) for at in starts])


def read_digests(
    read: Callable[[int, int], bytes | bytearray],
    offset: int,
    length: int,
    block: int,
    seed: int,
) -> bytes:
    """`digests` of what is read there. For a block that cannot be read, zeroes, which no block
    has: then it differs, and what overwrites it makes the disk put it elsewhere."""
    try:
        return digests(read(offset, length), block, seed)
    except OSError:
        if length <= block:
            return bytes(SIZE)
    half = -(-length // block) // 2 * block
    parts = (offset, half), (offset + half, length - half)
    return b"".join(read_digests(read, *part, block, seed) for part in parts)


def differing(mine: bytes, theirs: bytes, block: int, length: int) -> Iterator[tuple[int, int]]:
    """Where two lists of digests differ: offset and length of runs, within `length` bytes."""
    if mine == theirs:
        return
    start = -1
    for position in range(0, len(mine), SIZE):
        offset = position // SIZE * block
        same = mine[position : position + SIZE] == theirs[position : position + SIZE]
        if same and start >= 0:
            yield start, offset - start
            start = -1
        elif not same and start < 0:
            start = offset
    if start >= 0:
        yield start, length - start
