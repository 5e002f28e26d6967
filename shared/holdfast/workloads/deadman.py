"""The dead man's switch: kills every workload when the lease is about to end, whatever hangs.

A thread of its own: no event loop, no bus, no disk (only /proc and the control groups), no lock
that is held for long.
It is the last line; before it, the groups were told to stop in order.
"""

import contextlib
import functools
import logging
import resource
import threading
import time
from collections.abc import Callable, Collection, Iterator
from dataclasses import replace

from holdfast import clock
from holdfast.local import proctable
from holdfast.local.alarm import Alarm
from holdfast.local.cgroup import Cgroup
from holdfast.workloads import processes
from holdfast.workloads.processes import Process, Workload

KILL_AGAIN = 0.1
_log = logging.getLogger("holdfast.recovery")


class DeadMan:
    """Holds what must not outlive the lease. All methods may be called from any thread."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._alarm: Alarm | None = None
        self._kill_at = 0.0
        self._held: dict[str, Workload] = {}
        self._killed: set[str] = set()
        self._cuts: dict[str, Callable[[], None]] = {}
        self._ending = False
        self._thread = threading.Thread(target=self._run, name="dead-man", daemon=True)

    def start(self) -> None:
        """Begin to watch. Raises OSError."""
        with self._lock:
            self._alarm = Alarm()
        self._thread.start()

    def close(self) -> None:
        """Stop watching, kill nothing: an orderly end of the service leaves workloads alone."""
        with self._lock:
            self._ending = True
            self._set_alarm()
        if self._thread.is_alive():
            self._thread.join()
        with self._lock:
            alarm, self._alarm = self._alarm, None
        if alarm is not None:
            alarm.close()

    def arm(self, kill_at: float) -> None:
        """Everything held dies at `kill_at`, in monotonic seconds; in the past: now."""
        with self._lock:
            self._kill_at = kill_at
            self._set_alarm()

    def due_at(self) -> float:
        """When its time comes, in monotonic seconds: whatever began then would only be killed."""
        with self._lock:
            return self._kill_at

    def hold(self, token: str, leader: Process | None, cgroup: Cgroup | None = None) -> None:
        """A workload lives: it is killed with the lease, at once if that is over."""
        with self._lock:
            self._held[token] = Workload(leader, token, cgroup=cgroup)
            self._killed.discard(token)
            self._set_alarm()

    def drop(self, token: str) -> bool:
        """The workload is surely gone. Returns whether it was this that killed it."""
        with self._lock:
            self._held.pop(token, None)
            killed = token in self._killed
            self._killed.discard(token)
            return killed

    def cut_off(self, name: str, sever: Callable[[], None]) -> None:
        """Something lives that is no process of ours: it is cut off with the lease."""
        with self._lock:
            self._cuts[name] = functools.partial(sever)  # a new object for each start
            self._set_alarm()

    def let_go(self, name: str) -> None:
        """It is surely gone."""
        with self._lock:
            self._cuts.pop(name, None)

    def held(self, token: str) -> Workload | None:
        """The workload of a token, if it is held."""
        with self._lock:
            return self._held.get(token)

    def all_held(self) -> dict[str, Workload]:
        """All workloads that are held, by token."""
        with self._lock:
            return dict(self._held)

    def know(self, token: str, kin: frozenset[Process]) -> None:
        """Whom a workload was seen to consist of, if it is held still."""
        with self._lock:
            if (workload := self._held.get(token)) is not None:
                self._held[token] = replace(workload, kin=kin)

    def _set_alarm(self) -> None:
        """Under the lock, after every change: the thread sleeps until it has something to do."""
        if self._alarm is not None:
            holds = bool(self._held or self._cuts)
            self._alarm.set(0.0 if self._ending else self._kill_at if holds else None)

    def _run(self) -> None:
        """No error ends this thread: whatever failed is tried again in the next round."""
        logged: dict[str, str] = {}
        while True:
            failed: dict[str, str] = {}
            with _noting(failed, "the timer"):
                self._wait()
            with self._lock:
                if self._ending:
                    return
                due = clock.monotonic() >= self._kill_at and bool(self._held or self._cuts)
            if due:
                with _noting(failed, "the workloads"), _all_descriptors():
                    self._kill_all(failed)
            for name in failed.keys() - logged.keys():
                _log.error("the dead man's switch: %s: %s; trying again", name, failed[name])
            logged = failed
            if due or failed:
                time.sleep(KILL_AGAIN)  # what was forked meanwhile is found in the next round

    def _wait(self) -> None:
        assert self._alarm is not None
        with self._lock:
            self._set_alarm()
        self._alarm.wait()

    def _kill_all(self, failed: dict[str, str]) -> None:
        """A round can outlast a stop and the next start, which has the same name and control group.

        So each resource is looked up again just before it is killed.
        """
        with self._lock:
            doomed, cuts = dict(self._held), dict(self._cuts)
        # First what cannot hang: reading the environment of one that hangs may.
        table = functools.cache(proctable.table)
        for find in (lambda one: processes.related(one, table()), processes.members):
            for token, workload in doomed.items():
                with _noting(failed, token):
                    self._kill(token, workload, find)
        for name, sever in cuts.items():
            with self._lock:
                if self._cuts.get(name) is not sever:
                    continue
            with _noting(failed, name):
                sever()

    def _kill(
        self, token: str, workload: Workload, find: Callable[[Workload], Collection[Process]]
    ) -> None:
        """The control group is killed even if the processes cannot be listed."""
        present = None
        try:
            present = find(workload)
        finally:
            with self._lock:
                held = token in self._held
                if held and (present is None or present):
                    # Noted before the deed, because whoever sees the death may ask at once.
                    self._killed.add(token)
            if held and workload.cgroup is not None:
                workload.cgroup.kill()
        if held:
            processes.kill_each(present)


@contextlib.contextmanager
def _noting(failed: dict[str, str], name: str) -> Iterator[None]:
    """Note an error instead of logging it at once: the log may block."""
    try:
        yield
    except Exception as error:
        failed[name] = repr(error)


@contextlib.contextmanager
def _all_descriptors() -> Iterator[None]:
    """Lift the soft limit meanwhile: a lack of descriptors may be why the lease was lost."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    with contextlib.suppress(OSError, ValueError):
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    try:
        yield
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))  # programs inherit the limit
