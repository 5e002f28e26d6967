"""Sends a running guest to another node, where it stays paused.

Each move has one attempt. After a failure the target may hold memory that is older than the disks,
so only libvirt's own word that QEMU has ended for a migration counts as success.
"""

import asyncio
import contextlib
import tempfile
from collections.abc import Callable, Coroutine
from math import inf
from pathlib import Path
from typing import Any
from urllib.parse import quote
from xml.sax.saxutils import escape

from holdfast import clock
from holdfast.kinds.base import ActionFailed, Progress, RunAction, RunsOn
from holdfast.kinds.vm import (
    definition,
    freeze_mark,
    guard,
    hypervisor,
    relay,
    states,
    transfer,
    tunnel,
)
from holdfast.kinds.vm.connection import Connection
from holdfast.kinds.vm.qemu import Qemu
from holdfast.kinds.vm.route import Route
from holdfast.kinds.vm.states import State
from holdfast.kinds.vm.tunnel import Tunnel
from holdfast.kinds.vm.virsh import Domain
from holdfast.local import child_log
from holdfast.local.stopping import end
from holdfast.timing import backoff

LOGS = Path("/var/log/libvirt/qemu")
NAMESPACE = "urn:holdfast:migration"
ASK_EVERY, ASK_WITHIN = 0.5, 3.0
FIRST_PAUSE = 0.05
ANSWER_WITHIN, SETTLE_WITHIN = 20.0, 600.0
"""Seconds after a failure: until it is reported at the latest, and for resuming the guest."""
_FLAGS = ("--live", "--p2p", "--suspend", "--auto-converge", "--abort-on-error")
_CURES = {
    "Unsafe migration": 'its disk files must be on a share, with cache="none"',
    "to the same host": "give each node its own `host_uuid` in libvirt's configuration",
    "state change lock": "wait for the end of the job that `virsh domjobinfo` shows",
    "already exists with uuid": "define the domain with the same UUID on every node",
}
_background: set[asyncio.Task[Any]] = set()


