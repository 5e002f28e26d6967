"""Starts, stops and migrates a libvirt domain. It is stopped when its QEMU process is gone."""

import asyncio
import contextlib
import logging
import signal
from collections.abc import Iterable
from pathlib import Path
from xml.etree.ElementTree import Element

from holdfast import clock
from holdfast.config.volume_check import replicated
from holdfast.kinds.base import (
    ActionFailed,
    Host,
    Progress,
    ResourceState,
    RunAction,
    Running,
    Stopped,
    Trial,
    Unable,
    epoch_instance,
)
from holdfast.kinds.site import Site
from holdfast.kinds.vm import apparmor, definition, requirements, route, screenshots, states
from holdfast.kinds.vm.arrival import Arrival
from holdfast.kinds.vm.departure import Departure
from holdfast.kinds.vm.firmware_state import FirmwareState
from holdfast.kinds.vm.guard import Guard
from holdfast.kinds.vm.memory import Memory
from holdfast.kinds.vm.qemu import Qemu, find, qemu_footprint
from holdfast.kinds.vm.section import VmResource
from holdfast.kinds.vm.states import State
from holdfast.kinds.vm.virsh import Domain, NoAnswer, NotRunning
from holdfast.workloads.footprint import Footprint

ASK_AGAIN = 0.5
BACK_WITHIN = 20.0
"""Seconds that a start waits for a libvirt that is being restarted."""
PRESS_AGAIN = 3.0
"""Seconds between two presses of the power button: a guest that is still booting misses it."""
FROZEN_AFTER = 10.0
"""Seconds after which a QEMU that is stopped by a signal is not expected to shut its guest down."""
GRACE = {signal.SIGTERM: 1.5, signal.SIGKILL: 3.5}
"""Seconds for QEMU to end. On SIGTERM it still writes out its own caches."""
DISCARD_WITHIN = 10.0
"""Seconds for libvirt to notice the end of an arrival."""
GUARD_PAUSES = (1.0, 2.0, 5.0, 15.0, 60.0, 300.0, 0.0)
_log = logging.getLogger("holdfast.recovery")


def make(config: VmResource, host: Host) -> VmKind:
    """For recovery."""
    return VmKind(config, host if isinstance(host, Site) else None)


async def missing(config: VmResource) -> str:
    """Why this node could not run it."""
    if why := requirements.unprivileged():
        return why
    try:
        return await requirements.lacking(await definition.read(Domain(config.domain)))
    except (Unable, NotRunning) as error:
        return str(error)
    except ActionFailed:
        return ""  # libvirt cannot be asked now


async def obstacle(config: VmResource, trial: Trial) -> str:
    """What is likely to keep the guest from booting here, apart from what `missing` reports."""
    with contextlib.suppress(ActionFailed):
        own = await definition.read(Domain(config.domain), "--inactive")
        if not await requirements.lacking(own):
            fit = await requirements.examine(own, requirements.Brought(trial.brought))
            arrives = find(config.domain) is not None  # and has taken its memory
            sockets = definition.nbd_sockets(own)
            denied = await apparmor.blocked(own.findtext("uuid", ""), sockets) if sockets else ""
            return "; ".join(filter(None, [*fit.lacks, denied, *([] if arrives else fit.doubts)]))
    return ""


async def stray(config: VmResource) -> list[str]:
    """The command that shuts the guest down, if its QEMU runs."""
    return ["virsh", "shutdown", config.domain] if find(config.domain) else []


