"""Lets the surviving nats-servers elect at once where a lost server led a stream or a consumer.

By themselves they wait 4 to 9 s, and JetStream's API cannot shorten that: only a leader can step
down. But a server that is asked for its vote by a candidate with a shorter log refuses, and stands
itself within 0.1 to 0.8 s. So this module sends the request that the lost server would send if it
came back with an empty log. Raft is safe against that message at any time: it holds no entry, and
nobody counts its votes. At worst it replaces a healthy leader.

The request is part of the protocol between nats-servers, not of their API. So it is sent only to
the minor versions in KNOWN_VERSIONS, at any patch. With others the election takes its usual time.
"""

import asyncio
import contextlib
import logging
import struct
from collections import Counter
from collections.abc import Callable, Collection

import msgspec
from nats.aio.client import Client

from holdfast import clock

GROUPS = "$SYS.REQ.SERVER.PING.RAFTZ"
VOTE = "$NRG.V."
SUBJECTS = (GROUPS, f"{VOTE}*")
"""What the user of NATS' system account publishes for this."""
KNOWN_VERSIONS = ("2.12.", "2.13.", "2.14.", "2.15.")
ANSWER_WITHIN = 0.1
"""Seconds for which answers are gathered. A server that answers is not lost."""
ELECTED_WITHIN = 0.9
MAX_CALLS = 3
"""For one group and one loss, so that calls cannot keep interrupting an election on slow disks."""
GIVE_UP_AFTER = 5.0
"""Seconds. By then the servers begin to elect by themselves."""

_ACCOUNTS = ("$G", "$SYS")
"""That of the streams and consumers, and that of JetStream's own group."""
_VOTE_REQUEST = struct.Struct("<QQQ8s")
"""Term; term and index of the candidate's last entry; the candidate."""
_log = logging.getLogger("holdfast.streams")


class Peer(msgspec.Struct, frozen=True):
    """Another member of a Raft group."""

    name: str = ""


class Member(msgspec.Struct, frozen=True, kw_only=True):
    """A Raft group as one of its servers sees it. `leader` and the keys of `peers` are ids."""

    state: str
    term: int
    quorum_needed: int
    leader: str = ""
    peers: dict[str, Peer] = {}


class Call(msgspec.Struct, frozen=True):
    """A request for votes. Servers that have passed `term` ignore it, so it may be sent twice."""

    group: str
    term: int
    candidate: str


class _Server(msgspec.Struct):
    name: str
    ver: str


class _Answer(msgspec.Struct):
    server: _Server
    data: dict[str, dict[str, Member]] | None = None
    """By account and group. None: it keeps no streams."""


class Progress:
    """Decides which groups are called to elect after the loss of one server. Pure."""

    def __init__(self, lost: str) -> None:
        self._lost = lost
        self._terms: dict[str, tuple[int, float]] = {}
        """The highest term of each group that has no leader, and since when."""
        self._calls: dict[str, int] = {}

    @property
    def called(self) -> bool:
        """Whether any group was called."""
        return bool(self._calls)

    def waits(self, members: Collection[Member]) -> bool:
        """Whether a group of the lost server is led by that server, or by nobody."""
        if not self._id(members) or any(one.state == "LEADER" for one in members):
            return False
        return _newest(members).leader in ("", self._id(members))

    def call(self, group: str, members: Collection[Member], now: float) -> Call | None:
        """What is due for a group. Nothing without a majority, or while it is electing."""
        newest = _newest(members)
        if not self.waits(members) or len(members) < newest.quorum_needed:
            return None
        term, since = self._terms.get(group, (-1, now))
        first = term < 0 and bool(newest.leader)
        if term < newest.term:
            self._terms[group], since = (newest.term, now), now
        split = all((one.state, one.term) == ("CANDIDATE", term) for one in members)
        calls = self._calls.get(group, 0)
        if calls >= MAX_CALLS or not (first or split or now >= since + ELECTED_WITHIN):
            return None
        self._calls[group], self._terms[group] = calls + 1, (newest.term + 1, now)
        return Call(group, newest.term + 1, self._id(members))

    def _id(self, members: Collection[Member]) -> str:
        """The lost server's. Some versions would add an unknown candidate to the group."""
        ids = (key for one in members for key, peer in one.peers.items() if peer.name == self._lost)
        return next(ids, "")


def _newest(members: Collection[Member]) -> Member:
    return max(members, key=lambda one: (one.term, bool(one.leader)))


async def replace_leader(client: Client, lost: str, silent: Callable[[], bool]) -> bool:
    """Have others elected wherever the server `lost` leads, while `silent` holds of its place.

    `client` is connected to the system account. Returns when all is led by others, when that server
    answers, or after GIVE_UP_AFTER: whether any election was called. Raises the errors of nats-py.
    """
    progress, deadline = Progress(lost), clock.monotonic() + GIVE_UP_AFTER
    while clock.monotonic() < deadline:
        versions, groups = await survey(client)
        led = bool(groups) and not any(map(progress.waits, groups.values()))
        if led or lost in versions or not silent():
            break
        if unknown := [one for one in versions.values() if not one.startswith(KNOWN_VERSIONS)]:
            _log.warning("no early election is called with nats-server %s", unknown[0])
            break
        for group, members in groups.items():
            if (call := progress.call(group, members, clock.monotonic())) is not None:
                _log.info("%s is silent: calling an election in the Raft group %s", lost, group)
                await request_votes(client, call)
    else:
        _log.warning("%s is silent, and the other nats-servers have not elected all leaders", lost)
    return progress.called


async def survey(client: Client) -> tuple[dict[str, str], dict[str, list[Member]]]:
    """The version of each server that answers in time, and what they say of each Raft group."""
    inbox = await client.subscribe(client.new_inbox())
    for account in _ACCOUNTS:
        await client.publish(GROUPS, msgspec.json.encode({"account": account}), reply=inbox.subject)
    await client.flush()
    await asyncio.sleep(ANSWER_WITHIN)
    if client.last_error is not None:
        raise client.last_error
    answers = []
    for _ in range(inbox.pending_msgs):
        with contextlib.suppress(msgspec.DecodeError):  # such as the status `no responders`
            answers.append(msgspec.json.decode((await inbox.next_msg()).data, type=_Answer))
    await inbox.unsubscribe()
    count = Counter(answer.server.name for answer in answers)
    groups: dict[str, list[Member]] = {}
    for answer in answers:
        if count[answer.server.name] == len(_ACCOUNTS):  # half of a report would hide groups
            for of_account in (answer.data or {}).values():
                for group, member in of_account.items():
                    groups.setdefault(group, []).append(member)
    return {answer.server.name: answer.server.ver for answer in answers}, groups


async def request_votes(client: Client, call: Call) -> None:
    """Send a call. The votes go to an inbox that nobody reads."""
    request = _VOTE_REQUEST.pack(call.term, 0, 0, call.candidate.encode())
    await client.publish(VOTE + call.group, request, reply=client.new_inbox())
