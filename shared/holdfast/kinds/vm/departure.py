"""Sends a running guest to another node, where it stays paused.

Each move has one attempt. After a failure the target may hold memory that is older than the disks,
so only libvirt's own word that QEMU has ended for a migration counts as success.
"""

import asyncio
import contextlib
from collections.abc import Callable
from math import inf
from pathlib import Path
from urllib.parse import quote
from xml.sax.saxutils import escape

from holdfast import clock
from holdfast.kinds.base import ActionFailed, Progress, RunAction, RunsOn
from holdfast.kinds.vm import guard, relay, states, transfer, tunnel
from holdfast.kinds.vm.connection import Connection
from holdfast.kinds.vm.qemu import Qemu
from holdfast.kinds.vm.route import Route
from holdfast.kinds.vm.states import State
from holdfast.kinds.vm.tunnel import Tunnel
from holdfast.local import child_log
from holdfast.local.stopping import end

LOGS = Path("/var/log/libvirt/qemu")
NAMESPACE = "urn:holdfast:migration"
ASK_EVERY, ASK_WITHIN = 0.5, 3.0
SETTLE_EVERY, SETTLE_WITHIN = 0.1, 40.0
"""A restart of libvirt fits into the latter."""
_FLAGS = ("--live", "--p2p", "--suspend", "--auto-converge", "--abort-on-error")
_CURES = {
    "Unsafe migration": 'its disk files must be on a share, with cache="none"',
    "to the same host": "give each node its own `host_uuid` in libvirt's configuration",
    "state change lock": "wait for the end of the job that `virsh domjobinfo` shows",
    "already exists with uuid": "define the domain with the same UUID on every node",
}
_closing: set[asyncio.Task[None]] = set()


class Departure:
    """The move of one action. `qemu` is None if the guest's process is gone."""

    def __init__(self, domain: str, qemu: Qemu | None, action: RunAction) -> None:
        self._domain, self._qemu, self._action = domain, qemu, action
        self._mark, self._log = guard.MARKS / f"{domain}.departure", LOGS / f"{domain}.log"
        self._libvirt = Connection()
        self._limits = transfer.Limits(clock.monotonic(), action.timeout)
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
        _closing.add(task := asyncio.create_task(used.aclose()))  # the guest is paused meanwhile
        task.add_done_callback(_closing.discard)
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
            way, addresses = await self._connect(route())
        except (ActionFailed, OSError) as error:
            raise (ActionFailed if qemu.ended else RunsOn)(str(error)) from error
        used.push_async_callback(way.close)
        logged, sender = await asyncio.to_thread(child_log.size, self._log), Connection()
        used.push_async_callback(sender.close)
        command = ("migrate", "--domain", self._domain, *_FLAGS, *addresses)
        sending = asyncio.create_task(self._send(sender, command))
        watching = asyncio.create_task(self._supervise(progress))
        others = asyncio.create_task(qemu.ends(inf)), asyncio.create_task(way.broken.wait())
        used.push_async_callback(end, sending, watching, *others)
        await asyncio.wait([sending, watching, *others], return_when=asyncio.FIRST_COMPLETED)
        watching.cancel()
        # libvirt logs why it ends QEMU before it does so, but answers only 0.2 s after that end.
        if qemu.ended:
            since = await asyncio.to_thread(child_log.tail, self._log, 4096, logged)
            if b": shutting down, reason=migrated\n" in since:
                return ""
        why = watching.result() if watching.done() and not watching.cancelled() else way.why
        await way.close()
        return why or (sending.result() if sending.done() else "see the guest's log")

    async def _prepare(self) -> None:
        state = await self._state()
        if not state.running:
            cure = "`virsh resume` it, or move the group with `--offline`"
            raise ActionFailed(f"only a running guest is migrated, and it is {state}: {cure}")
        # The target's guard lets a domain start only if its XML names the move that it awaits.
        element = f"<move>{escape(self._action.move)}</move>"
        options = ("--live", "--uri", NAMESPACE, "--key", "holdfast", "--set", element)
        try:
            await self._libvirt.ask("metadata", "--domain", self._domain, *options)
        except ActionFailed as error:
            raise ActionFailed(f"{error}: see `virsh domjobinfo`, and try again") from error
        self._note()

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
        while not (why := self._limits.exceeded(clock.monotonic())):
            await asyncio.sleep(ASK_EVERY)
            if self._limits.paused_at < inf:
                continue  # a question would only delay libvirt's last steps
            with contextlib.suppress(ActionFailed):
                if (job := await self._job()) and job.total:
                    self._limits.saw(job, clock.monotonic())
                    progress(job.total, job.remaining, job.sent, job.throttle)
        return why

    def _event(self, event: str, details: str) -> None:
        if (event, details) == ("lifecycle", "Suspended Migrated"):
            self._ran_at = self._limits.paused_at = clock.monotonic()
            with contextlib.suppress(OSError):
                self._note()

    async def _settle(self, why: str) -> None:
        """With the tunnel closed: return if the guest has migrated, else see that it runs."""
        deadline, qemu = clock.monotonic() + SETTLE_WITHIN, self._qemu
        while clock.monotonic() < deadline:
            with contextlib.suppress(ActionFailed):  # libvirt may be back in time
                if qemu is None or qemu.ended:
                    if (state := await self._state()) == states.MIGRATED:
                        return
                    if state.off:
                        break
                elif await self._job():
                    await self._libvirt.ask("domjobabort", self._domain, within=ASK_WITHIN)
                elif (state := await self._state()) in states.LEFT_PAUSED:
                    await self._libvirt.ask("resume", self._domain)
                elif not qemu.ended:
                    break
            await asyncio.sleep(SETTLE_EVERY)
        else:
            why = f"libvirt does not say how the migration has ended, see `virsh domstate`: {why}"
        if qemu is None or qemu.ended:
            raise ActionFailed(f"the QEMU of {self._domain} ended during the migration: {why}")
        raise RunsOn(why)

    async def _job(self) -> transfer.Job | None:
        question = ("domjobinfo", "--rawstats", self._domain)
        return transfer.job_in(await self._libvirt.ask(*question, within=ASK_WITHIN))

    async def _state(self) -> State:
        return State.parse(await self._libvirt.ask("domstate", "--reason", self._domain))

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