class VmKind:
    """libvirt starts it and asks it to shut down; ending it needs only the kernel."""

    def __init__(self, config: VmResource, site: Site | None = None) -> None:
        self._name, self._site = config.domain, site
        self._pictures = site.screenshots if site else None
        self._arrival = Arrival.of(config.domain)
        self._domain, self._guard = Domain(config.domain), Guard(config.domain)
        self._memory = Memory(self._domain, Path(config.memory_dir)) if config.memory_dir else None
        self._firmware = FirmwareState(
            config, site.node if site else "", site.volumes if site else {}
        )
        self._held: Qemu | None = None
        self._guarding: asyncio.Task[None] | None = None

    async def start(self, action: RunAction) -> Running:
        """Resume what the move has brought; else start it, or adopt what runs."""
        patience = min(BACK_WITHIN, 0.8 * action.timeout)
        if action.move and self._guard.adopt(action.move):
            try:
                resumed_at = await self._resume_arrival(patience)
            finally:
                await self._arrival.close()
            if resumed_at is not None:
                self._follow_firmware()
                return Running(epoch_instance(action), lives=self._lives, resumed_at=resumed_at)
        await self.discard(action)
        state = await self._settled(patience)
        await self._guard.install()
        self._guard.allow()
        try:
            if state.off:
                await self._launch(action)
            elif not state.running:
                raise ActionFailed(f"domain {self._name} is {state} before its start")
        except Unable as error:  # that would claim that nothing was begun
            raise ActionFailed(str(error)) from error
        self._expect_qemu()
        self._follow_firmware()
        return Running(epoch_instance(action), lives=self._lives)

    async def stop(self, action: RunAction) -> Stopped:
        """Save the guest or shut it down; switch it off when its time is over, or for a reset."""
        self._guard.forbid()
        await self.discard(action)
        stopped = await self._end(action)
        await self._firmware.finish(action)
        return stopped

    async def receive(self, action: RunAction) -> None:
        """Let the source of the move start a paused QEMU here."""
        way = self._route(action)
        if self._guard.expected() == action.move and self._qemu():
            return
        await self._guard.install()
        await self._remove_arrival()
        self._guard.expect(action.move)
        await self._arrival.open(action, way)

    async def discard(self, action: RunAction) -> None:
        """Kill what any move has brought, unless a start has made that the guest."""
        if self._guard.expected() is not None:
            await self._remove_arrival()

    async def migrate(self, action: RunAction, progress: Progress) -> float:
        """Send it to the peer. The time is limited here, by the size of its memory."""
        departure = Departure(self._name, self._qemu(), action)
        paused_at = await departure.run(lambda: self._route(action), progress)
        self._guard.forbid()
        return paused_at

    async def footprint(self, known: ResourceState) -> Footprint:
        """Its QEMU, which libvirt may forget."""
        return qemu_footprint(self._name)

    def alive(self, known: ResourceState) -> bool:
        """Whether its QEMU is there."""
        return self._qemu() is not None

    def hold(self, known: ResourceState) -> None:
        """Guard it on every node, also on one where it has never run."""
        with contextlib.suppress(OSError):
            if self._qemu() and known.state == "running" and known.may_run:
                self._follow_firmware()
        self._guarding = asyncio.create_task(self._stand_guard(), name=f"guard of {self._name}")

    def sever(self) -> None:
        """Kill QEMU, and let libvirt start none again."""
        try:
            self._guard.forbid()
        finally:
            self._arrival.cut()
            if qemu := self._qemu():
                qemu.send(signal.SIGKILL)

    async def running(self) -> list[str]:
        """The process id of its QEMU."""
        return [str(qemu.process.pid)] if (qemu := self._qemu()) else []

    async def unguardable(self) -> str:
        """Nothing: the hook works for every domain."""
        return ""

    def release(self) -> None:
        """Remove the hook, and copy no more firmware state."""
        self._firmware.leave()
        with contextlib.suppress(OSError):  # it only keeps the guest from a start by hand
            self._guard.remove()

    def _route(self, action: RunAction) -> route.Route:
        site = self._site
        if site is None or site.cluster is None or site.secrets is None:
            raise Unable("only a node's recovery can migrate a guest")
        return route.find(site.cluster(), action.group, site.node, action.peer, site.secrets)

    async def _resume_arrival(self, within: float) -> float | None:
        """When it was resumed; None if its QEMU is gone."""
        deadline = clock.monotonic() + within
        while self._qemu():
            try:
                if (state := await self._arrival.state()) == states.SUSPENDED:
                    await self._arrival.resume()
                elif not state.running:
                    raise ActionFailed(f"domain {self._name} is {state} after its migration")
                return clock.monotonic()
            except ActionFailed:
                if clock.monotonic() >= deadline:
                    raise
            await asyncio.sleep(ASK_AGAIN)
        return None

    async def _remove_arrival(self) -> None:
        """With SIGKILL alone: the disks are another node's, so this QEMU must write nothing."""
        self.sever()
        await self._arrival.close()
        if qemu := self._qemu():
            await self._switch_off(qemu, [signal.SIGKILL])
        await self._confirm_off(DISCARD_WITHIN)
        self._guard.forget_arrival()

    async def _launch(self, action: RunAction) -> None:
        """Paused at first: libvirt goes on with a start that was given up, and the guest must not
        run before its process can be killed."""
        defined = await definition.read(self._domain)
        await self._refuse_unreplicated_disk(defined)
        await definition.grant_sockets(defined)
        await self._firmware.restore(defined)
        if not (self._memory and await self._memory.restore(action, defined)):
            # Memory from `virsh managedsave` may be older than the disk: --force-boot discards it.
            await self._domain.do("start", "--paused", "--force-boot", within=None)
        self._expect_qemu()
        await self._domain.do("resume", within=None)

    async def _refuse_unreplicated_disk(self, defined: Element) -> None:
        """Refuse a disk that is this node's copy of a volume: its writes would reach no other."""
        if self._site is None or self._site.cluster is None:
            return
        volumes, node = replicated(self._site.cluster()).values(), self._site.node
        copies = [volume.members[node].path for volume in volumes if node in volume.members]
        if path := await asyncio.to_thread(definition.find_disk_on, defined, copies):
            raise ActionFailed(
                f"the disk {path} is a copy of a replicated volume, so its writes would not be "
                f"replicated: give it the volume's `socket` with `virsh edit {self._name}`"
            )

    async def _end(self, action: RunAction) -> Stopped:
        qemu = self._qemu()
        if qemu is None:
            if not action.move:  # else it has migrated, and stays paused until this stop is over
                await self._confirm_off(action.timeout)
            return Stopped(found=False)
        if action.reset:
            picture = await screenshots.take(self._domain, self._pictures) if self._pictures else ""
            await self._switch_off(qemu)
            return Stopped(found=True, screenshot=picture)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(action.timeout):
                if self._memory and action.handover:
                    await self._memory.save(action)
                await self._shut_down(qemu, ours=action.known.state == "running")
        if qemu.ended:
            return Stopped(found=True)
        await self._switch_off(qemu)
        return Stopped(found=True, killed=True)

    async def _shut_down(self, qemu: Qemu, *, ours: bool) -> None:
        while not qemu.ended and not await qemu.stays_stopped(FROZEN_AFTER):
            with contextlib.suppress(ActionFailed):  # libvirt may be back in time
                command = states.towards_shutdown(await self._domain.state(), ours=ours)
                if command is None:
                    return
                await self._domain.do(command)
            await qemu.ends(PRESS_AGAIN)

    async def _switch_off(self, qemu: Qemu, signals: Iterable[signal.Signals] = GRACE) -> None:
        for number in signals:
            qemu.send(number)
            if await qemu.ends(GRACE[number]):
                return
        raise ActionFailed(f"QEMU of {self._name} survives SIGKILL: see whether its storage hangs")

    async def _confirm_off(self, within: float) -> None:
        """No QEMU is seen. That is enough unless libvirt keeps saying otherwise."""
        state = None
        with contextlib.suppress(ActionFailed, TimeoutError):
            async with asyncio.timeout(within):
                while not (state := await self._domain.state()).off:
                    self.sever()  # a start that was given up may get as far as a paused QEMU
                    await asyncio.sleep(ASK_AGAIN)
        if state is not None and not state.off:
            raise ActionFailed(f"libvirt says that {self._name} is {state}, but no QEMU is seen")

    async def _settled(self, within: float) -> State:
        """Its state, once libvirt answers and has noticed the end of an earlier QEMU."""
        deadline = clock.monotonic() + within
        while True:
            late = clock.monotonic() >= deadline
            try:
                state = await self._domain.state()
                if late or state.off or self._qemu():
                    return state
            except NoAnswer:
                if late:
                    raise
            await asyncio.sleep(ASK_AGAIN)

    async def _stand_guard(self) -> None:
        for pause in GUARD_PAUSES:
            try:
                await self._guard.install()
            except NotRunning:
                return  # it finds the hook when it starts
            except ActionFailed as error:
                _log.warning("domain %s is not guarded against a start: %s", self._name, error)
                await asyncio.sleep(pause)
            else:
                return

    def _qemu(self) -> Qemu | None:
        held = self._held
        if held is None or held.ended:
            held = self._held = find(self._name)
        return held

    def _follow_firmware(self) -> None:
        if qemu := self._qemu():
            self._firmware.follow(qemu)

    def _expect_qemu(self) -> None:
        if self._qemu() is None:
            log = f"/var/log/libvirt/qemu/{self._name}.log"
            raise ActionFailed(f"no QEMU runs after the start of {self._name}: see {log}")

    async def _lives(self) -> bool:
        return self._qemu() is not None
