"""The harness for a cluster that is deployed over ssh. Each suite brings its kind of machine."""

import contextlib
import signal
import threading
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Protocol, Self

from tests.support.waiting import wait_for
from tests.support.workstation import Workstation


class Place(Protocol):
    name: str

    def journal(self) -> str:
        """What the machine has logged, as far as that can be read now."""


class DeployedSite[P: Place]:
    """The machines, and the operator's workstation in the network `namespace`."""

    within = 300.0
    """Seconds for which `until` waits by default."""
    lines_shown = 40
    """How much of each journal a failure shows."""

    def __init__(self, folder: Path, places: list[P], namespace: str) -> None:
        self.folder, self.places = folder, places
        self.machines = {one.name: one for one in places}
        self.desk = Workstation(folder, namespace)

    def __getitem__(self, name: str) -> P:
        return self.machines[name]

    def on_each[T](self, work: Callable[[P], T], places: Iterable[P]) -> list[T]:
        """Do `work` on these places at the same time."""
        with ThreadPoolExecutor() as threads:
            return list(threads.map(work, places))

    def holdfast(self, arguments: str, *, code: int | None = 0) -> str:
        """What the command says on the operator's machine. `code`: how it must end, or None."""
        return self.desk.run(f"holdfast {arguments}", code=code)

    def until[T](self, what: str, done: Callable[[], T], *, within: float | None = None) -> T:
        """The first result of `done` that is true."""
        return wait_for(done, what, self.within if within is None else within)

    def save_journals(self, folder: Path) -> None:
        for one in self.places:
            (folder / f"{one.name}.journal").write_text(one.journal())

    def logs(self) -> str:
        """The status, and the end of each journal. The site's folder gets the whole journals."""
        parts = [self.desk.run("timeout 30 holdfast status", code=None)]
        events = self.desk.run("timeout 30 holdfast events --since all", code=None)
        (self.folder / "events").write_text(events)
        self.save_journals(self.folder)
        for name in self.machines:
            lines = (self.folder / f"{name}.journal").read_text().splitlines()
            parts += [f"--- {name}", *(line[:300] for line in lines[-self.lines_shown :])]
        return "\n".join([*parts, f"--- journals, events and typed commands: {self.folder}"])

    @contextlib.contextmanager
    def in_use(self) -> Iterator[Self]:
        """An exception that leaves the block gets the logs as a note. SIGTERM raises one."""
        with contextlib.ExitStack() as stack:
            if threading.current_thread() is threading.main_thread():
                # The machines would outlive a process that `timeout` ends.
                before = signal.signal(signal.SIGTERM, signal.default_int_handler)
                stack.callback(signal.signal, signal.SIGTERM, before)
            try:
                yield self
            except BaseException as error:
                with contextlib.suppress(Exception):  # the first error is the one to report
                    error.add_note(self.logs())
                raise
