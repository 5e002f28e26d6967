"""`kind = "guest_service"` in the cluster file."""

from collections.abc import Iterator
from typing import Annotated, ClassVar

from msgspec import Meta

from holdfast.kinds.section import Fault, ResourceSection
from holdfast.sections import Positive

_PATTERN_CHARACTERS = frozenset("*?[]`/")
"""systemctl and PowerShell would take these for a pattern or a path, and act on other services."""


class GuestServiceResource(ResourceSection, frozen=True, kw_only=True, tag="guest_service"):
    """A service inside the `vm` that starts before it. Nothing is installed in the guest."""

    in_guest: ClassVar[bool] = True
    service: Annotated[str, Meta(min_length=1, max_length=255)]
    start_timeout: Positive = 300.0

    def ending(self) -> object:
        """The service ends with its guest, whatever the section says."""
        return None

    def faults(self) -> Iterator[Fault]:
        """A name that is not that of one service, or no check."""
        name = self.service
        plain = name.isprintable() and name == name.strip() and not name.startswith("-")
        if not plain or _PATTERN_CHARACTERS.intersection(name):
            cure = "write the name that `systemctl` or `Get-Service` shows in the guest"
            yield Fault("service", f"{name!r} is not the name of one service", cure)
        if not self.checks:
            cure = "add a check that reaches the service over the guest's network"
            yield Fault("checks", "a service in a guest is seen only by its checks", cure)


MEANINGS = {
    "GuestServiceResource": {
        "service": "the systemd unit or the Windows service in the guest",
        "start_timeout": "time limit for a start or restart, including the guest's boot",
        "stop_timeout": "not used: the service ends with its guest",
        "recovery": "restarts of the service, before its guest is rebooted",
    },
}
