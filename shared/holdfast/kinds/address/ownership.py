"""Whether an address on an interface is the service's or the host's own.

What Holdfast adds is marked. An address without the mark is the host's own, with two exceptions:
the resource runs here (an earlier version set no mark); or the host did not have the address when
the resource was configured, and somebody has since added it beside the host's own.
"""

import contextlib
from collections.abc import Sequence
from ipaddress import ip_interface
from pathlib import Path

from holdfast.kinds.address.network import Held, anywhere, homes
from holdfast.kinds.base import ResourceState

_HOST, _SERVICE = "host", "service"


class Ownership:
    """Of one address. `record` keeps over a reboot whose it was found to be; without that file
    the address is judged as it is found now."""

    def __init__(self, wanted: str, record: Path | None) -> None:
        self._ip, self._record = ip_interface(wanted).ip, record
        self.taken = False
        """Whether the resource was started here, and not stopped since."""
        self._owner = ""
        with contextlib.suppress(OSError, ValueError):
            self._owner = record.read_text().strip() if record else ""
        self._first_sight = not self._owner
        if self._first_sight:
            with contextlib.suppress(OSError):
                self._note(_SERVICE if all(one.marked for one in anywhere(wanted)) else _HOST)

    def take(self) -> None:
        """The resource starts here."""
        self.taken = True
        self._note(_SERVICE)

    def inherit(self, known: ResourceState) -> None:
        """Take what an earlier run of recovery started. A start that was refused has no instance,
        nor has one that an earlier version left unfinished; but that version left no record."""
        if known.may_run and (known.instance or self._first_sight):
            self.take()
        self._first_sight = False

    def of_the_service(self, held: Sequence[Held]) -> list[Held]:
        """Where the address may be removed."""
        return [one for one in held if one.address.ip == self._ip and self._ours(one, held)]

    def of_the_host(self, held: Sequence[Held]) -> list[Held]:
        """Where the address must be left alone."""
        return [one for one in held if one.address.ip == self._ip and not self._ours(one, held)]

    def _ours(self, one: Held, held: Sequence[Held]) -> bool:
        beside = any(
            home.link == one.link and not home.secondary for home in homes(held, one.address)
        )
        return one.marked or self.taken or (self._owner == _SERVICE and beside)

    def _note(self, owner: str) -> None:
        if self._record is not None and owner != self._owner:
            with contextlib.suppress(OSError):
                self._record.parent.mkdir(parents=True, exist_ok=True)
                self._record.write_text(f"{owner}\n")
        self._owner = owner
