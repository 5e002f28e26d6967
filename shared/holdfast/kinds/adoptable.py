"""Kinds whose resources can run before Holdfast manages them, and after: `managed = false`."""

from typing import Protocol, runtime_checkable

from holdfast.kinds.base import Severable
from holdfast.kinds.section import ResourceSection

MEANINGS = {
    "managed": "`false`: it is watched, but never started or stopped, and its group has one node; "
    "see [protect](protect.md)"
}


class AdoptableSection(ResourceSection, frozen=True, kw_only=True):
    """The section of such a kind. Changing `managed` restarts nothing."""

    managed: bool = True


@runtime_checkable
class Adoptable(Severable, Protocol):
    """Its `hold` takes over what runs, even if no `start` of its own came before."""

    async def running(self) -> list[str]:
        """An id for each part that runs here, which changes when that part is restarted.

        Changes nothing. Raises ActionFailed if it cannot tell.
        """
        ...

    async def unguardable(self) -> str:
        """Why it could not be kept from starting by itself here; "" if it could.

        Changes nothing. Raises ActionFailed if it cannot tell.
        """
        ...

    def release(self) -> None:
        """Remove whatever keeps it from running without Holdfast. Never waits."""
        ...


def unmanaged(config: ResourceSection) -> bool:
    """Whether Holdfast must neither start nor stop it."""
    return isinstance(config, AdoptableSection) and not config.managed
