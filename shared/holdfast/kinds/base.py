"""The interface of a kind of resource, through which recovery and the monitor use every kind.

A kind is a package. Its modules:

- `section`: a `ResourceSection`, its section of the cluster file, and the `MEANINGS` of its keys;
- `kind`: `make(config, host) -> Kind`, for recovery, and `missing(config)`: why this node could not
  run it, as far as is certain, "" if nothing speaks against it. The host is a `site.Site`. A kind
  whose section has `commands` needs no `make`. Optional: `obstacle(config, trial)`, what is
  likely to be in the way of a start, "" if nothing is; `data(config)`, a list of the `Data`
  that it is known to write on this node; and `stray(config)`, which is asked while the resource
  should be stopped: the words of the command that ends it, or an empty list if it does not run;
- `watch`: `make(config, known) -> Watcher`, for the monitor; without it only checks are run.
"""

import asyncio
import math
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from enum import Enum
from typing import Literal, Protocol, Self, runtime_checkable

import msgspec

from holdfast.events.fields import Health

Verb = Literal["start", "stop", "verify", "receive", "discard", "migrate"]


class ResourceState(msgspec.Struct, frozen=True, kw_only=True):
    """One resource. Only `stopped` says that nothing of it runs; it is set by seeing so.

    `token` marks every process of this start in its environment. It is stored before the process
    exists, so a process whose pid never reached the journal is found all the same.
    """

    state: Literal["stopped", "starting", "running", "unknown"] = "unknown"
    instance: str = ""
    pid: int = 0
    token: str = ""
    starts: int = 0
    attempts: tuple[float, ...] = ()
    """When local recovery was tried, in monotonic seconds of this boot."""
    handled: str = ""
    """The last signal's event that was acted upon."""
    earlier: bool = False
    """`instance` and `token` are of an earlier boot: nothing was started in this one."""

    @property
    def may_run(self) -> bool:
        """Whether it was started in this boot, and not seen to be stopped since."""
        return self.state != "stopped" and not self.earlier and bool(self.token or self.instance)


class RunAction(msgspec.Struct, frozen=True):
    """One action on one resource; whatever action of its group is in flight is given up first."""

    number: int
    verb: Verb
    group: str
    resource: str
    epoch: int
    known: ResourceState
    timeout: float
    incident: str
    cause: str
    patience: float = 0.0
    """Seconds that a start may take beyond its time-out, as long as it lives."""
    handover: bool = False
    """Of a stop: the group is well, and is to start on another node within this incident."""
    reset: bool = False
    """Of a guest's stop: it is switched off at once, without an orderly shutdown."""
    restart: bool = False
    """Of a start in a guest that kept running: what may still run of the service is restarted."""
    move: str = ""
    """The live migration that it belongs to. A start without one takes over no arrival."""
    peer: str = ""
    """The node at the other end of that migration."""
    leaves_site: bool = False
    """Of a stop: the group is to start at another site."""


class Spawned(msgspec.Struct, frozen=True):
    """A start has brought a process to life; whether it works is not known yet.

    `token` tells whether it is the newest start's: an action given up may still have spawned one.
    """

    resource: str
    token: str
    instance: str
    pid: int


class ActionFailed(Exception):
    """An action did not succeed. Its text is the reason, for people; it stands in the event.

    So it never quotes a user's program. `Site.output.keep` logs such output, and names the log.
    """


class Unable(ActionFailed):
    """It cannot run on this node as that is: what is missing, and the cure. Nothing was begun."""


class TooSlow(ActionFailed):
    """A start that lived until its time was over."""


class Postponed(ActionFailed):
    """A start in a guest waited in vain for something that is no fault, such as a backup."""


class RunsOn(ActionFailed):
    """A stop had no effect: what it was to stop was seen to run as before."""


@dataclass(frozen=True, slots=True)
class Running:
    """A start's result. `died` is set, with `how`, if the process ends while it is checked.

    `lives` is asked instead where there is no process to watch.
    """

    instance: str
    died: asyncio.Event | None = None
    how: Callable[[], str] = str
    lives: Callable[[], Awaitable[bool]] | None = None
    resumed_at: float | None = None
    """Monotonic seconds at which the guest that a live migration brought was resumed."""
    ended: Callable[[], Awaitable[str]] | None = None
    """Returns why it has ended for good, or "". It is asked each second while the checks fail."""


@dataclass(frozen=True, slots=True)
class Stopped:
    """A stop's result: confirmed. `found`: something ran; `killed`: it had to be killed.

    `within`: the seconds that the resource itself asks for a stop, if it does. Processes that it
    left behind are killed when they are over. `screenshot`: the file that shows a guest's screen
    before its reset.
    """

    found: bool
    killed: bool = False
    within: float = math.inf
    screenshot: str = ""


