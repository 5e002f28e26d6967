"""Keeps a member's data path running, and a connection to its control socket open.

The data path has a process group of its own, so it outlives this service. It shares the service's
session, so whatever ends the host ends it too.
"""

import asyncio
import contextlib
import logging
import os
import signal
import subprocess
from collections.abc import Awaitable, Callable
from pathlib import Path

from holdfast.clock import monotonic
from holdfast.errors import HoldfastError
from holdfast.local import absent, pidfds, proctable
from holdfast.local.child_log import last_line_of, open_log, written_since
from holdfast.local.heartbeat import POLL_INTERVAL, Standstill
from holdfast.storage_replication.control import VERSION, Admit, Ask, DataPathEvent, State
from holdfast.storage_replication.core import membership
from holdfast.storage_replication.core.restarts import RestartSchedule
from holdfast.storage_replication.shell.record_store import RecordStore
from holdfast.storage_replication.shell.replicated.client import Client
from holdfast.storage_replication.shell.replicated.local_copy import (
    LOG,
    REMOVED,
    SUPERBLOCK,
    LocalCopy,
)
from holdfast.storage_replication.shell.replicated.lost_pages import LostPages
from holdfast.volumes import VolumeRecord

_KILL_TIMEOUT = 5.0
BACKOFF = (0.1, 0.2, 0.5, 1.0, 2.0, 5.0)
END_SEEN_WITHIN = 1.0
"""Seconds in which a data path whose connection is lost has ended, if it did."""
START_TIMEOUT = 20.0
"""Seconds until a data path that was started must listen: it may have to make its files; and then
until it must have said how it is."""
BUSY_LIMIT = 30.0
"""Seconds of silence allowed to a data path that runs, or waits for its disk or a processor.
A successor would be no faster, and a kill can turn its clients' wait into I/O errors."""
POLL = 0.05
CHANGE_WITHIN = 5.0
_log = logging.getLogger("holdfast.storage")
Receive = Callable[[State | Ask | DataPathEvent], None]
_STARTING = "its data path is being started"


class OutdatedDataPath(HoldfastError):
    """Ends the service, and leaves the data path serving its clients."""


class Process:
    """A child. `ended` is set when it has ended and is reaped."""

    def __init__(self, command: list[str], log: Path) -> None:
        """Start it. Raises OSError."""
        log.parent.mkdir(parents=True, exist_ok=True)
        with open_log(log) as output:
            self._popen = subprocess.Popen(
                command,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                cwd="/",
                process_group=0,
            )
        self.ended = asyncio.Event()
        self._loop = asyncio.get_running_loop()
        self._fd = pidfds.of(self._popen.pid)
        self._loop.add_reader(self._fd, self._reap)

    def how(self) -> str:
        """How it ended, for people."""
        code = self._popen.returncode
        if code is None:
            return "it runs"
        return f"exit code {code}" if code >= 0 else f"signal {-code}"

    def _reap(self) -> None:
        self._loop.remove_reader(self._fd)
        os.close(self._fd)
        self._popen.wait()  # at once: its pidfd says that it has ended
        self.ended.set()


async def kill(pid: int) -> bool:
    """SIGKILL a data path that does not answer; whether it is surely gone.

    `pid` comes from the other end of a connection that was open just now.
    """
    return await _gone(pid, _KILL_TIMEOUT, signal.SIGKILL)


async def gone(pid: int, within: float) -> bool:
    """Whether the process has ended, or does so in as many seconds; as for `kill`."""
    return await _gone(pid, within, None)


async def _gone(pid: int, within: float, number: signal.Signals | None) -> bool:
    try:
        fd = pidfds.of(pid)
    except ProcessLookupError:
        return True
    loop = asyncio.get_running_loop()
    ended = asyncio.Event()
    loop.add_reader(fd, ended.set)
    try:
        if number is not None:
            with contextlib.suppress(ProcessLookupError):
                pidfds.send_signal(fd, number)
        async with asyncio.timeout(within):
            await ended.wait()
    except TimeoutError:
        return False
    finally:
        loop.remove_reader(fd)
        os.close(fd)
    return True


