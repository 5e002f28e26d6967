"""`kind = "vm"` in the cluster file."""

import re
from collections.abc import Iterator
from typing import Annotated, ClassVar, Self

from msgspec import UNSET, Meta, UnsetType

from holdfast.events.fields import Name
from holdfast.kinds import adoptable
from holdfast.kinds.section import Claim, Fault
from holdfast.sections import Positive
from holdfast.structs import replace

STATE_VOLUME_SIZE = 8 << 20
"""Bytes that a `state_volume` has at least."""
_NAME = re.compile(r"\w[\w.+:@ -]*(?<! )", re.ASCII)
_ID_OR_UUID = re.compile(r"\d+|(?:[0-9a-fA-F]-?){32}")


class VmResource(adoptable.ManageableSection, frozen=True, kw_only=True, tag="vm"):
    """A virtual machine that is defined in libvirt on every node of the group."""

    is_guest: ClassVar[bool] = True
    domain: Annotated[str, Meta(min_length=1, max_length=200)]
    memory_dir: Annotated[str, Meta(min_length=1, max_length=400)] | None = None
    live_migration: bool | UnsetType = UNSET
    state_volume: Name | UnsetType = UNSET
    start_timeout: Positive = 120.0
    stop_timeout: Positive = 120.0

    def files(self) -> list[str]:
        """The nodes should have the same libvirt and QEMU."""
        return ["virsh", "qemu-system-x86_64"]

    def carries_state(self) -> bool:
        """Its memory, if there is a folder for it."""
        return self.memory_dir is not None

    def migrates_live(self) -> bool:
        """If its key says so."""
        return self.live_migration is True

    def as_started(self) -> Self:
        """Without the keys that are read anew for each move and each copy of the state."""
        return replace(
            super().as_started(), managed=UNSET, live_migration=UNSET, state_volume=UNSET
        )

    def claims(self) -> list[Claim]:
        """The domain."""
        return [Claim("domain", self.domain, "domain")]

    def ending(self) -> object:
        """The domain that is stopped."""
        return self.domain

    def faults(self) -> Iterator[Fault]:
        """A name that is unsafe in a path, or that virsh could take for another domain."""
        folder = self.memory_dir
        if folder is not None and not (folder.startswith("/") and folder.isprintable()):
            cure = "write an absolute path, beginning with /"
            yield Fault("memory_dir", f"{folder!r} is not an absolute path", cure)
        cure = "write the name that `virsh list --all` shows; `virsh domrename` changes it"
        if _ID_OR_UUID.fullmatch(self.domain):
            yield Fault("domain", f"`{self.domain}` looks like an id or a UUID", cure)
        elif not _NAME.fullmatch(self.domain):
            allowed = "ASCII letters and digits, with spaces or `_.+:@-` between them"
            yield Fault("domain", f"{self.domain!r} is not a name of {allowed}", cure)


MEANINGS = {
    "VmResource": {
        "managed": adoptable.MEANINGS["managed"],
        "domain": "its name in `virsh list --all`, the same on every node",
        "memory_dir": "a folder that moves with the group: a switchover saves the guest's memory "
        "there and resumes it on the other node, instead of shutting it down",
        "live_migration": "a switchover, a drain and every other orderly move migrate the running "
        "guest; unset: they shut it down",
        "state_volume": "a small replicated volume of the group, which carries the guest's UEFI "
        "variables and TPM state to the other nodes",
        "stop_timeout": "how long the guest has to shut down; then it is switched off",
    },
}
