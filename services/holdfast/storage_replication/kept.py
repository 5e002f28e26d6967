"""Writes the blocks that a resync has kept into a raw image, each at its offset in the volume."""

import argparse
import asyncio
import os
import sys
from pathlib import Path

from holdfast.errors import HoldfastError
from holdfast.storage_replication.blocks.rawfile import RawFile
from holdfast.storage_replication.blocks.smallfile import SmallFile
from holdfast.storage_replication.disk.superblock import Geometry
from holdfast.storage_replication.disk.undo import UndoLog, generation_of


async def unpack(kept: Path, image: Path) -> str:
    """The result, for people. A copy that is in use is refused. Raises HoldfastError, OSError."""
    source, chunk = SmallFile(kept), Geometry().chunk
    log = UndoLog(source, generation_of(source), Geometry())
    if not log.saved:
        raise HoldfastError("it holds no blocks", place=str(kept), cure="name a file `kept.N`")
    target = RawFile(image)
    try:
        if max(log.saved) * chunk >= target.size:
            cure = "give it the size of the volume"
            raise HoldfastError("it is too small", place=str(image), cure=cure)
        for number, data in log.entries():
            target.pwrite(number * chunk, (data or bytes(chunk))[: target.size - number * chunk])
        os.fsync(target.fileno())
    finally:
        target.close()
    damage = f"; the rest of {kept} is damaged" if log.rotten else ""
    return f"{len(log.saved) * chunk} bytes are written to {image}{damage}"


def main() -> None:
    """Entry point."""
    parser = argparse.ArgumentParser(prog="holdfast.storage_replication.kept", description=__doc__)
    parser.add_argument("kept", type=Path, help="a file kept.N")
    parser.add_argument("image", type=Path, help="a raw file of the volume's size")
    given = parser.parse_args()
    try:
        sys.stdout.write(f"{asyncio.run(unpack(given.kept, given.image))}\n")
    except (HoldfastError, OSError) as error:
        sys.exit(str(error))


if __name__ == "__main__":
    main()
