"""The state of one group, which is also its journal entry: no field may be renamed."""

from typing import Literal

import msgspec

from holdfast.codes import SentCode
from holdfast.kinds.base import ResourceState, Verb
from holdfast.wire.pulses import Diagnosed, Kill, SignalSummary

__all__ = ["Action", "GroupState", "Job", "OrderState", "Phase", "ResourceState", "Verb", "blank"]
JobKind = Literal["start", "stop", "recover", "lease", "confirm", "receive", "discard"]

Phase = Literal["stopped", "starting", "active", "stopping", "recovering", "failed", "unknown"]


class OrderState(msgspec.Struct, frozen=True, kw_only=True):
    """The last order taken and how it stands; the answer to each of its repetitions."""

    action: Literal["start", "stop"]
    epoch: int
    intent: str
    done: bool = False
    error: str = ""
    event: str | None = None
    lease_ended: bool = False
    runs_on: bool = False
    patience: float = 0.0
    leaves_site: bool = False
    handover: bool = False
    unrestored: tuple[str, ...] = ()
    failing: tuple[str, ...] = ()
    move: str = ""
    """The live migration that the order names."""
    not_after: float = 0.0
    migrated_at: float | None = None
    """When the migrated guest was paused (of a stop) or resumed (of a start); monotonic."""


class Arrival(msgspec.Struct, frozen=True, kw_only=True):
    """The last live migration to this node. The entry outlasts the arrival, to answer late orders.

    `epoch` and `not_after` are those of its `receive`. `until`: when it is discarded unasked.
    """

    move: str
    peer: str
    epoch: int
    not_after: float
    until: float
    event: str
    incident: str
    stage: Literal["receiving", "ready", "discarding", "over"] = "receiving"
    error: str = ""
    """Why it was given up."""


class Shutdown(msgspec.Struct, frozen=True):
    """The machine goes down, and the guest may migrate `until` this monotonic time."""

    event: str
    incident: str
    reason: str
    until: float


class Action(msgspec.Struct, frozen=True):
    """One action on one resource."""

    verb: Verb
    resource: str


class Job(msgspec.Struct, frozen=True, kw_only=True):
    """A group's job: the actions that are left (`steps`), and what they are for.

    Times are monotonic seconds. `root` is the event that began it, `last` the newest of it.
    """

    kind: JobKind
    steps: tuple[Action, ...]
    root: str
    last: str
    incident: str
    began: float
    not_before: float = 0.0
    """Back-off: no start before this time; no stop either if nobody ordered it."""
    checks: int = 0
    resource: str = ""
    attempt: int = 0
    reason: str = ""
    code: SentCode = msgspec.UNSET
    ran: bool = False
    """All of it was well when it was ordered to stop, and no guest has left since."""
    killed: tuple[str, ...] = ()
    """Resources that its stops had to kill."""
    rule: str = ""
    """Of a local recovery: the rule that it follows."""
    unwell: tuple[str, ...] = ()
    """Services in guests whose start has failed, without ending the job."""
    move: str = ""
    """The live migration that its starts or stops belong to."""
    peer: str = ""


class Escalation(msgspec.Struct, frozen=True):
    """The last step that was taken for the services of a guest, and its monotonic time."""

    rule: str
    at: float


class Unrestored(msgspec.Struct, frozen=True):
    """A service in a guest for which nothing is left to try on this node."""

    event: str
    incident: str
    since: float


class Withheld(msgspec.Struct, frozen=True):
    """A restart that did not take place, and the cause that was named for it."""

    instance: str
    incident: str
    cause: str
    reason: str
    since: float | None = None
    """When the instance's checks began to fail, in monotonic seconds. Only their passing ends that.
    None: the stored entry lacks this, and the failure may be over."""
    named: Diagnosed | None = None

    def about(self, signal: SignalSummary) -> bool:
        """Whether the signal is about the same instance, in the same incident."""
        return (signal.instance, signal.incident) == (self.instance, self.incident)


class GroupState(msgspec.Struct, frozen=True, kw_only=True):
    """One group. `epoch` is the highest ever seen in an accepted order; it only rises."""

    group: str
    boot: str
    epoch: int = 0
    phase: Phase = "unknown"
    reason: str = ""
    code: SentCode = msgspec.UNSET
    event: str | None = None
    """The event that explains `phase`."""
    incident: str | None = None
    order: OrderState | None = None
    resources: dict[str, ResourceState]
    resumable: bool = False
    """It ran until its lease, or its machine's shutdown, ended it: nobody stopped it by hand."""
    unmanaged: tuple[str, ...] = ()
    """Resources with `managed = false`: they may run although they are called stopped."""
    kill: Kill | None = None
    """The last job that stopped something had to kill."""
    withheld: dict[str, Withheld] = {}
    """By resource, the last restart that was withheld. It ends with the resource's instance."""
    diagnosed: Diagnosed | None = None
    """The last cause that was named, for the decider."""
    escalations: dict[str, Escalation] = {}
    """By guest."""
    unrestored: dict[str, Unrestored] = {}
    """By resource."""
    arrival: Arrival | None = None
    shutdown: Shutdown | None = None
    work: Job | None = None
    """The job in progress."""
    action: int = 0
    """Number of the action in flight; 0 if none."""
    actions: int = 0
    """How many actions were ever begun: the number of the next one is one more."""

    def resource(self, name: str) -> ResourceState:
        """What is known of a resource; `unknown` if nothing is."""
        return self.resources.get(name, ResourceState())

    def failing(self) -> dict[str, Withheld]:
        """The running resources whose restart is withheld, until their checks pass."""
        return {
            name: one
            for name, one in self.withheld.items()
            if one.since is not None and one.instance == self.resource(name).instance
        }

    def unwell(self) -> list[str]:
        """The resources of an active group that count as failed until their checks pass."""
        return list({**self.unrestored, **self.failing()}) if self.phase == "active" else []

    def all_stopped(self) -> bool:
        """Whether each resource was seen not to run, and no guest may have arrived."""
        stopped = all(r.state == "stopped" for r in self.resources.values())
        return stopped and self.held_arrival() is None

    def held_arrival(self) -> Arrival | None:
        """The arrival, as long as anything of it may exist."""
        return self.arrival if self.arrival and self.arrival.stage != "over" else None

    def sending(self) -> bool:
        """Whether the guest is being migrated from here. The group serves meanwhile."""
        return self.work is not None and any(one.verb == "migrate" for one in self.work.steps)

    def pauses_guest(self) -> bool:
        """Whether a migrated guest waits, paused, for what follows the action in flight."""
        job = self.work
        return job is not None and bool(job.move and (job.kind == "stop" or self.held_arrival()))

    def wake_at(self) -> float | None:
        """When the core wants a Tick, in monotonic seconds."""
        if self.work is not None and not self.sending():
            return self.work.not_before if self.action == 0 else None
        awaited = self.held_arrival() or self.shutdown
        return awaited.until if awaited else None


def blank(group: str, resources: tuple[str, ...]) -> GroupState:
    """A group of which nothing is known, as of no boot: it is probed before all else."""
    return GroupState(group=group, boot="", resources={name: ResourceState() for name in resources})
