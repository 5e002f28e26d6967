"""The inputs and effects of a group's core."""

import msgspec

from holdfast.codes import SentCode
from holdfast.events import Draft
from holdfast.kinds.base import RunAction
from holdfast.kinds.base import Spawned as Spawned
from holdfast.recovery.core.state import GroupState
from holdfast.wire import Order, OrderReply, SignalSummary

__all__ = [
    "ActionDone",
    "Effect",
    "Emit",
    "Input",
    "Journal",
    "LeaseEnded",
    "OrderReceived",
    "Refuse",
    "Reply",
    "Resumed",
    "RunAction",
    "SignalReceived",
    "Spawned",
    "Tick",
]

# --- inputs ----------------------------------------------------------------------------------


class OrderReceived(msgspec.Struct, frozen=True):
    """An order. `act_until`: until when the lease lets a start begin, in monotonic seconds.

    `unguarded`: why the watchdog, if there is one, would not end what is started with the lease.
    `leaving`: why nothing is started here any more, e.g. that the machine goes down.
    """

    order: Order
    act_until: float
    unguarded: str = ""
    leaving: str = ""


class SignalReceived(msgspec.Struct, frozen=True):
    """A signal from a pulse of this node; it is repeated with every pulse until it is ok.

    `ended`: how the resource's process ended, if this service saw that. `signals`: all that the
    node's pulses say at this time.
    """

    signal: SignalSummary
    ended: str = ""
    signals: tuple[SignalSummary, ...] = ()


class ChecksPassed(msgspec.Struct, frozen=True):
    """Every check has passed of a resource that is unrestored, or whose restart is withheld."""

    resource: str
    instance: str


class ActionDone(msgspec.Struct, frozen=True):
    """The end of action `number`. `found`: a stop saw something run. `took` is in seconds.

    `unbegun`: nothing of a failed start was executed. `runs_on`: a failed stop had no effect.
    `slow`: a start lived, and was given up at its time-out. `ended`: how the process of a failed
    start or verify ended. `postponed`: a start in a guest could only wait. `screenshot`: the file
    that shows a guest's screen before its reset. `migrated_at`: when a migration paused the guest,
    or a start resumed it, in monotonic seconds. `storage`: the failed file system that explains a
    failed restart, and its signal.
    """

    number: int
    ok: bool
    took: float
    reason: str = ""
    instance: str = ""
    killed: bool = False
    found: bool = False
    checks: int = 0
    unbegun: bool = False
    runs_on: bool = False
    slow: bool = False
    ended: str = ""
    postponed: bool = False
    screenshot: str = ""
    migrated_at: float | None = None
    storage: tuple[str, SignalReceived] | None = None


class StrayStopped(msgspec.Struct, frozen=True):
    """A stop before a mount has found the resource running without an order, or has failed."""

    stop: RunAction
    done: ActionDone


class LeaseEnded(msgspec.Struct, frozen=True):
    """The lease is about to run out, or is gone. `event` is the `lease_lost` that says so."""

    event: str
    incident: str
    reason: str
    code: SentCode = msgspec.UNSET


class ShutdownBegan(msgspec.Struct, frozen=True):
    """The machine goes down, in order. `event` is the signal that says so."""

    event: str
    incident: str
    reason: str


class Resumed(msgspec.Struct, frozen=True):
    """The service starts with what the journal held.

    `adopt`: same boot, and the stored lease still lasts. `alive`: resources found running.
    """

    boot: str
    adopt: bool
    alive: frozenset[str] = frozenset()


class Tick(msgspec.Struct, frozen=True):
    """The time asked for with `GroupState.wake_at` has come."""


class ProbeNow(msgspec.Struct, frozen=True):
    """Somebody wants to know now: a stop that waits for its retry runs at once."""


class NotWanted(msgspec.Struct, frozen=True):
    """By a new cluster file, no guest of the group migrates live to this node."""


Input = (
    OrderReceived
    | SignalReceived
    | ChecksPassed
    | Spawned
    | ActionDone
    | StrayStopped
    | LeaseEnded
    | ShutdownBegan
    | Resumed
    | Tick
    | ProbeNow
    | NotWanted
)

# --- effects, to be carried out in the order given -------------------------------------------


class Emit(msgspec.Struct, frozen=True):
    """Append an event to the outbox."""

    draft: Draft


class Journal(msgspec.Struct, frozen=True):
    """Store the state durably before any effect that follows (I9)."""

    state: GroupState


class Reply(msgspec.Struct, frozen=True):
    """The answer to an order; there is exactly one for each OrderReceived."""

    reply: OrderReply


class Refuse(msgspec.Struct, frozen=True):
    """The answer to an order that changed nothing, its event, and the kind to count it under."""

    order: Order
    reply: OrderReply
    draft: Draft
    kind: str


Effect = Emit | Journal | RunAction | Reply | Refuse