class Departure:
    """The move of one action. `qemu` is None if the guest's process is gone."""

    def __init__(self, domain: str, qemu: Qemu | None, action: RunAction) -> None:
        self._domain, self._qemu, self._action = domain, qemu, action
        self._mark, self._log = guard.MARKS / f"{domain}.departure", LOGS / f"{domain}.log"
        self._libvirt = Connection()
        self._limits = transfer.Limits(clock.monotonic(), action.timeout)
        self._shortened = False
        self._ran_at = clock.monotonic()
        """The last time at which the guest is known to have run."""

    async def run(self, route: Callable[[], Route], progress: Progress) -> float:
        """As `Migrating.migrate`."""
        used = contextlib.AsyncExitStack()
        used.push_async_callback(self._libvirt.close)
        try:
            if self._recall():
                await self._settle("recovery was restarted meanwhile: ask for the move again")
            elif why := await self._attempt(route, progress, used):
                await self._settle(why)
        except BaseException:
            await used.aclose()
            raise
        _in_background(used.aclose())  # the guest is paused until the caller goes on
        return self._ran_at

    async def _attempt(
        self, route: Callable[[], Route], progress: Progress, used: contextlib.AsyncExitStack
    ) -> str:
        """Why it is not known to have succeeded; "" if it is."""
        qemu = self._qemu
        if qemu is None:
            raise ActionFailed(f"the QEMU of {self._domain} has ended")
        used.enter_context(self._libvirt.listening(self._domain, self._event))
        try:
            await self._prepare()
            used.push_async_callback(self._restore_downtime)
            await self._shorten_downtime()
            xml = await self._xml_for_target(used)
            way, addresses = await self._connect(route())
        except (ActionFailed, OSError) as error:
            raise (ActionFailed if qemu.ended else RunsOn)(str(error)) from error
        used.push_async_callback(way.close)
        logged, sender = await asyncio.to_thread(child_log.size, self._log), Connection()
        used.push_async_callback(sender.close)
        command = ("migrate", "--domain", self._domain, *_FLAGS, *addresses, *xml)
        sending = asyncio.create_task(self._send(sender, command))
        watching = asyncio.create_task(self._supervise(progress))
        others = asyncio.create_task(qemu.ends(inf)), asyncio.create_task(way.broken.wait())
        used.push_async_callback(end, sending, watching, *others)
        await asyncio.wait([sending, watching, *others], return_when=asyncio.FIRST_COMPLETED)
        watching.cancel()
        # libvirt logs why it ends QEMU before it does so, but answers only 0.2 s after that end.
        # The kernel may take longer than any limit to free the memory of a large guest.
        since = await asyncio.to_thread(child_log.tail, self._log, 4096, logged)
        if b": shutting down, reason=migrated\n" in since and await qemu.ends(SETTLE_WITHIN):
            return ""
        why = watching.result() if watching.done() and not watching.cancelled() else way.why
        await way.close()
        return why or (sending.result() if sending.done() else "see the guest's log")

    async def _prepare(self) -> None:
        deadline = clock.monotonic() + ASK_WITHIN
        while freeze_mark.age(self._domain) is not None:  # the target would never thaw it
            if clock.monotonic() > deadline:
                raise ActionFailed("a snapshot or an export is flushing it: try again in a minute")
            await asyncio.sleep(FIRST_PAUSE)
        state = await _state(self._libvirt, self._domain)
        if not state.running:
            cure = "`virsh resume` it, or move the group with `--offline`"
            raise ActionFailed(f"only a running guest is migrated, and it is {state}: {cure}")
        # A move may begin without the answer of a preflight.
        if why := await hypervisor.corrupts_migration(Domain(self._domain)):
            raise ActionFailed(why)
        # The target's guard lets a domain start only if its XML names the move that it awaits.
        element = f"<move>{escape(self._action.move)}</move>"
        options = ("--live", "--uri", NAMESPACE, "--key", "holdfast", "--set", element)
        try:
            await self._libvirt.ask("metadata", "--domain", self._domain, *options)
        except ActionFailed as error:
            raise ActionFailed(f"{error}: see `virsh domjobinfo`, and try again") from error
        self._note()

    async def _shorten_downtime(self) -> None:
        """Unless an operator has set another limit."""
        limit = await self._libvirt.ask("migrate-getmaxdowntime", self._domain)
        if limit in (transfer.DEFAULT_DOWNTIME, transfer.SHORT_DOWNTIME):
            self._shortened = True
            await self._libvirt.ask("migrate-setmaxdowntime", self._domain, transfer.SHORT_DOWNTIME)

    async def _restore_downtime(self) -> bool:
        """Whether it was set. The end of a failed job may bring back the limit it began with."""
        if self._shortened and self._qemu is not None and not self._qemu.ended:
            command = ("migrate-setmaxdowntime", self._domain, transfer.DEFAULT_DOWNTIME)
            with contextlib.suppress(ActionFailed):
                await self._libvirt.ask(*command, within=ASK_WITHIN)
                return True
        return False

    async def _xml_for_target(self, used: contextlib.AsyncExitStack) -> tuple[str, ...]:
        """The option for a guest with disk files on a share. The file may hold a password."""
        running = await self._libvirt.ask(
            "dumpxml", "--migratable", "--security-info", self._domain
        )
        if not (text := definition.keeping_owners(definition.parse(running))):
            return ()
        file = Path(used.enter_context(tempfile.TemporaryDirectory(dir=guard.MARKS)), "domain.xml")
        await asyncio.to_thread(file.write_bytes, text.encode())
        return "--xml", str(file)

    async def _connect(self, route: Route) -> tuple[Tunnel, tuple[str, ...]]:
        """The tunnel, and the options that lead libvirt into it."""
        memory = tunnel.memory_socket(self._domain)
        control = memory.with_name("libvirt.sock")
        tunnel.empty_folder(memory.parent)
        plan = relay.Plan(
            move=self._action.move,
            peer=self._action.peer,
            secrets=str(route.secrets),
            sockets={relay.LIBVIRT: str(control), relay.MEMORY: str(memory)},
            target=(route.peer_address, route.port),
        )
        return await Tunnel.open(plan), (
            *("--desturi", f"qemu+unix:///system?socket={control}"),
            *("--migrateuri", f"unix://{quote(str(memory))}"),
        )

    async def _send(self, sender: Connection, command: tuple[str, ...]) -> str:
        try:
            await sender.ask(*command, within=inf)
        except ActionFailed as error:
            cures = (cure for sign, cure in _CURES.items() if sign in str(error))
            return f"libvirt: {error}; {next(cures, 'see its log on both nodes')}"
        return "libvirt has not ended its QEMU here: see its log"

    async def _supervise(self, progress: Progress) -> str:
        """Returns why the migration is given up."""
        restored = False
        while not (why := self._limits.exceeded(clock.monotonic())):
            await asyncio.sleep(ASK_EVERY)
            if self._limits.paused_at < inf:
                continue  # a question would only delay libvirt's last steps
            with contextlib.suppress(ActionFailed):
                if (state := await _state(self._libvirt, self._domain)).broken:
                    return f"the guest has failed meanwhile: it is {state}"
                if (job := await _job(self._libvirt, self._domain)) and job.total:
                    self._limits.saw(job, clock.monotonic())
                    progress(job.total, job.remaining, job.sent, job.throttle)
                    if job.passes > transfer.SHORT_PASSES and not restored:
                        restored = await self._restore_downtime()
        return why

    def _event(self, event: str, details: str) -> None:
        if (event, details) == ("lifecycle", "Suspended Migrated"):
            self._ran_at = self._limits.paused_at = clock.monotonic()
            with contextlib.suppress(OSError):
                self._note()

    async def _settle(self, why: str) -> None:
        """With the tunnel closed: return if the guest has migrated, else see that it runs."""
        # It may go on after the answer: a target that holds an image's lock is only then discarded.
        settling = _in_background(_migrated(self._domain, self._qemu))
        await asyncio.wait([settling], timeout=ANSWER_WITHIN)
        if not settling.done():
            why = f"libvirt has not ended the migration, see `virsh domstate --reason`: {why}"
        elif settling.result():
            return
        if self._qemu is None or self._qemu.ended:
            raise ActionFailed(f"the QEMU of {self._domain} ended during the migration: {why}")
        raise RunsOn(why)

    def _note(self) -> None:
        """For the next run of recovery, should this one end. Raises OSError."""
        guard.write_mark(self._mark, f"{self._action.move} {self._ran_at}")

    def _recall(self) -> bool:
        """Whether the move has had its attempt."""
        with contextlib.suppress(FileNotFoundError):
            move, _, ran_at = self._mark.read_text().partition(" ")
            if move == self._action.move:
                self._ran_at = float(ran_at)
                return True
        return False


