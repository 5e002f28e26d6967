"""Who may publish and subscribe what: the table of docs/design/contracts.md, as data. Pure."""

from collections.abc import Collection
from fnmatch import fnmatchcase

import msgspec

from holdfast.bus import own_server, relay, reserved, subjects
from holdfast.config.model import ClusterFile

WITNESS_SERVICES = ("failover_decider", "notifier", "web")
NODE_SERVICES = ("monitor", "recovery", "storage_replication", *WITNESS_SERVICES)
PEOPLE = ("operator", "reader")
OPERATORS = ("operator", "operator@*")

OWNERSHIP_STREAM = f"KV_{subjects.OWNERSHIP_BUCKET}"
VOLUMES_STREAM = f"KV_{subjects.VOLUMES_BUCKET}"


class Grant(msgspec.Struct, frozen=True, kw_only=True):
    """What one user may do.

    The server checks what is published after its mappings (`holdfast.bus.relay`).
    """

    publish: list[str] = []
    subscribe: list[str] = []
    denied: list[str] = []
    """Exceptions from `publish`."""
    asked_by: list[str] = []
    """Patterns of the users whose requests this one answers: `grant` adds their inboxes."""
    relays_for: list[str] = []
    """Likewise, for every subject of their inboxes."""
    answers: bool = False
    """May publish to the reply subject of whatever it receives.

    A user who can send itself a message can then publish anywhere, so only deciders have this.
    """


def users(cluster: ClusterFile) -> list[str]:
    """Every user of the bus: `<service>@<place>` and the people."""
    names = [
        f"{service}@{place}" for place in cluster.places() for service in services(cluster, place)
    ]
    return [*names, *PEOPLE]


def services(cluster: ClusterFile, place: str) -> tuple[str, ...]:
    """The services that may run at a place."""
    return NODE_SERVICES if place in cluster.nodes else WITNESS_SERVICES


def inbox(user: str) -> str:
    """The prefix of a user's reply subjects; nobody else may subscribe to them."""
    service, _, place = user.partition("@")
    return f"_INBOX_{service}_{place or service}"


def grant(user: str, everybody: Collection[str] = ()) -> Grant:
    """The permissions of one user. `everybody`: all users of the bus, for answers to them."""
    service, _, place = user.partition("@")
    granted = _GRANTS[service](place)
    # Every service writes to a stream, and stops waiting for a leader that was replaced.
    elections = [subjects.LEADER_ELECTED] if service in NODE_SERVICES else []
    probes = [f"{inbox(user)}.{own_server.PROBE}"] if service in NODE_SERVICES else []

    def inboxes(patterns: list[str]) -> list[str]:
        found = (one for one in everybody if any(fnmatchcase(one, by) for by in patterns))
        return sorted(set(map(inbox, found)))

    return msgspec.structs.replace(
        granted,
        publish=[
            *granted.publish,
            *probes,
            # Replies have two tokens after the prefix. A watch of records has one.
            *(f"{one}.*.*" for one in inboxes(granted.asked_by)),
            *(f"{one}.>" for one in inboxes(granted.relays_for)),
        ],
        subscribe=[*granted.subscribe, *elections, f"{inbox(user)}.>"],
    )


def _monitor(node: str) -> Grant:
    return Grant(
        publish=[subjects.EVENTS, subjects.pulse(node), subjects.path_pulse(node, "*", "*")],
        subscribe=[
            subjects.PULSES,
            subjects.path_pulse("*", node, "*"),
            subjects.command(node, "monitor"),
        ],
        asked_by=[f"recovery@{node}"],
    )


def _recovery(node: str) -> Grant:
    return Grant(
        publish=[
            subjects.EVENTS,
            subjects.pulse(node),
            subjects.path_pulse(node, "*", "*"),
            subjects.lease("*"),
            subjects.command(node, "monitor"),
            subjects.command(node, "storage_replication"),
        ],
        subscribe=[
            subjects.pulse(node),
            subjects.command(node, "recovery"),
            subjects.recovery_admin(node),
            subjects.flush(node),
        ],
        asked_by=["failover_decider@*", "storage_replication@*", *OPERATORS],
    )


def _storage_replication(node: str) -> Grant:
    """No volume is named: one that is added later needs no new configuration of the bus.

    It hears the other nodes because a replicated volume is made once all its copies are there.
    """
    return Grant(
        publish=[
            subjects.EVENTS,
            subjects.pulse(node),
            subjects.flush("*"),
            *_write(f"$KV.{subjects.VOLUMES_BUCKET}.*"),
            f"$JS.API.CONSUMER.CREATE.{VOLUMES_STREAM}.>",
            f"$JS.API.STREAM.LEADER.STEPDOWN.{VOLUMES_STREAM}",
            # It looks up the events that the records owe.
            f"$JS.API.STREAM.INFO.{subjects.EVENT_STREAM}",
            f"$JS.API.STREAM.MSG.GET.{subjects.EVENT_STREAM}",
            *_consume(subjects.EVENT_STREAM),
        ],
        denied=_durable_consumers(),
        subscribe=[
            subjects.command(node, "storage_replication"),
            subjects.storage_admin(node),
            subjects.PULSES,
        ],
        asked_by=[f"recovery@{node}", *OPERATORS],
    )


