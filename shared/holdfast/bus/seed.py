"""The nkey seed with which a service or a person enters the bus."""

from pathlib import Path

import nkeys  # type: ignore[import-untyped]

from holdfast.errors import HoldfastError
from holdfast.typed.text import TextError, key_in


class SeedError(HoldfastError):
    """The file of a key is not readable, or holds none."""


def read_seed(path: Path) -> str:
    """The seed in a file, however an editor saved it. Raises SeedError."""
    try:
        seed = key_in(path)
        nkeys.from_seed(bytearray(seed)).wipe()
    except (OSError, nkeys.NkeysError, ValueError, TextError) as error:
        raise SeedError(
            "holds no readable key of the bus",
            place=str(path),
            cure="copy the original file from `holdfast init` again",
        ) from error
    return seed.decode()
