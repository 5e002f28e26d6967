"""What the shipped commands share: their request, their interface and their error."""

from collections.abc import Mapping
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv6Address
from pathlib import Path
from typing import Protocol

from holdfast.kinds.address.routing import ID, Holder
from holdfast.local import cloud


class Refused(Exception):
    """The provider has not answered as needed. `code` is its own name for the error, if any."""

    def __init__(self, text: str, code: str = "") -> None:
        super().__init__(text)
        self.code = code


@dataclass(frozen=True, slots=True)
class Request:
    """The address, the node that asks, and the options of `routed_by`."""

    ip: IPv4Address | IPv6Address
    node: str
    options: Mapping[str, str]

    def machine(self, provider: str) -> str:
        """Return the node's id at the provider. Raises Refused."""
        if found := self.options.get(ID + self.node) or cloud.machine_id(provider):
            return found
        raise Refused(
            f"the DMI data of {self.node} has no id of {provider}: add {ID}{self.node}=ID to "
            "`routed_by`"
        )

    def secret(self) -> str:
        """Return the content of the secret file. Raises Refused."""
        file = self.options["secret_file"]
        try:
            return Path(file).read_text("utf-8-sig", errors="replace").strip()
        except OSError as error:
            raise Refused(f"{file} cannot be read: {error.strerror}") from error


class Provider(Protocol):
    """One way to route an address. Both methods raise Refused."""

    async def check(self) -> tuple[Holder, str]:
        """Return where the address is routed, and the provider's name for that machine."""
        ...

    async def claim(self) -> None:
        """Route the address to this node, unless it leads there already."""
        ...