class Kind(Protocol):
    """One configured resource. Both actions may be cancelled at any await, and repeated."""

    async def start(self, action: RunAction) -> Running:
        """Bring it to life. The caller limits the time. Raises ActionFailed."""
        ...

    async def stop(self, action: RunAction) -> Stopped:
        """End it, or find that it does not run, within `action.timeout` and a grace for killing.

        Raises ActionFailed unless it saw that nothing runs.
        """
        ...

    def alive(self, known: ResourceState) -> bool:
        """Whether the known instance is there, as far as can be told without waiting."""
        ...

    def hold(self, known: ResourceState) -> None:
        """An earlier run of recovery left this behind: see to it as after a start. Never waits."""
        ...


@runtime_checkable
class Severable(Kind, Protocol):
    """A kind whose resource is no process of Holdfast's, and must not outlive the lease either."""

    def sever(self) -> None:
        """The lease ends now, and no stop has ended it: cut it off, at once.

        Called by a thread that has neither event loop, bus nor disk, again and again until a stop
        was seen to succeed. It must not wait for anybody.
        """
        ...


@runtime_checkable
class Receiving(Protocol):
    """A kind that has a part in the arrival of a live migration. Both actions may be repeated."""

    async def receive(self, action: RunAction) -> None:
        """Be ready for `action.move`, without a way to write data. Raises ActionFailed."""
        ...

    async def discard(self, action: RunAction) -> None:
        """Remove what any `receive` has left. Raises ActionFailed unless nothing of it remains."""
        ...


Progress = Callable[[int, int, int, int], None]
"""Takes a migration's total, remaining and sent bytes, and the guest's throttle in percent."""


@runtime_checkable
class Migrating(Receiving, Protocol):
    """A guest that can move while it runs."""

    async def migrate(self, action: RunAction, progress: Progress) -> float:
        """Send it to `action.peer`, where it stays paused; the monotonic time of its pause.

        Returns only when the whole guest has arrived and nothing of it runs here. Raises RunsOn if
        it runs here as before, else ActionFailed.
        Once it has called `progress`, another call for the same move ends that attempt.
        """
        ...


@runtime_checkable
class Announcing(Protocol):
    """A kind whose whereabouts the network must know."""

    def announce(self) -> None:
        """A lost place is back: say again that it is here, if it is. Never waits."""
        ...


@dataclass(frozen=True, slots=True)
class Host:
    """Where a resource runs, as recovery tells its kind."""

    node: str
    boot: str


@dataclass(frozen=True, slots=True)
class Trial:
    """What is known while a node looks for obstacles to a resource that is stopped there."""

    node: str
    idle: bool
    """The group runs on no node."""
    alone: bool
    """Nothing that starts before it could bring a device or files."""
    brought: tuple[str, ...] = ("/",)
    """The folders in which what starts before it could bring them."""


@dataclass(frozen=True, slots=True)
class Data:
    """A path of the node that a resource writes to, and its name for people."""

    path: str
    name: str
    inside: str = ""
    """Where a container sees the path, if that is known."""


UNHEALTHY = "the health check of"
"""How a reason begins that is about what runs, but says of itself that it is not well."""
PAUSED = "it is paused"
"""How a reason for DEGRADED begins while the resource's checks can tell nothing about it."""


class PausedBy(Enum):
    """Who has taken a resource down without an order of Holdfast's."""

    ORDER = "a person or a program that restarts it"
    PACKAGES = "the package manager"
    ITSELF = "its own restart rule"
    HOLD = "a person whose stop holds"
    UNSEEN = "somebody who has stopped it before the watcher began"


class Pause(str):
    """A watcher's reason which says that others stop or start the resource on purpose.

    It comes with DEGRADED while that goes on, and with OK if only the new start was seen. The
    monitor excuses the resource for `lasts` seconds, and then takes its health to be `otherwise`.
    """

    __slots__ = ("by", "lasts", "otherwise")
    by: PausedBy
    lasts: float
    otherwise: Health

    def __new__(cls, text: str, by: PausedBy, lasts: float, otherwise: Health) -> Self:
        """Return the text, with the codes beside it."""
        pause = super().__new__(cls, text)
        pause.by, pause.lasts, pause.otherwise = by, lasts, otherwise
        return pause


Report = Callable[[Health, str], None]
"""What is seen of a resource, and the reason, for people."""


class Watcher(Protocol):
    """Looks at a running resource, by events where the machine has any."""

    async def run(self, report: Report) -> None:
        """Report at once, then at every change. Return when there is nothing left to see."""
        ...


def epoch_instance(action: RunAction) -> str:
    """The instance of a kind that has no process: its epoch, and which start of it."""
    return f"epoch:{action.epoch}.{action.known.starts}"
