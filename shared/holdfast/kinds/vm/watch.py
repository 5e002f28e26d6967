"""Watching a running domain: its process through the kernel, its guest through libvirt."""

import asyncio
import contextlib
import json
from collections.abc import Callable, Sequence
from dataclasses import replace

from holdfast import clock
from holdfast.kinds.base import ActionFailed, Report, ResourceState
from holdfast.kinds.vm import answers, freeze_mark, judgement, states
from holdfast.kinds.vm.answers import Agent, Counters, FileSystem
from holdfast.kinds.vm.connection import Connection
from holdfast.kinds.vm.judgement import PING_EVERY, Check, History, Look, Verdict
from holdfast.kinds.vm.qemu import Qemu, find
from holdfast.kinds.vm.section import VmResource
from holdfast.kinds.vm.states import State
from holdfast.kinds.vm.virsh import NoAnswer
from holdfast.local.stopping import end

AGENT_WITHIN = 5
"""Seconds. libvirt may first wait as long for another client's question, and for a handshake."""
QEMU_WITHIN = 5.0
MIN_PAUSE = 0.2
MAX_QUEUES = 64
_EVENTS = ("", "lifecycle", "reboot", "watchdog", "agent-lifecycle")


def make(config: VmResource, known: ResourceState) -> VmWatcher:
    """For the monitor."""
    return VmWatcher(config)


class VmWatcher:
    """While libvirt is restarted or hangs, only a QEMU that has ended or is stopped has failed."""

    def __init__(self, config: VmResource) -> None:
        self.checks: dict[str, Check] = {}
        """The checks that reach into the guest. The monitor keeps them up to date."""
        self.wake = asyncio.Event()
        """Set to look before the next ping is due."""
        self.domain, self._boot_within = config.domain, config.start_timeout
        self._history = History()
        self._events = 0
        self._qemu: Qemu | None = None

    async def run(self, report: Report) -> None:
        """Report the health of the domain as a whole."""

        def tell(look: Look, verdicts: Sequence[Verdict]) -> None:
            _, health, reason = verdicts[-1]
            assert health is not None
            report(health, reason)

        await self.watch(tell)

    async def watch(self, tell: Callable[[Look, Sequence[Verdict]], None]) -> None:
        """Tell each look, and the verdicts of all probes after it."""
        async with Connection.shared() as libvirt:
            with libvirt.listening(self.domain, self._event):
                while True:
                    self.wake.clear()
                    look = await self._look(libvirt)
                    history = self._history = judgement.after_look(self._history, look)
                    checks = self.checks.values()
                    tell(look, judgement.judge(history, look, checks, self._boot_within))
                    await self._pause(look.at)

    def excuse(self, look: Look, check: Check) -> str:
        """Why the failure of a check tells nothing, after the look just told; "" if it counts."""
        return judgement.excuse(self._history, look, check, self._boot_within)

    async def file_systems(self) -> list[FileSystem] | None:
        """Those of the guest; None if its agent does not tell."""
        async with Connection.shared() as libvirt:
            try:
                return answers.file_systems(await self._agent(libvirt, "guest-get-fsinfo"))
            except ActionFailed:
                return None

    def _event(self, event: str, details: str) -> None:
        if event in _EVENTS:
            self._history = judgement.after_event(self._history, event, details, clock.monotonic())
            self._events += bool(event)
            self.wake.set()

    async def _pause(self, since: float) -> None:
        changes: list[asyncio.Task[object]] = [asyncio.create_task(self.wake.wait())]
        if self._qemu is not None and not self._qemu.ended:
            changes.append(asyncio.create_task(self._qemu.ends(2 * PING_EVERY)))
        try:
            left = since + PING_EVERY - clock.monotonic()
            await asyncio.wait(changes, timeout=left, return_when=asyncio.FIRST_COMPLETED)
        finally:
            await end(*changes)
        await asyncio.sleep(since + MIN_PAUSE - clock.monotonic())

    async def _look(self, libvirt: Connection) -> Look:
        if self._qemu is None or self._qemu.ended:
            with contextlib.suppress(OSError):
                self._qemu = find(self.domain) or self._qemu
        qemu, events, at = self._qemu, self._events, clock.monotonic()
        ended = qemu is not None and qemu.ended
        threads = qemu.threads(only_main=True) if qemu else []
        look = Look(at=at, state=None, ended=ended, threads=threads)
        try:
            state = State.parse(await libvirt.ask("domstate", "--reason", self.domain))
            errors = (
                await libvirt.ask("domblkerror", self.domain) if state == states.DISK_ERROR else ""
            )
        except ActionFailed as error:
            return replace(look, problem=f"libvirt cannot tell: {error}")
        frozen_for = freeze_mark.age(self.domain)
        flushing = frozen_for is not None and frozen_for < judgement.BACKUP_WITHIN
        look = replace(look, state=state, disk_full="no space" in errors, flushing=flushing)
        if not state.running or (threads and threads[0].stopped):
            return look
        inside = await self._look_inside(libvirt, look)
        # After a pause or a reboot meanwhile, the answers may be about what is over.
        return inside if events == self._events else replace(look, agent=Agent.BUSY)

    async def _look_inside(self, libvirt: Connection, look: Look) -> Look:
        try:
            # As a ping, which also tells of a backup.
            frozen = answers.returned(await self._agent(libvirt, "guest-fsfreeze-status"))
            agent = Agent.FROZEN if frozen == "frozen" else Agent.ANSWERS
        except ActionFailed as error:
            agent = answers.agent_of_error(str(error))
        if agent in (Agent.ANSWERS, Agent.FROZEN):
            return replace(look, agent=agent)  # the answer has passed through QEMU's main loop
        counters = await self._counters(libvirt)
        look = replace(look, agent=agent, counters=counters, occupied=counters is None)
        if self._qemu and (counters is None or self._history.answered):
            look = replace(look, threads=self._qemu.threads(), threads_at=clock.monotonic())
        if judgement.suspect(self._history, look, self.checks.values()):
            return replace(look, in_flight=await self._in_flight(libvirt))
        return look

    async def _agent(self, libvirt: Connection, command: str) -> str:
        question = (self.domain, f'{{"execute":"{command}"}}', f"--timeout={AGENT_WITHIN}")
        return await libvirt.ask("qemu-agent-command", *question, within=3 * AGENT_WITHIN)

    async def _counters(self, libvirt: Connection) -> Counters | None:
        question = ("domstats", "--nowait", "--block", "--interface", self.domain)
        try:
            return answers.counters(await libvirt.ask(*question, within=QEMU_WITHIN))
        except ActionFailed:
            return None

    async def _in_flight(self, libvirt: Connection) -> bool:
        """Whether a virtio disk has open requests. QEMU tells that from version 7.2 on."""

        async def ask(command: str, **arguments: object) -> str:
            question = json.dumps({"execute": command, "arguments": arguments})
            return await libvirt.ask("qemu-monitor-command", self.domain, question)

        try:
            async with asyncio.timeout(QEMU_WITHIN):
                for path in answers.disk_controllers(await ask("x-query-virtio")):
                    # The question about a queue would halt a disk that vhost serves.
                    if not answers.served_by_qemu(await ask("x-query-virtio-status", path=path)):
                        continue
                    for queue in range(MAX_QUEUES):
                        answer = await ask("x-query-virtio-queue-status", path=path, queue=queue)
                        if (status := answers.returned(answer)) is None:
                            break
                        if answers.number(status, "inuse"):
                            return True
        except NoAnswer, TimeoutError:
            return True
        except ActionFailed:
            pass
        return False
