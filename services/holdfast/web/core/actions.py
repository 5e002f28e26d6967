"""What can be done from the page: each action's command, its question to whatif, and the answer."""

import shlex
from typing import Annotated, Any, Literal

import msgspec
from msgspec import Meta

from holdfast.client import arguments
from holdfast.errors import HoldfastError
from holdfast.events.fields import Epoch, Name
from holdfast.wire.requests import Seen

LONGEST = 31 * 86_400
_LASTING = ("drain", "maintenance_on", "acknowledge")
_WITH_REASON = ("maintenance_on", "acknowledge")


class Action(
    msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True
):
    """A request from the page. Maintenance without `group` and `node` is of the cluster."""

    kind: Literal["switchover", "drain", "maintenance_on", "maintenance_off", "acknowledge"]
    group: Name | None = None
    node: Name | None = None
    incident: Name | None = None
    lasts: Annotated[str, Meta(max_length=40)] = ""
    reason: Annotated[str, Meta(max_length=arguments.LONGEST_REASON)] = ""
    seen: Seen | None = None
    """Of a switchover: where the page showed the group when the person opened the dialog."""
    seen_groups: dict[Name, Epoch] | None = None
    """Of a drain: likewise the host's groups."""

    @property
    def seconds(self) -> float:
        """How long it is to last. Raises HoldfastError."""
        return arguments.duration(self.lasts, "--for", LONGEST)

    @property
    def why(self) -> str:
        """The reason on one line, without control characters."""
        return " ".join("".join(c if c.isprintable() else " " for c in self.reason).split())


class Offer(msgspec.Struct, frozen=True, kw_only=True):
    """A button. The page asks for a duration if the action has one, and for a reason."""

    label: str
    action: Action
    command: str


class Preview(msgspec.Struct, frozen=True, kw_only=True):
    """What would happen. `harm`: the action would be refused, or leave a group unserved."""

    lines: list[str]
    harm: list[str] = []
    refused: bool = False
    """The leader would refuse the action as a whole."""
    command: str = ""
    """The `holdfast whatif` that says the same in full."""


def offer(label: str, action: Action) -> Offer:
    """With the duration that the commands take by default."""
    if action.kind in _LASTING:
        action = msgspec.structs.replace(action, lasts="2h")
    return Offer(label=label, action=action, command=command(action))


def check(action: Action, *, complete: bool = True) -> None:
    """`complete`: also what a person fills in. Raises HoldfastError."""
    needed = {"switchover": "group", "drain": "node", "acknowledge": "incident"}.get(action.kind)
    if needed and getattr(action, needed) is None:
        raise HoldfastError(f"names no {needed}", place=action.kind, cure="name one")
    if action.kind.startswith("maintenance") and action.group and action.node:
        raise HoldfastError("names a node and a group", place=action.kind, cure="name one of them")
    if complete and action.kind in _LASTING:
        arguments.duration(action.lasts, "--for", LONGEST)
    if complete and action.kind in _WITH_REASON and not action.why:
        raise HoldfastError("is missing", place="--reason", cure="say why, for the record")


def command(action: Action) -> str:
    """The command line that does the same."""
    about = (
        ["--group", action.group]
        if action.group
        else ["--node", action.node]
        if action.node
        else []
    )
    by_kind: dict[str, list[str | None]] = {
        "switchover": ["switchover", action.group, *(["--to", action.node] if action.node else [])],
        "drain": ["node", "drain", action.node],
        "maintenance_on": ["maintenance", "on", *about],
        "maintenance_off": ["maintenance", "off", *about],
        "acknowledge": ["ack", action.incident],
    }
    words = by_kind[action.kind]
    if action.kind in _LASTING:
        words += ["--for", action.lasts]
    if action.why and action.kind != "maintenance_off":
        words += [f"--reason={action.why}"] if action.why[0] == "-" else ["--reason", action.why]
    return shlex.join(["holdfast", *(word or "" for word in words)])


def question(action: Action) -> str | None:
    """For `holdfast whatif`; None if the action changes nothing that deciders know."""
    about = (
        f" group {action.group}" if action.group else f" node {action.node}" if action.node else ""
    )
    return {
        "switchover": f"switchover {action.group}" + (f" to {action.node}" if action.node else ""),
        "drain": f"drain {action.node}",
        "maintenance_on": f"maintenance on{about}",
        "maintenance_off": f"maintenance off{about}",
    }.get(action.kind)


def preview(action: Action, answer: dict[str, Any] | None) -> Preview:
    """`answer`: that of whatif to the action's question."""
    if answer is None:
        return Preview(lines=["The reminders pause for that time. Nothing in the cluster changes."])
    asked = shlex.join(["holdfast", "whatif", answer["question"]])
    if answer["answer"] != "begun":
        return Preview(lines=[], harm=[answer["answer"]], refused=True, command=asked)
    refused = {one["group"]: one["reason"] for one in answer["refusals"]}
    live = {one["group"] for one in answer["decisions"] if one["live"]}
    lines, harm, stops = [], [], False
    for end in answer["groups"]:
        name, before, owner = end["group"], end["before"], end["owner"]
        if before is None and not end["served"]:
            continue  # the action changes nothing for a group that runs nowhere
        if not end["served"]:
            harm.append(f"{name} would not be served: {end['reason'] or end['phase']}")
        elif owner != before:
            way = f"moves from {before} to {owner}" if before else f"starts on {owner}"
            lines.append(
                f"{name} {way}" + " by live migration, with a short pause" * (name in live)
            )
            stops |= name not in live
        elif name in refused or (action.kind == "drain" and owner == action.node):
            harm.append(f"{name} would stay on {owner}: {refused.get(name, 'it cannot move')}")
    if not lines:
        lines.append("No group starts or moves.")
    elif stops and action.kind in ("switchover", "drain"):
        other = "Each other group" if live else "A group"
        lines.append(f"{other} does not serve between its stop and its start.")
    if action.kind == "maintenance_on":
        what = action.group or (f"what runs on {action.node}" if action.node else "any group")
        lines.append(f"For that time, Holdfast does not act on a failure of {what}.")
    if answer["missing"]:
        lines.append(f"Taken for lost, since they do not answer: {', '.join(answer['missing'])}")
    return Preview(lines=lines, harm=harm, command=asked)
