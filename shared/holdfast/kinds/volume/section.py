"""`kind = "volume"` in the cluster file."""

from typing import ClassVar

from holdfast.events.fields import Name
from holdfast.kinds.section import Claim, ResourceSection


class VolumeResource(ResourceSection, frozen=True, kw_only=True, tag="volume"):
    """A volume of `[volumes]`, activated on the node at the group's epoch."""

    brings_data: ClassVar[bool] = True
    volume: Name

    def claims(self) -> list[Claim]:
        """The volume, which a file system of the same group may mount."""
        return [Claim("volume", self.volume, "volume", provides=True)]

    def ending(self) -> object:
        """Which volume is released."""
        return self.volume


MEANINGS = {
    "VolumeResource": {
        "volume": "a name of `[volumes]`; one resource per volume",
    },
}