class Supervisor:
    """`resume` is called when a connection stands and the data path has said how it is."""

    def __init__(
        self,
        copy: LocalCopy,
        record_store: RecordStore,
        receive: Receive,
        resume: Callable[[], Awaitable[None]],
        ended: Callable[[str], None],
        unable: Callable[[str], None],
    ) -> None:
        """`ended`: why a data path did; `unable`: why again and again there is none."""
        self._copy, self._record_store = copy, record_store
        self._receive, self._resume, self._ended = receive, resume, ended
        self._unable = unable
        self._process: Process | None = None
        self._only_child_starts = False
        """Whether the only data path is a child that has had no connection, and so no role."""
        self.client: Client | None = None
        self.state: State | None = None
        """What the connected data path said last."""
        self.problem = _STARTING
        """Why there is none; empty: there is one."""
        self.ready = asyncio.Event()
        self._outdated = False
        """The connected data path has a lower VERSION. Nothing that it says is passed on."""
        self._heard = asyncio.Event()
        """It is ready, or outdated."""
        self._recorded = asyncio.Event()
        self._lacks_record = False
        self._failures = RestartSchedule()
        self._pages = LostPages(Path(copy.config.members[copy.node].path), copy.doubt)
        self._last_message_at: float | None = None
        """When this one first said how it is."""
        self._admitted: Admit | None = None
        """What was sent over the present connection."""
        self._messages = 0
        """Messages of it. It says how it is at least once a second."""

    async def run(self) -> None:
        """Until cancelled; the data path goes on (I10)."""
        try:
            await self._keep_running()
        finally:
            self._pages.close()

    async def _keep_running(self) -> None:
        failures = 0
        while True:
            self._last_message_at = None
            try:
                self.problem = await self._once()
            except (OSError, TimeoutError) as error:
                why = f"its data path cannot be started: {str(error) or 'no answer'}"
                self.problem = self._copy.of_a_removed_volume() + why
            except OutdatedDataPath:
                raise
            except HoldfastError as error:
                self.problem = error.problem
            # One that says nothing may take long to be given up: that is no good time.
            last = self._last_message_at
            lasted = last is not None and monotonic() - last > BACKOFF[-1]
            failures = 1 if lasted else failures + 1
            if failures > 1:
                self._unable(self.problem)
            pause = BACKOFF[min(failures, len(BACKOFF)) - 1]
            if self._record_store.record(self._copy.volume) is not None:
                await asyncio.sleep(pause)
                continue
            self._recorded.clear()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(pause):
                    await self._recorded.wait()

    def recorded(self) -> None:
        """The record is seen: perhaps the first one, for which this waits."""
        self._recorded.set()
        if self._lacks_record:
            self.problem, self._lacks_record = _STARTING, False

    async def _once(self) -> str:
        """From finding or starting the data path to the end of the connection. Why it ended."""
        record = self._record_store.record(self._copy.volume)
        self._lacks_record = record is None
        if record is None:
            return "there is no record of it"
        if problem := await self._unfit(record):
            return problem
        client = await self._connect(record)
        self.client, self.problem = client, ""
        with contextlib.suppress(OSError):
            (self._copy.folder / REMOVED).unlink()
        hearing = asyncio.create_task(client.run())
        try:
            with contextlib.suppress(TimeoutError):  # one that runs may serve all the same
                await self._pages.listen()
            unfit = await self._attend(hearing, client.pid)
        finally:
            hearing.cancel()
            client.close()
            with contextlib.suppress(asyncio.CancelledError):
                await hearing
            self.client = self.state = self._admitted = None
            self.ready.clear()
            self._heard.clear()
        return await self._after(client.pid, unfit)

    async def _attend(self, hearing: asyncio.Task[None], pid: int) -> str:
        """Bring it back into its role, and watch it until the connection ends.

        Returns why it must be ended, and another started; empty: it has ended by itself.
        """
        ready = asyncio.create_task(self._heard.wait())
        try:
            await asyncio.wait(
                {ready, hearing}, timeout=START_TIMEOUT, return_when=asyncio.FIRST_COMPLETED
            )
        finally:
            ready.cancel()
        if self._outdated:
            raise OutdatedDataPath(
                f"its data path (process {pid}) was started by a version before 1.1.0",
                place=f"volume {self._copy.volume}",
                cure="start the services of 1.1.0 on this machine again, switch the volume's "
                "group over once, wait until all copies are in sync, and then upgrade",
            )
        if not self.ready.is_set():
            return "" if hearing.done() else f"it hung for {START_TIMEOUT:g} s"
        self._admit()
        await self._resume()
        limit = self._copy.frozen_after
        idle, silent, busy_polls = Standstill(limit), Standstill(BUSY_LIMIT), 0
        while not hearing.done():
            busy_polls += proctable.busy(pid)
            if idle.poll(self._messages + busy_polls, monotonic()):
                return f"it hung for {limit:g} s"
            if silent.poll(self._messages, monotonic()):
                return f"it hung for {BUSY_LIMIT:g} s"
            record = self._record_store.record(self._copy.volume)
            unfit = self._failures.due(self.state, record, self._copy.node, monotonic())
            if unfit := unfit or self._elsewhere():
                return unfit
            self._admit()
            await asyncio.wait({hearing}, timeout=POLL_INTERVAL)
        return ""

    def _admit(self) -> None:
        """Tell the data path whose certificates count, if that has changed."""
        wanted = self._copy.admitted(self._record_store.record(self._copy.volume))
        if self.client and self.state and wanted != self._admitted:
            self.client.send(wanted)
            self._admitted = wanted

    def _elsewhere(self) -> str:
        """Why one that serves nobody is where the cluster file says no more; empty: it is not."""
        state, port = self.state, self._copy.hosts[self._copy.node][1]
        if state is None or state.role != "replica" or state.going_back is not None:
            return ""
        if not port or not state.port or state.port == port:
            return ""
        return f"its port was {state.port}, and is {port} now,"

    async def _after(self, pid: int, unfit: str) -> str:
        """Why the connection to this data path is over; one that is of no use is killed."""
        if unfit:
            reason = f"{unfit} and was killed"
            if not await kill(pid):
                problem = f"its data path cannot be killed: {unfit}"
                self._unable(problem)  # its disk may hang for ever, and it with it
                return problem
        elif not await gone(pid, END_SEEN_WITHIN):
            return "the connection to its data path was lost"
        else:
            process = self._process
            reason = process.how() if process and process.ended.is_set() else "not known why"
        with contextlib.suppress(OSError, HoldfastError):  # again before the next is started
            if await self._pages.check():
                reason += "; its disk lost some of what it was given"
        self._ended(reason)
        return f"its data path ended: {reason}"

    async def _unfit(self, record: VolumeRecord) -> str:
        """Why the record does not let this member's data path run; empty: it does.

        Only a member whose files are those of the record may: one that lost them does not know what
        it lacks, and would be taken for one that lacks nothing.
        """
        copy = self._copy
        known = record.members.get(copy.node)
        if known is None:
            await self.end_unheard()  # it holds the disk, which may be about to be replaced
            await self._pages.check()
            return f"{copy.node} is not a member: `holdfast volume members add` makes it one"
        mine = copy.instance()
        if known.instance:
            if known.instance != mine:
                return membership.lost_files(copy.node)
            return ""
        if problem := copy.of_another_record(record.uuid):
            return problem
        if mine and absent.exists(copy.folder / SUPERBLOCK):
            await self.end_unheard()
            copy.forget()  # of an earlier membership, which ended
            mine = ""
        instance = mine or copy.make_instance()
        await self._record_store.change(
            copy.volume,
            lambda now: membership.started(now, copy.node, instance),
            within=CHANGE_WITHIN,
        )
        return ""

    async def _connect(self, record: VolumeRecord) -> Client:
        """Connect to the data path, and start one if none runs. Raises OSError, TimeoutError."""
        try:
            return await Client.connect(self._copy.control_socket, self._on_message)
        except OSError as error:
            nobody = isinstance(error, FileNotFoundError | ConnectionRefusedError)
        log = self._copy.folder / LOG
        process = self._process
        if process is None or process.ended.is_set():
            await self._pages.check()
            await self._pages.listen()
            process = self._process = Process(self._copy.command(record), log)
            self._only_child_starts = nobody
        try:
            async with asyncio.timeout(START_TIMEOUT):
                while not process.ended.is_set():
                    with contextlib.suppress(OSError):
                        return await Client.connect(self._copy.control_socket, self._on_message)
                    await asyncio.sleep(POLL)
        finally:
            self._only_child_starts = False
        # A pulse has little room for this text, so the program and its folder are left out.
        said = last_line_of(written_since(log, 0))
        said = said.removeprefix("data_path: ").replace(f"{self._copy.folder}/", "")
        raise OSError(f"{process.how()}: {said}")

    async def end_unheard(self) -> None:
        """A data path that runs and that this service does not hear: of a membership that is over,
        or one whose record is not known yet. On return there is none, or only one that
        is just starting as a replica. Raises OSError."""
        if self._only_child_starts:
            return
        try:
            client = await Client.connect(self._copy.control_socket, self._on_message)
        except FileNotFoundError, ConnectionRefusedError:
            return
        client.close()
        if not await kill(client.pid):
            raise OSError("its data path does not end")

    def _on_message(self, message: State | Ask | DataPathEvent) -> None:
        self._messages += 1
        if self._outdated or (isinstance(message, State) and message.version < VERSION):
            self._outdated = True
            self._heard.set()
            return
        if isinstance(message, State):
            self.state = message
            if self._last_message_at is None:
                self._last_message_at = monotonic()
            self.ready.set()
            self._heard.set()
        self._receive(message)
