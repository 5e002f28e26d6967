"""`kind = "systemd"` in the cluster file."""

import re
from collections.abc import Iterator
from typing import Annotated, Self

from msgspec import UNSET, Meta, UnsetType

from holdfast.kinds import adoptable, claiming
from holdfast.kinds.section import Claim, Fault
from holdfast.sections import Positive
from holdfast.structs import replace

AS_THE_UNIT_ASKS = 3600.0
"""The default of `stop_timeout`, which is then only a bound for the unit's own stop time."""
SUFFIXES = ("service", "socket", "timer", "target", "mount", "path", "slice", "scope", "swap")
_NAME = re.compile(r"[A-Za-z0-9:_.\\@-]+")


_Trigger = Annotated[str, Meta(pattern=rf"^{_NAME.pattern}\.(socket|path|timer)$", max_length=255)]


class SystemdResource(
    adoptable.AdoptableSection,
    frozen=True,
    kw_only=True,
    forbid_unknown_fields=True,
    tag_field="kind",
    tag="systemd",
):
    """A unit that is installed on the nodes: started, watched and stopped through systemd."""

    unit: Annotated[str, Meta(min_length=1, max_length=255)]
    stop_timeout: Positive = AS_THE_UNIT_ASKS
    triggers: Annotated[list[_Trigger], Meta(max_length=16)] | UnsetType = UNSET
    host_name: Annotated[str, Meta(pattern=r"^\w[\w.-]*$", max_length=64)] | UnsetType = UNSET
    stop_holds: bool | UnsetType = UNSET

    @property
    def given_stop_timeout(self) -> float | None:
        """None if the cluster file leaves the stop time to the unit."""
        return None if self.stop_timeout == AS_THE_UNIT_ASKS else self.stop_timeout

    @property
    def name(self) -> str:
        """The whole name: `nginx` is `nginx.service`, as for systemctl."""
        known = self.unit.rpartition(".")[2] in SUFFIXES and "." in self.unit
        return self.unit if known else f"{self.unit}.service"

    def files(self) -> list[str]:
        """The unit, where packages put it; of an instance, its template."""
        template = f"{self.name.partition('@')[0]}@.{self.name.rpartition('.')[2]}"
        return [f"/lib/systemd/system/{template if '@' in self.name else self.name}"]

    def claims(self) -> list[Claim]:
        """The unit and its triggers; of a mount unit, its mount point too."""
        triggers = [
            claim for one in self.triggers or () for claim in claiming.unit(one, "triggers")
        ]
        return [*claiming.unit(self.name, "unit"), *triggers]

    def as_started(self) -> Self:
        """Return the section without the keys that count at once."""
        return replace(adoptable.AdoptableSection.as_started(self), stop_holds=UNSET)

    def ending(self) -> object:
        """The unit that is stopped."""
        return self.name

    def faults(self) -> Iterator[Fault]:
        """A name that no unit has."""
        if not _NAME.fullmatch(self.unit):
            yield Fault("unit", f"`{self.unit}` is not a unit name", "write e.g. `nginx.service`")
        elif self.name.partition("@")[2].startswith("."):
            yield Fault(
                "unit",
                f"`{self.unit}` is a template, not an instance",
                "name the instance, e.g. `postgresql@15-main.service`",
            )
        elif self.name.startswith("holdfast@"):
            yield Fault(
                "unit", "Holdfast does not protect itself", "leave its own units to systemd"
            )


MEANINGS = {
    "SystemdResource": {
        **adoptable.MEANINGS,
        "unit": "e.g. `nginx.service`; `.service` may be left out",
        "triggers": "the sockets, paths and timers that start the service; they start and stop "
        "with it",
        "host_name": "the [host name](protect-data.md#data-that-is-named-after-the-host) that the "
        "service sees on every node",
        "stop_holds": "`true`: after `systemctl stop` on the owner, the unit "
        "[stays stopped](protected-services.md#stop) until `systemctl start`. Otherwise it is "
        "restarted at once",
        "stop_timeout": "time limit for a stop, after which its processes are killed. With the "
        "default the unit's own `TimeoutStopSec=` applies, up to that long",
    },
}
