"""What the service sends on the control socket; `reports.py` has the other direction."""

import msgspec

from holdfast.storage_replication.engine.ports import MAX_RATE, MIN_RATE

VERSION = 4
"""Of the data path's protocol. The service refuses to run beside a data path with a lower one."""


class Message(msgspec.Struct, frozen=True, kw_only=True, tag_field="type"):
    """One line."""


class Order(Message, frozen=True, kw_only=True):
    """Something to be done, answered with `Done` or `Failed`."""

    id: int


class Member(msgspec.Struct, frozen=True, kw_only=True):
    """Another member, as the record has it."""

    host: str
    """Where its data path listens (`--listen`). Empty: nobody knows; it is not connected to."""
    port: int
    instance: str = ""
    """Which copy it is: only this one is taken for it, and what is known of another one is not
    believed of it. Empty: it has not been started yet."""
    counts: bool
    """In the in-sync set; async: following."""
    asynchronous: bool = False
    before: bool = False
    """The record that was replaced counted on it, and on this node."""
    generation: int = 0
    """The `State.generation` that the record remembers of that copy."""
    differs: bool = False
    """The record has a verify's mark on that copy or on this one."""
    distant: bool = False
    """Async, and at another site."""


class Bounds(msgspec.Struct, frozen=True, kw_only=True):
    """Of a primary."""

    member_timeout: float = 1.5
    """A member that says nothing for so long is lost."""
    max_lag_bytes: int = 256 << 20
    max_lag_seconds: float = 30.0
    """What an async member may lack; over it, it is taken out, or writes are held."""
    hold_when_behind: bool = False
    resync_min_rate: int = MIN_RATE
    resync_max_rate: int = MAX_RATE
    """Bytes a second that a resync compares: however busy the clients are, and at most."""


class Arrival(msgspec.Struct, frozen=True, kw_only=True):
    """Names a waiting export."""

    move: str
    since: float
    """`NodeLease.since` of the node's lease: after a gap, the same move is another arrival."""


class Promote(Order, frozen=True, kw_only=True, tag="promote"):
    """Be the primary. The record says so already, durably; the fields are what it says.

    An in-sync member that is `State.intact` must be preferred to one that is not: the latter may
    have lost, with its power, what was acknowledged and not flushed.

    Done: NBD is served. At an epoch at which it is the primary already, nothing changes. At a
    higher one its clients are disconnected and come back. Failed: it is not the primary.
    """

    epoch: int
    counted: bool
    """The record that was replaced had this node in its in-sync set."""
    kept_from: int = 0
    """The epoch of the record that was replaced, if this node was its primary; else 0. The same
    epoch for a data path that died and was started again."""
    members: dict[str, Member]
    """Without this node."""
    accept_loss: bool = False
    """An operator accepts that this member lacks acknowledged writes."""
    valid_until: float
    """As in `Lease`."""
    bounds: Bounds = Bounds()
    serve: bool = True
    """False: only bring the other copies up to date, and take no clients.
    `Demote` ends that role, too."""
    private_socket: str = ""
    """Without `serve`: take the client of a restore at this Unix socket, and nowhere else."""
    arrival: Arrival | None = None
    """Keep the clients of this waiting export, and carry out what they sent. Failed if the export
    does not wait any more. Any other promotion cuts them off."""


class Receive(Order, frozen=True, kw_only=True, tag="receive"):
    """Open the waiting export at the Unix socket, in place of any other. Only for a replica that is
    in step with the primary of `epoch`."""

    arrival: Arrival
    epoch: int


class Discard(Order, frozen=True, kw_only=True, tag="discard"):
    """Cut off the clients of a waiting export, and drop what they sent. `Demote` does not."""

    only: Arrival | None = None
    """None: whichever waits."""


class Demote(Order, frozen=True, kw_only=True, tag="demote"):
    """Be no primary. Takes no new clients, answers what is in flight, flushes at every member,
    and waits for async ones to have all.

    Done even if that did not succeed in time (`Done.warning`): nothing is served in any case.
    """

    deadline: float = 10.0
    """Seconds, not a point in time."""
    distant: float = 0.0
    """Seconds after the last flush at which distant members are left behind."""


class SetMembers(Order, frozen=True, kw_only=True, tag="set_members"):
    """The members without this node. Primary only.

    Repeated until `State` shows them. New ones: `counts` must be False; done when their dirty map,
    which says that they have nothing, is durable. Missing ones: they are asked about (`take_out`)
    if they count, and forgotten once the record agreed. One that is another `instance` is both.
    Others: a changed address is used from the next connection on, `counts` is not looked at.
    """

    members: dict[str, Member]


class Resize(Order, frozen=True, kw_only=True, tag="resize"):
    """Grow to `size`. Primary only. Done when all members that count and this one have; clients
    see it when they connect anew. The record may say so after that. Already so large: done."""

    size: int


class Verify(Order, frozen=True, kw_only=True, tag="verify"):
    """Compare a member in the background. Primary only, the member in sync. Done: it has begun;
    `State` tells how far it is, `DataPathEvent(Differences)` what was found."""

    member: str


class Repair(Order, frozen=True, kw_only=True, tag="repair"):
    """Save what every copy holds in these ranges, then give the primary and these members the
    content of `source`. Primary only. Done: it has
    begun; `DataPathEvent(Repaired)` tells the result, or why it was refused."""

    members: list[str] = []
    ranges: list[tuple[int, int]] = []
    source: str = ""
    """Empty: the majority, block by block."""
    guarded: bool = False
    """Refuse if a majority contradicts the source."""
    undo: bool = False
    """Instead, undo the last repair that is saved here."""


class FallBack(Order, frozen=True, kw_only=True, tag="fall_back"):
    """Undo an unfinished resync: back to the last consistent state. A replica only, on which the
    record does not count. Done: durable; or, with a `Done.warning`, it goes on, for hours
    perhaps: `State.going_back` tells how far it is, `DataPathEvent(FellBack)` the end."""

    epoch: int
    """Of the member when the record was asked. At a later one it may have been taken in since."""
    incident: str = ""
    cause: str = ""
    """The request for it, for `DataPathEvent(FellBack)`: who asked may have died by then."""


class Doubt(Order, frozen=True, kw_only=True, tag="doubt"):
    """The record remembers this generation of the copy. If the copy's own is lower, it is durably
    `State.stale` when this is done, and is no primary."""

    generation: int


class Lease(Message, frozen=True, kw_only=True, tag="lease"):
    """The node's lease lasts until then (V7). Heeded by the primary at `epoch`."""

    epoch: int
    valid_until: float
    since: float = 0.0
    """`NodeLease.since`. While the service is away, recovery may renew that very lease."""


class Admit(Message, frozen=True, kw_only=True, tag="admit"):
    """The names of the certificates that count from now on."""

    members: list[str]
    """May open a link, and use NBD over TCP."""
    clients: list[str]
    """May use NBD over TCP."""


class Answer(Message, frozen=True, kw_only=True, tag="answer"):
    """To an `Ask`."""

    ask: int
    agreed: bool
    """The record says so now. False: it could not be changed, or nobody knows whether it was."""
    reason: str = ""
    """Why not; for people."""
