"""Opens views for `volume export` on this node, which needs no key, and records each result."""

import asyncio
import contextlib
import logging
import os

import msgspec

from holdfast.config.volume_check import group_meant
from holdfast.events.images import ExportFailed, ExportFinished
from holdfast.ids import uuid7
from holdfast.local import unix_path
from holdfast.local.files import PRIVATE
from holdfast.service import Runtime
from holdfast.storage_replication.shell.snapshots import store
from holdfast.storage_replication.shell.snapshots.cuts import Cuts, NotDone, fitness, suspect, unfit
from holdfast.wire.images import EXPORT_SOCKET, BeginExport, ExportBegun, ExportEnded, ranked

ASKED_WITHIN = 10.0
_log = logging.getLogger("holdfast.storage")


class Exports:
    """The data paths limit the number of views, and so of exports."""

    def __init__(self, rt: Runtime, cuts: Cuts) -> None:
        self._rt, self._cuts = rt, cuts

    async def serve(self) -> None:
        """Until cancelled. An export that is under way then goes on without this service."""
        path = self._rt.state / EXPORT_SOCKET
        try:
            with unix_path.address(path) as short:
                server = await asyncio.start_unix_server(self._connected, short)
            os.chmod(path, PRIVATE)
        except OSError as error:
            _log.error("no export is possible until this service is restarted: %s: %s", path, error)
            return
        with contextlib.closing(server):
            await asyncio.Event().wait()

    def _connected(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._rt.spawn(self._converse(reader, writer), "export")

    async def _converse(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer):
            try:
                async with asyncio.timeout(ASKED_WITHIN):
                    request = msgspec.json.decode(await reader.readline(), type=BeginExport)
            except OSError, ValueError:
                return
            cut = uuid7()
            begun = await self._begin(request, cut)
            writer.write(msgspec.json.encode(begun) + b"\n")
            if begun.manifest is None:
                return
            try:
                ended = msgspec.json.decode(await reader.readline(), type=ExportEnded)
            except OSError, ValueError:
                ended = ExportEnded(problem="the command was interrupted or killed")
            group, broken = begun.manifest.group, await self._cuts.close(cut)
            if ended.problem:
                ended = ExportEnded(problem=broken or ended.problem)
                self._failed(group, ended.problem)
            else:
                done = ExportFinished(
                    group=group,
                    node=begun.node,
                    written=ended.written,
                    flush_problem=begun.manifest.flush_problem,
                )
                self._cuts.record(group, done)
            writer.write(msgspec.json.encode(ended) + b"\n")

    async def _begin(self, request: BeginExport, cut: str) -> ExportBegun:
        rt = self._rt
        if not (group := group_meant(rt.cluster, request.name)):
            problem = f"there is no group {request.name}, nor a volume of one"
            return ExportBegun(node=rt.place, problem=problem)
        if request.where:
            suitable = await self._suitable(group)
            problem = "" if suitable else unfit(rt.cluster, group, self._cuts.pulses())
            return ExportBegun(node=rt.place, problem=problem, suitable=suitable)
        keep_free = await asyncio.to_thread(store.keep_free, rt.cluster, rt.place, [rt.state])
        try:
            manifest, views = await self._cuts.open(cut, group)
        except NotDone as error:
            self._failed(group, error.problem)
            others = " or ".join(node for node in await self._suitable(group) if node != rt.place)
            cure = f"{error.cure}; this also runs on {others}" if others else error.cure
            return ExportBegun(node=rt.place, problem=error.problem, cure=cure)
        warning = suspect(rt.cluster, group, self._cuts.pulses())
        return ExportBegun(
            node=rt.place, suspect=warning, manifest=manifest, views=views, keep_free=keep_free
        )

    async def _suitable(self, group: str) -> list[str]:
        """The live nodes that can export the group, in the same order on each."""
        rt = self._rt
        copies = await self._cuts.owners.heard_copies() | {rt.place: self._cuts.pulses()}
        return ranked({node: fitness(rt.cluster, group, one) for node, one in copies.items()})

    def _failed(self, group: str, reason: str) -> None:
        failed = ExportFailed(group=group, node=self._rt.place, reason=reason)
        self._cuts.record(group, failed)
