"""Describes how a proposed service is set up on this node, so that the nodes can be compared.

The node chooses which files it reads, and reports only their digests.
"""

import contextlib
import grp
import os
import pwd
from collections.abc import Callable, Sequence
from pathlib import Path

from holdfast.kinds.setup import Setup, digests
from holdfast.local import disk_reserve, image, mounts
from holdfast.local.places import place_of
from holdfast.wire.surveys import Details, Proposal


def read(proposal: Proposal, setup: Setup, lacks: Sequence[str] = ()) -> Details:
    """May wait for a disk."""
    root = image.host_root()
    accounts = {f"user {one}": _name(pwd.getpwuid, one) for one in proposal.users}
    accounts |= {f"group {one}": _name(grp.getgrgid, one) for one in proposal.groups}
    copy = Path(root + proposal.copy)
    disk = next(filter(os.path.isdir, copy.parents)) if proposal.copy else None
    table = mounts.read(mounts.HOST if root else mounts.OWN)
    return Details(
        settings=digests(setup),
        observes=True,
        accounts=accounts,
        mounts=setup.mounts,
        filled=[path for path in proposal.paths if _filled(root + path)],
        free=disk_reserve.room(disk) if disk else 0,
        has_copy=bool(disk) and os.path.lexists(copy),
        has_folder=bool(disk) and os.path.isdir(copy.parent),
        lacks=[why for why in lacks if why],
        places={path: place_of(path, table, root) for path in proposal.places},
    )


def _filled(folder: str) -> bool:
    with contextlib.suppress(OSError), os.scandir(folder) as entries:
        return any(True for _ in entries)
    return False


def _name(look_up: Callable[[int], pwd.struct_passwd | grp.struct_group], number: int) -> str:
    try:
        return str(look_up(number)[0])
    except KeyError, OverflowError:
        return ""
