"""Carries a guest's UEFI variables and TPM state to the other nodes, on its `state_volume`.

A mounted file system would rule out live migration. So the files stay where libvirt has them, the
owner copies each change onto the volume, and a boot first puts the newest state into place.

Which is the newest? Each node that runs the guest writes a record, even if nothing has changed, and
notes the record's id on its own disk. While that record is the volume's newest, no other node has
run the guest since, so the node's files are at least as new. Otherwise the volume's state counts.
"""

import asyncio
import contextlib
import logging
import threading
from collections import defaultdict
from collections.abc import Callable, Mapping
from pathlib import Path
from secrets import token_hex
from xml.etree.ElementTree import Element

from holdfast.kinds.base import ActionFailed, RunAction
from holdfast.kinds.vm import definition as definitions
from holdfast.kinds.vm import firmware_files as files
from holdfast.kinds.vm.firmware_files import Part
from holdfast.kinds.vm.firmware_volume import SILENT_FOR, Record, StateVolume
from holdfast.kinds.vm.qemu import Qemu
from holdfast.kinds.vm.section import VmResource
from holdfast.kinds.vm.virsh import Domain
from holdfast.timing import backoff
from holdfast.wire.views import View

NOTES = Path("/var/lib/libvirt/holdfast")
"""Beside the files that they are about, so that both are lost together."""
SETTLE = 0.2
"""Seconds between a change and its copy: firmware changes a variable in many small writes."""
CHECK_EVERY, CHECK_UNWATCHED = 300.0, 2.0
LONGEST_PAUSE, FAILURES_REPORTED = 10.0, 3
FINISH_WITHIN = 2.0
_log = logging.getLogger("holdfast.recovery")
# By domain: a change of the cluster file replaces the kind while its guest runs.
_mirrors: dict[str, _Mirror] = {}
_turns = defaultdict[str, threading.Lock](threading.Lock)
_changes = files.Changes()


def has_state(definition: Element) -> bool:
    """Whether the domain has UEFI variables or an emulated TPM."""
    return bool(files.paths(definition))


def saved(domain: str) -> bool:
    """Whether the guest runs here, and its last change is on the volume."""
    mirror = _mirrors.get(domain)
    return mirror is not None and mirror.saved


def trouble(domain: str) -> str:
    """Why the state of the guest that runs here does not reach its volume; "" if it does."""
    return mirror.trouble if (mirror := _mirrors.get(domain)) else ""


class FirmwareState:
    """Of one `vm`. Without a `state_volume` nothing is copied."""

    def __init__(self, config: VmResource, node: str, sockets: Mapping[str, str]) -> None:
        self._domain, volume = config.domain, config.state_volume
        self._store = (
            _Store(config.domain, node, volume, sockets.get(volume, "")) if volume else None
        )

    async def restore(self, definition: Element) -> None:
        """Before a boot, put the newest state into place. Raises ActionFailed."""
        self.leave()
        if self._store is not None and has_state(definition):
            await self._store.restore(definition, await definitions.qemu_user(definition))

    async def preview(self, definition: Element, view: View) -> dict[Part, bytes]:
        """The state with which a boot here would begin, by a view of the volume. Writes nothing.

        Raises ActionFailed if that boot would be refused, and OSError.
        """
        assert self._store is not None
        with contextlib.closing(StateVolume(view.socket, view.export)) as volume:
            _, local, newer = await asyncio.to_thread(self._store.choose, volume, definition)
        return local | newer

    def follow(self, qemu: Qemu) -> None:
        """The guest runs here: copy its state now, and after each change. Never waits."""
        self.leave()
        if self._store is not None:
            _mirrors[self._domain] = _Mirror(self._store, qemu)

    def leave(self) -> None:
        """Copy no more. Never waits."""
        if (mirror := _mirrors.pop(self._domain, None)) is not None:
            mirror.task.cancel()

    async def finish(self, stop: RunAction) -> None:
        """QEMU has ended: copy what is left, unless it has migrated. That never fails a stop."""
        mirror = _mirrors.get(self._domain)
        self.leave()
        store = mirror.store if mirror else self._store
        if store is None or stop.move or not (mirror or stop.known.may_run):
            return
        try:
            async with asyncio.timeout(FINISH_WITHIN):
                if mirror is not None:
                    await mirror.copy()
                else:  # recovery was restarted, and another node may have run the guest since
                    defined = await definitions.read(Domain(self._domain))
                    await store.save(defined, None, only_if_ours=True)
        except (ActionFailed, TimeoutError) as error:
            said = str(error) or f"volume {store.volume} does not answer"
            _log.error("%s: only this node may have its newest state: %s", self._domain, said)


class _Mirror:
    """Copies the changes of a running guest."""

    def __init__(self, store: _Store, qemu: Qemu) -> None:
        self.store, self._qemu = store, qemu
        self.saved, self.trouble = False, ""
        self._definition: Element | None = None
        self._copied: dict[Part, bytes] | None = None
        self.task = asyncio.create_task(self._run(), name=f"firmware state of {store.domain}")

    async def copy(self) -> None:
        """Raises ActionFailed."""
        # A copy that fails or is given up may have reached the volume.
        before, self._copied = self._copied, None
        self._copied = await self.store.save(await self._defined(), before)

    async def _defined(self) -> Element:
        if self._definition is None:
            self._definition = await definitions.read(Domain(self.store.domain))
        return self._definition

    async def _run(self) -> None:
        failures = 0
        while not self._qemu.ended:
            await asyncio.sleep(backoff(SETTLE, LONGEST_PAUSE, failures))
            changed = asyncio.Event()
            try:
                with _changes.watch(files.paths(await self._defined()), changed) as watched:
                    await self.copy()
                    failures, self.saved, self.trouble = 0, True, ""
                    with contextlib.suppress(TimeoutError):
                        async with asyncio.timeout(CHECK_EVERY if watched else CHECK_UNWATCHED):
                            await changed.wait()
                    self.saved = not changed.is_set()
            except ActionFailed as error:
                failures, self.saved = failures + 1, False
                if failures >= FAILURES_REPORTED and str(error) != self.trouble:
                    self.trouble = str(error)
                    _log.error("%s: its firmware state is not copied: %s", self.store.domain, error)


