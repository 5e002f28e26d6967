"""Sizes as people write them: `20GiB`, `20G`, `20 GB`, `512 MiB`. Pure.

`G` and `GiB` are 1024³ bytes, as for LVM, QEMU and ZFS; `GB` is 1000³, as on the label of a disk.
"""

import re
from fractions import Fraction
from math import ceil

EXAMPLES = "`20GiB` (or `20G`, the same), `512MiB`, or `20GB` for 20 × 1000³ bytes"

_FORM = re.compile(r"([0-9]{1,15}(?:\.[0-9]{1,9})?) ?([kmgtp])(i?b)?", re.IGNORECASE)
_POWERS = {"k": 1, "m": 2, "g": 3, "t": 4, "p": 5}


def in_bytes(text: str) -> int | None:
    """What a text means, rounded up to whole bytes; None if that is not certain."""
    found = _FORM.fullmatch(" ".join(text.split()))
    if found is None:
        return None
    base = 1000 if (found[3] or "").lower() == "b" else 1024
    unit: int = base ** _POWERS[found[2].lower()]
    return ceil(Fraction(found[1]) * unit)


def spelled(count: int) -> str:
    """Bytes in the largest unit that leaves at least 1: `20 GiB`, `18.6 GiB`."""
    unit, value = "bytes", float(count)
    for larger in ("KiB", "MiB", "GiB", "TiB", "PiB"):
        if value < 1024:
            break
        unit, value = larger, value / 1024
    return f"{value:.4g} {unit}"
