"""The verdict on one object: a disk, an array, a fan, a file system."""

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