class _Store:
    """The files of one domain on this node, and its volume."""

    def __init__(self, domain: str, node: str, volume: str, socket: str) -> None:
        self.domain, self._node, self.volume, self._socket = domain, node, volume, socket
        self._note = NOTES / domain / "records"

    async def restore(self, definition: Element, user: int | str) -> None:
        """`user` is that of QEMU. Raises ActionFailed."""
        await self._in_thread(lambda volume: self._restore(volume, definition, user))

    async def save(
        self, definition: Element, before: dict[Part, bytes] | None, *, only_if_ours: bool = False
    ) -> dict[Part, bytes]:
        """The state now, which is copied unless it is as `before`. Raises ActionFailed."""

        def work(volume: StateVolume) -> dict[Part, bytes]:
            paths = files.paths(definition)
            if (local := files.read(paths)) == before or not paths:
                return local
            newest = self._newest(volume, definition)
            ours = newest is not None and self._is_ours(newest)
            if only_if_ours and not ours:
                return local
            if absent := paths.keys() - local.keys():
                raise ActionFailed(f"libvirt has not written {paths[min(absent)]}")
            if newest is None or not ours or newest.parts | local != newest.parts:
                self._append(volume, definition, newest, local)
            return local

        return await self._in_thread(work)

    def choose(
        self, volume: StateVolume, definition: Element
    ) -> tuple[Record | None, dict[Part, bytes], dict[Part, bytes]]:
        """For a boot: the newest record, this node's state, and the parts that replace that.

        Only reads. Raises ActionFailed and OSError.
        """
        paths = files.paths(definition)
        newest, local = self._newest(volume, definition), files.read(paths)
        if newest is None:
            if absent := paths.keys() - local.keys():
                raise ActionFailed(
                    f"neither volume {self.volume} nor this node has the guest's "
                    f"{files.NAMES[min(absent)]}: start it on the node where it last ran. If it "
                    "has never run, start it once without `state_volume`"
                )
            return None, local, {}
        kept = local if self._is_ours(newest) else {}
        wanted = paths.keys() & newest.parts.keys() - kept.keys()
        taken = {part: newest.parts[part] for part in wanted}
        return newest, local, {part: one for part, one in taken.items() if one != local.get(part)}

    def _restore(
        self, volume: StateVolume, definition: Element, user: int | str
    ) -> dict[Part, bytes]:
        paths, (newest, local, newer) = files.paths(definition), self.choose(volume, definition)
        if newest is None:
            _log.warning("%s: %s is blank, so this node's state counts", self.domain, self.volume)
        else:
            for part, content in newer.items():
                if part in local:
                    files.put(self._note.with_name(f"replaced-{part}"), local[part])
                files.put(paths[part], content, user if part == "nvram" else 0)
                _log.info("%s: has the %s of %s", self.domain, files.NAMES[part], newest.node)
        self._append(volume, definition, newest, local | newer)
        return local | newer

    def _newest(self, volume: StateVolume, definition: Element) -> Record | None:
        own = "give the guest a new, blank volume as its `state_volume`"
        if self._socket in definitions.values(definition, "disk/source/host", "socket"):
            raise ActionFailed(f"volume {self.volume} is a disk of the guest: {own}")
        newest = volume.newest()
        if newest and newest.domain != self.domain and newest.uuid != definition.findtext("uuid"):
            raise ActionFailed(f"volume {self.volume} has the state of another guest: {own}")
        return newest

    def _is_ours(self, record: Record) -> bool:
        with contextlib.suppress(FileNotFoundError):
            return record.id.encode() in self._note.read_bytes().split()
        return False

    def _append(
        self,
        volume: StateVolume,
        definition: Element,
        newest: Record | None,
        local: dict[Part, bytes],
    ) -> None:
        """The files are made durable first, so a power cut never leaves them older than a record.
        Parts that this node's definition lacks are kept for the other nodes."""
        paths, uuid = files.paths(definition), definition.findtext("uuid", "")
        for part in local:
            files.sync(paths[part])
        parts = (newest.parts if newest else {}) | local
        record = Record(
            id=token_hex(16), domain=self.domain, uuid=uuid, node=self._node, parts=parts
        )
        files.put(self._note, f"{newest.id if newest else ''} {record.id}".encode())
        volume.append(record)
        files.put(self._note, record.id.encode())

    async def _in_thread(
        self, work: Callable[[StateVolume], dict[Part, bytes]]
    ) -> dict[Part, bytes]:
        """A thread that is given up loses its connection, so it never delays a release."""
        volume, turn = StateVolume(self._socket, self.volume), _turns[self.domain]

        def in_turn() -> dict[Part, bytes]:
            if not turn.acquire(timeout=SILENT_FOR):
                raise OSError("an earlier copy still waits for this node's disk")
            try:
                return work(volume)
            finally:
                turn.release()

        try:
            return await asyncio.to_thread(in_turn)
        except OSError as error:
            cure = f"see `holdfast volume show {self.volume}`, and this node's disk"
            problem = f"firmware state cannot be exchanged with volume {self.volume}: {error}"
            raise ActionFailed(f"{problem}: {cure}") from error
        finally:
            volume.close()
