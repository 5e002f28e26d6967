"""The verdict on one object: a disk, an array, a fan, a file system."""

from collections import Counter
from collections.abc import Sequence

import msgspec

from holdfast.events.fields import Health


class Finding(msgspec.Struct, frozen=True, kw_only=True):
    """`degraded` warns a person, `failed` is also a reason to move, `unknown` is never `ok`."""

    object: str
    """The name by which an operator finds the object, such as `nvme0` or `/var`."""
    state: Health
    reason: str
    """One line that names the object."""
    measurements: dict[str, float] = {}


def distinct(parts: Sequence[tuple[str, str]]) -> list[str]:
    """A name of its own for each pair of name and id: boards give several parts one name."""
    used = Counter(name for name, _ in parts)
    names = [f"{name} {identity}".strip() if used[name] > 1 else name for name, identity in parts]
    seen = Counter[str]()
    for position, name in enumerate(names):
        seen[name] += 1
        if seen[name] > 1:
            names[position] = f"{name} ({seen[name]})"
    return names
