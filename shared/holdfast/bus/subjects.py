"""Every NATS subject Holdfast uses, in one place (the bus contract, docs/architecture.md).

Each family has exactly one token after its prefix. The exceptions: states name the kind of an
entity and its name, commands name the node and the service, and pulses sent over one path name the
listener's place and the network.
Tokens are names of the cluster file or of events, so `config` refuses names that are not a token.
"""

EVENTS = "ha.events.*"
EVENT_STREAM = "HA_EVENTS"
READER_CONSUMER = "reader"
NOTIFIER_CONSUMER = "notifier"
"""Durable, for the programs that connect as `reader`: it remembers what they have acknowledged."""
STATES = "ha.state.*.*"
STATE_STREAM = "HA_STATE"
PULSES = "ha.pulse.*"
LEADER_ELECTED = "$JS.EVENT.ADVISORY.STREAM.LEADER_ELECTED.*"
"""JetStream's notice that the stream in the last token has a new leader."""

OWNERSHIP_BUCKET = "ha_ownership"
VOLUMES_BUCKET = "ha_volumes"


def event(name: str) -> str:
    """The subject of one event type, `ha.events.<name>`."""
    return f"ha.events.{name}"


def state(entity: str) -> str:
    """The last value of an entity, `group/web`: `ha.state.group.web`."""
    kind, _, name = entity.partition("/")
    return f"ha.state.{kind}.{name}"


def stream_of(subject: str) -> str:
    """The stream that stores an event, a state or the key of a bucket."""
    if "$KV." in subject:
        return f"KV_{subject.partition('$KV.')[2].partition('.')[0]}"
    return STATE_STREAM if "ha.state." in subject else EVENT_STREAM


def pulse(node: str) -> str:
    """Heartbeats of one node, from its monitor and from its recovery service."""
    return f"ha.pulse.{node}"


def path_pulse(node: str, place: str, network: str) -> str:
    """Heartbeats of one node for the listeners at one place, sent there over one network.

    Only that place's nats-server has listeners, so no route carries it to where it was not sent.
    """
    return f"ha.pulse.{node}.{place}.{network}"


def lease(voter: str) -> str:
    """Where one voter takes lease requests."""
    return f"ha.lease.{voter}"


def command(node: str, service: str) -> str:
    """Where one node's service takes orders."""
    return f"ha.commands.{node}.{service}"


def flush(node: str) -> str:
    """Where one node's recovery is asked to flush a group. For 1.1.0: it does not listen."""
    return command(node, "flush")


def admin(service: str) -> str:
    """Where operators' requests go; whoever leads answers."""
    return f"ha.admin.{service}"


def is_admin(subject: str) -> bool:
    """Return whether the subject carries operators' requests, and not messages between services."""
    return subject.startswith(admin(""))


def storage_admin(node: str) -> str:
    """Where operators' requests to one node's storage service go."""
    return f"ha.admin.storage-{node}"


def recovery_admin(node: str) -> str:
    """Where operators' requests to one node's recovery go."""
    return f"ha.admin.recovery-{node}"


def decider_admin(place: str) -> str:
    """Where operators ask one decider for its logs. No other one hears the signed request."""
    return f"ha.admin.decider-{place}"


def audit(place: str) -> str:
    """Where `holdfast audit` asks one place's notifier."""
    return f"ha.admin.audit-{place}"


def notifier_admin(place: str) -> str:
    """Where operators' requests to one place's notifier go."""
    return f"ha.admin.notifier-{place}"