async def _migrated(domain: str, qemu: Qemu | None) -> bool:
    """End libvirt's job; whether the guest has migrated. If it has not, it is resumed."""
    libvirt, pause, deadline = Connection(), FIRST_PAUSE, clock.monotonic() + SETTLE_WITHIN
    try:
        while clock.monotonic() < deadline:
            with contextlib.suppress(ActionFailed):  # libvirt may be back in time
                if qemu is None or qemu.ended:
                    if (state := await _state(libvirt, domain)).off:
                        return state == states.MIGRATED
                elif await _job(libvirt, domain):
                    await libvirt.ask("domjobabort", domain, within=ASK_WITHIN)
                elif await _state(libvirt, domain) in states.LEFT_PAUSED:
                    await libvirt.ask("resume", domain)
                elif not qemu.ended:
                    return False
            await asyncio.sleep(pause)
            pause = backoff(pause, ASK_EVERY)
        return False
    finally:
        await libvirt.close()


async def _job(libvirt: Connection, domain: str) -> transfer.Job | None:
    return transfer.job_in(await libvirt.ask("domjobinfo", "--rawstats", domain, within=ASK_WITHIN))


async def _state(libvirt: Connection, domain: str) -> State:
    return State.parse(await libvirt.ask("domstate", "--reason", domain))


def _in_background[T](work: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
    _background.add(task := asyncio.create_task(work, name="end of a migration"))
    task.add_done_callback(_background.discard)
    return task
