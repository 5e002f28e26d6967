"""What may be asked of `holdfast whatif`, as text. Pure."""

from typing import Literal

import msgspec

from holdfast.config import machines
from holdfast.config.model import ClusterFile
from holdfast.errors import HoldfastError
from holdfast.events.policies import Scope

GRAMMAR = (
    "node NODE lost",
    "node NODE silent",
    "network partition NODE",
    "witness PLACE lost",
    "machine MACHINE fails",
    "group GROUP fails",
    "switchover GROUP [to NODE]",
    "stop GROUP",
    "start GROUP [on NODE]",
    "drain NODE",
    "maintenance on|off [node NODE|group GROUP]",
    "config FILE",
)
"""`silent`, or a partition: it goes on, but nobody hears it, and its fence device says `on`."""


class BadQuestion(HoldfastError):
    """Not in the grammar, or about something that the cluster file does not have."""


class Question(msgspec.Struct, frozen=True, kw_only=True):
    """One change, made to the cluster all at once."""

    change: (
        Literal["lost", "silent", "machine", "fails", "switchover", "stop", "start", "config"]
        | Literal["drain", "on", "off"]
    )
    """`on`, `off`: maintenance of `scope`."""
    subject: str
    """A place, a machine, a group, a cluster, or a cluster file."""
    target: str | None = None
    scope: Scope = Scope.NODE


def parse(text: str, cluster: ClusterFile) -> Question:
    """The question that a text asks. Raises BadQuestion."""
    match text.split():
        case ["node", name, "lost" | "silent" as change]:
            return Question(change=change, subject=_node(text, name, cluster))
        case ["network", "partition", name]:
            return Question(change="silent", subject=_node(text, name, cluster))
        case ["witness" | "place", name, "lost"]:
            return Question(change="lost", subject=_known(text, name, "place", cluster.places()))
        case ["machine", name, "fails" | "lost"]:
            known = {machines.machine_of(cluster, place): True for place in cluster.places()}
            return Question(change="machine", subject=_known(text, name, "machine", known))
        case ["group", name, "fails"]:
            return Question(change="fails", subject=_group(text, name, cluster))
        case ["switchover" | "stop" | "start" as change, name]:
            return Question(change=change, subject=_group(text, name, cluster))
        case ["switchover", name, "to", node]:
            target = _node(text, node, cluster)
            return Question(change="switchover", subject=_group(text, name, cluster), target=target)
        case ["start", name, "on", node]:
            target = _node(text, node, cluster)
            return Question(change="start", subject=_group(text, name, cluster), target=target)
        case ["drain", name]:
            return Question(change="drain", subject=_node(text, name, cluster))
        case ["maintenance", "on" | "off" as change]:
            return Question(change=change, subject=cluster.cluster.name, scope=Scope.CLUSTER)
        case ["maintenance", "on" | "off" as change, "node", name]:
            return Question(change=change, subject=_node(text, name, cluster))
        case ["maintenance", "on" | "off" as change, "group", name]:
            return Question(change=change, subject=_group(text, name, cluster), scope=Scope.GROUP)
        case ["config", *words] if words:
            return Question(change="config", subject=" ".join(words))
    raise BadQuestion(
        "this question is not understood",
        place=repr(text),
        cure="ask one of: " + "; ".join(GRAMMAR),
    )


def _node(text: str, name: str, cluster: ClusterFile) -> str:
    return _known(text, name, "node", cluster.nodes)


def _group(text: str, name: str, cluster: ClusterFile) -> str:
    return _known(text, name, "group", cluster.groups)


def _known(text: str, name: str, kind: str, known: object) -> str:
    assert isinstance(known, dict)
    if name not in known:
        raise BadQuestion(
            f"there is no {kind} {name} in the cluster file",
            place=repr(text),
            cure=f"one of: {', '.join(known)}",
        )
    return name
