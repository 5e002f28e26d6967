"""Copies after a disaster: a fresh one for `holdfast replace`, a first record for `rebuild`."""

import asyncio
import os
from pathlib import Path

from holdfast import clock
from holdfast.errors import HoldfastError
from holdfast.local import absent
from holdfast.rescue import copies
from holdfast.rescue.mark import rebuilt
from holdfast.storage_replication.blocks.identity import identity
from holdfast.storage_replication.blocks.smallfile import FolderStore, SmallFile
from holdfast.storage_replication.core import membership
from holdfast.storage_replication.core.transitions import ChangeRefused
from holdfast.storage_replication.disk import backing, superblock
from holdfast.storage_replication.shell.replicated.agent import Agent
from holdfast.storage_replication.shell.replicated.local_copy import LocalCopy
from holdfast.storage_replication.shell.replicated.supervisor import kill
from holdfast.storage_replication.shell.reports import Cause, set_changed
from holdfast.structs import replace
from holdfast.volumes import VolumeRecord

WITHIN = 20.0


async def renew(agent: Agent, cause: Cause) -> str:
    """Begin a fresh copy here if this one is lost, and say so; else "". Raises HoldfastError."""
    copy, place = agent.copy, f"volume {agent.volume}"
    try:
        await asyncio.wait_for(agent.record_store.loaded.wait(), WITHIN)
        if (record := agent.record) is None or not await asyncio.to_thread(_lost, copy, record):
            return ""
        if agent.in_use:
            problem = f"it is in use on {copy.node}"
            raise ChangeRefused(problem, place=place, cure="move or stop its group first")
        membership.renew_member(record, copy.node)  # refuses before anything is touched
        copy.forget()  # from here on no data path is started
        if client := agent.supervisor.client:  # its socket may be lost with the other files
            await kill(client.pid)
        await agent.supervisor.end_unheard()
        aside = await asyncio.to_thread(_make_room, copy)
    except OSError as error:
        problem = f"the copy on {copy.node} cannot be renewed: {str(error) or 'no record is seen'}"
        raise ChangeRefused(problem, place=place, cure="correct that, and repeat this") from error
    await agent.record_store.change(
        agent.volume,
        lambda now: membership.renew_member(now, copy.node),
        within=WITHIN,
        owes=lambda _, after: set_changed(after, copy.node, "added", copy.node, cause),
    )
    return f"{copy.node} gets a fresh copy{aside and f'; its old file is now {aside}'}"


def _lost(copy: LocalCopy, record: VolumeRecord) -> bool:
    known, store = record.members.get(copy.node), FolderStore(copy.folder, SmallFile)
    path = Path(copy.config.members[copy.node].path)
    try:
        if copy.of_another_record(record.uuid):
            return True
    except HoldfastError:  # a damaged superblock
        return True
    found = copies.read(copy.folder)
    if known is None or found is None or found.instance != known.instance:
        return True
    if not absent.exists(path):
        return True
    with path.open("rb") as file:
        return backing.tied(store) and not backing.same(store, identity(file.fileno()))


def _make_room(copy: LocalCopy) -> str:
    """Rename a file that holds data, and return its name. A device with data is refused later."""
    copy.forget()
    (copy.folder / backing.NAME).unlink(missing_ok=True)
    path = Path(os.path.realpath(copy.config.members[copy.node].path))
    if not (path.is_file() and path.stat().st_blocks):
        return ""
    return str(path.rename(f"{path}.replaced-{clock.wall_time()[:19].replace(':', '')}"))


def first_record(copy: LocalCopy) -> VolumeRecord | None:
    """The record that a rebuild has left for this copy to create. Raises HoldfastError, OSError.

    Once the copy has had an epoch of the new cluster, that record is outdated.
    """
    left = rebuilt(copy.secrets)
    for record in left.volumes:
        if (record.volume, record.in_sync) != (copy.volume, [copy.node]):
            continue
        if copy.instance() != record.members[copy.node].instance:
            return None
        store = FolderStore(copy.folder, SmallFile)
        found = superblock.load(store, str(copy.folder))
        if found is not None and found.epoch < record.epoch:
            if record.volume not in left.lagging:
                # So the other copies keep what their resync replaces (V10).
                superblock.save(store, replace(found, loss_epoch=record.epoch))
            return record
    return None
