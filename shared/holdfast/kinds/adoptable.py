"""Kinds whose resources can run before Holdfast manages them, and after: `managed = false`."""

import os
import shlex
from collections.abc import Sequence
from itertools import accumulate
from typing import Annotated, Protocol, Self, runtime_checkable

from msgspec import UNSET, Meta, UnsetType

from holdfast.codes import Code
from holdfast.kinds.base import Severable
from holdfast.kinds.section import ResourceSection
from holdfast.structs import replace

MEANINGS = {
    "managed": "`false`: it is watched, but never started or stopped, and its group has one node; "
    "see [protect](protect.md)",
    "local_data": "the paths where each node may have data of its own, or `true` for all; "
    "[other data that would stay is reported](storage.md#data-that-stays-on-a-node)",
}
MOST_STAYING = 64
OF_A_GUEST = "a failover would lose "
"""How a finding about a guest's firmware state begins. Unlike a list of files, it has its cure."""
OF_A_UNIT = "keeps data in "
"""How a finding about a unit's files begins, which also has its cure."""
LONGEST_OPTIONS = 400
Staying = Annotated[
    list[Annotated[str, Meta(pattern="^/", max_length=400)]], Meta(max_length=MOST_STAYING)
]


class ManageableSection(ResourceSection, frozen=True, kw_only=True):
    """The section of such a kind. Changing one of these keys restarts nothing."""

    managed: bool | UnsetType = UNSET


class AdoptableSection(ManageableSection, frozen=True, kw_only=True):
    """The section of a service that keeps its data in the folders of its host."""

    managed: bool = True
    local_data: bool | Staying | UnsetType = UNSET

    def as_started(self) -> Self:
        """The section without the keys that count at once."""
        return replace(self, managed=True, local_data=UNSET)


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
    return isinstance(config, ManageableSection) and config.managed is False


def needs_its_data(config: ResourceSection) -> bool:
    """Whether the file expects the resource to find the same data on every node."""
    return not (isinstance(config, AdoptableSection) and config.local_data is True)


def may_stay(config: ResourceSection) -> list[str]:
    """The files and folders of which each node may have its own."""
    given = config.local_data if isinstance(config, AdoptableSection) else None
    return [os.path.normpath(path) for path in given] if isinstance(given, list) else []


def with_command(files: str, unit: str, folders: Sequence[str]) -> str:
    """The finding about a unit's files, which lie in these folders."""
    options = accumulate(f" --data {shlex.quote(folder)}" for folder in folders)
    fitting = max((one for one in options if len(one) <= LONGEST_OPTIONS), default=" --data FOLDER")
    return (
        f"{OF_A_UNIT}{files}, which a move would leave behind: on its owner, run `holdfast protect "
        f"{shlex.quote(unit)} --move-data{fitting}`, or give --leave if each node may have its own"
    )


def stays_behind(group: str, resource: str, data: str) -> str:
    """The sentence about data that does not follow its group."""
    if Code.GUEST_STATE_STAYS.phrase.search(data):
        return f"{resource} of group {group}: {data}"
    if Code.UNIT_DATA_STAYS.phrase.search(data):
        return f"{resource} of group {group} {data}"
    return (
        f"{resource} of group {group} keeps data in {data}, which a move would leave behind: put "
        "it on a volume of the group, or name it in `local_data` if each node may have its own"
    )