def _failover_decider(place: str) -> Grant:
    return Grant(
        publish=[
            subjects.EVENTS,
            subjects.lease("*"),
            subjects.command("*", "recovery"),
            *_write(f"$KV.{subjects.OWNERSHIP_BUCKET}.*"),
            f"$JS.API.CONSUMER.CREATE.{OWNERSHIP_STREAM}.>",
            f"$JS.API.CONSUMER.CREATE.{VOLUMES_STREAM}.>",
            *_administer(subjects.EVENT_STREAM),
            *_administer(OWNERSHIP_STREAM),
            *_administer(VOLUMES_STREAM),
            *_administer(subjects.STATE_STREAM),
            f"$JS.API.STREAM.MSG.GET.{subjects.STATE_STREAM}",
            f"$JS.API.STREAM.MSG.GET.{subjects.EVENT_STREAM}",
            *_write(subjects.STATES),
            f"$JS.API.CONSUMER.DURABLE.CREATE.{subjects.EVENT_STREAM}.{subjects.READER_CONSUMER}",
            *relay.REQUESTS,
            # `holdfast doctor` uses this key on a place that lacks the operator's.
            subjects.admin("inspect"),
            *_consume(subjects.EVENT_STREAM),
        ],
        subscribe=[
            subjects.PULSES,
            subjects.path_pulse("*", place, "*"),
            subjects.lease(place),
            subjects.admin("decider"),
            subjects.decider_admin(place),
            subjects.admin("inspect"),
            f"{relay.ASKED}>",
        ],
        relays_for=["reader", *OPERATORS],
        answers=True,
    )


def _notifier(place: str) -> Grant:
    stream, consumer = subjects.EVENT_STREAM, subjects.NOTIFIER_CONSUMER
    return Grant(
        publish=[
            subjects.EVENTS,
            f"$JS.API.STREAM.INFO.{stream}",
            f"$JS.API.STREAM.MSG.GET.{stream}",
            f"$JS.API.CONSUMER.DURABLE.CREATE.{stream}.{consumer}",
            f"$JS.API.CONSUMER.CREATE.{stream}.{consumer}",
            f"$JS.API.CONSUMER.CREATE.{stream}.{consumer}.>",
            f"$JS.API.CONSUMER.INFO.{stream}.{consumer}",
            f"$JS.API.CONSUMER.MSG.NEXT.{stream}.{consumer}",
            f"$JS.API.CONSUMER.UNPIN.{stream}.{consumer}",
            *_with_domain("ACK", f"{stream}.{consumer}.>"),
        ],
        subscribe=[
            subjects.EVENTS,
            subjects.admin("notifier"),
            subjects.admin(f"notifier-{place}"),
            subjects.audit(place),
        ],
        asked_by=["web@*", *OPERATORS],
    )


def _web(place: str) -> Grant:
    """Nothing for storage services, which accept a loss. A fence and a configuration go to the
    decider, which wants the operator's signature on them."""
    stream = subjects.EVENT_STREAM
    return Grant(
        publish=[
            subjects.EVENTS,
            subjects.admin("decider"),
            subjects.admin("notifier"),
            f"$JS.API.STREAM.INFO.{stream}",
            *_consume(stream),
        ],
        denied=_durable_consumers(),
        subscribe=[subjects.admin(f"web-{place}")],
        asked_by=[*OPERATORS],
    )


def _operator(_: str) -> Grant:
    stream = subjects.EVENT_STREAM
    return Grant(
        publish=[
            subjects.admin("*"),
            *_lead(stream),
            *_lead(OWNERSHIP_STREAM),
            *_lead(VOLUMES_STREAM),
            *_lead(subjects.STATE_STREAM),
            *_consume(stream),
            *(relay.ASKED + one for one in relay.READS),
        ],
        subscribe=[subjects.EVENTS, subjects.STATES, subjects.PULSES],
    )


def _reader(_: str) -> Grant:
    """Programs of others: listen, and send requests to the relay, never to JetStream itself."""
    return Grant(
        publish=[relay.ASKED + one for one in relay.REQUESTS],
        subscribe=[subjects.EVENTS, subjects.STATES],
    )


def _write(records: str) -> list[str]:
    # For 1.1.0: it tries the plain subject of a bucket first, and a denial there looks like
    # silence. Only the last values need both subjects otherwise.
    return [records, reserved.subject(records)]


def _lead(stream: str) -> list[str]:
    return [f"$JS.API.STREAM.{call}.{stream}" for call in ("INFO", "LEADER.STEPDOWN")]


def _administer(stream: str) -> list[str]:
    return [
        f"$JS.API.STREAM.{call}.{stream}"
        for call in ("INFO", "CREATE", "UPDATE", "LEADER.STEPDOWN")
    ]


def _consume(stream: str) -> list[str]:
    """Reading through consumers of one's own, flow control included."""
    return [
        f"$JS.API.CONSUMER.CREATE.{stream}.>",
        f"$JS.API.CONSUMER.INFO.{stream}.*",
        f"$JS.API.CONSUMER.MSG.NEXT.{stream}.*",
        *_with_domain("FC", f"{stream}.>"),
    ]


def _durable_consumers() -> list[str]:
    """Return the calls of `_consume` that would change the notifier's or the readers' consumer."""
    return [
        f"$JS.API.CONSUMER.{call}.{subjects.EVENT_STREAM}.{consumer}{rest}"
        for consumer in (subjects.NOTIFIER_CONSUMER, subjects.READER_CONSUMER)
        for call, rest in (("CREATE", ""), ("CREATE", ".>"), ("MSG.NEXT", ""))
    ]


def _with_domain(kind: str, subject: str) -> list[str]:
    """As nats-server 2.15 has it, and with domain and account in front, as it is to become."""
    return [f"$JS.{kind}.{subject}", f"$JS.{kind}.*.*.{subject}"]


_GRANTS = {
    "monitor": _monitor,
    "recovery": _recovery,
    "storage_replication": _storage_replication,
    "failover_decider": _failover_decider,
    "notifier": _notifier,
    "web": _web,
    "operator": _operator,
    "reader": _reader,
}
