"""`holdfast health`: each layer of a node from hardware to application, and the cause."""

import asyncio
import re
from collections.abc import Iterator

from cyclopts import App
from rich.text import Text

from holdfast.client import layers
from holdfast.client.configurations import newest
from holdfast.client.connection import DEFAULT_CLUSTER, Which, connected
from holdfast.client.layers import HealthReport, LayerHealth, NamedCause, ProbeHealth, Scope
from holdfast.client.leader import read_status
from holdfast.client.observations import read_observations
from holdfast.client.terminal import Console, print_json
from holdfast.console.commands.health_explain import explain
from holdfast.errors import HoldfastError
from holdfast.events.fields import node_entity
from holdfast.probes import ProbeName, explanatory
from holdfast.wire import StatusReply

SEEN_WIDTH = 100
"""Characters of a layer's line for the results that are ok. `--json` has them all."""
_COLOURS = {"failing": "bold red", "warn": "yellow", "unknown": "yellow", "ok": "green"}
_OF_HOLDFAST = (
    ProbeName.LINKS,
    ProbeName.PEERS,
    ProbeName.PATHS,
    ProbeName.CLUSTER_FILE,
    ProbeName.CERTIFICATES,
)
"""Probes about Holdfast itself, whose good results come last in a line."""
_THRESHOLD = re.compile(r" \(degraded from [^)]*\)$")

app = App(name="health")
app.command(explain)


@app.default
async def health(
    name: str | None = None, /, *, json: bool = False, which: Which = DEFAULT_CLUSTER
) -> int:
    """Show each layer from hardware to application, and the cause of what is wrong.

    A layer is `ok`, `warn`, `failing` or `unknown`. It is `unsupported` if the machine lacks it.

    The command exits with 0 if all is healthy, 1 if it shows something that `holdfast status`
    treats as a problem, and 2 if no decider answers.

    Parameters
    ----------
    name
        A node, or a group to show on its current node. The default is every node. Write `node/NAME`
        or `group/NAME` if both exist, or if the name is `explain`.
    json
        Print every probe's result as JSON.
    """
    where = which.find()
    async with connected(where) as bus:
        status = await read_status(bus)
        scope = _scope(name, status)
        cluster = await newest(bus, where.cluster, status.configuration)
        shown = layers.within(status, cluster, scope)
        live = [node.node for node in shown.nodes if node.state == "alive"]
        answers = await asyncio.gather(*(read_observations(bus, node) for node in live))
    report = layers.report(status, cluster, scope, dict(zip(live, answers, strict=True)))
    console = Console(soft_wrap=True)
    if json:
        print_json(report)
    else:
        console.print(Text("\n").join(render(report)))
    return 1 if layers.wrong(shown) else 0


def _scope(name: str | None, status: StatusReply) -> Scope:
    if not name:
        return Scope()
    known = {f"node/{one.node}": Scope(node=one.node) for one in status.nodes}
    known |= {f"group/{one.group}": Scope(group=one.group) for one in status.groups}
    meant = [full for full in known if name in (full, full.partition("/")[2])]
    if len(meant) == 1:
        return known[meant[0]]
    problem = "both a node and a group have this name" if meant else "no such node or group"
    raise HoldfastError(problem, place=name, cure=f"name one of {', '.join(meant or known)}")


def render(report: HealthReport) -> Iterator[Text]:
    """The lines for people."""
    for number, node in enumerate(report.nodes):
        groups = [one for one in report.groups if one.node == node.node]
        owns = f", owner of {', '.join(one.group for one in groups)}" if groups else ""
        yield Text.assemble("\n" if number else "", "node ", (node.node, "bold"), owns)
        for layer in node.layers:
            yield _line(layer.layer, layer.state, _summary(layer, node.node))
        for layer in node.layers:
            for one in _findings(layer):
                at_fault = one.object or one.entity
                yield _line("finding", one.state, f"{at_fault} ({one.probe}): {one.reason}")
        own = [one for one in groups if one.diagnosis and one.diagnosis != node.diagnosis]
        if node.diagnosis or not own:
            yield _cause(node.diagnosis, node.node)
        yield from (_cause(one.diagnosis, one.group) for one in own)
    for group in report.groups:
        if group.node is None:
            yield Text(f"group {group.group} has no owner: see `holdfast status`")


def _findings(layer: LayerHealth) -> list[ProbeHealth]:
    return [one for one in layer.probes if one.state not in ("ok", "unsupported")]


def _summary(layer: LayerHealth, node: str) -> str:
    """The probes with findings, else what was seen; then what the machine lacks."""
    found = ", ".join(dict.fromkeys(one.probe for one in _findings(layer)))
    ordered = sorted(
        layer.probes,
        key=lambda one: (one.probe in _OF_HOLDFAST, explanatory(one.probe)),
    )
    sound = list(dict.fromkeys(_seen(one, node) for one in ordered if one.state == "ok"))
    fitting = 1
    while fitting < len(sound) and len("; ".join(sound[: fitting + 1])) <= SEEN_WIDTH:
        fitting += 1
    more = f"{len(sound) - fitting} more ok" if len(sound) > fitting else ""
    parts = [found] if found else [*sound[:fitting], more]
    return "; ".join(filter(None, [*parts, *_lacking(layer, node), layer.note]))


def _lacking(layer: LayerHealth, node: str) -> Iterator[str]:
    """The unsupported probes of each entity."""
    lacking = [one for one in layer.probes if one.state == "unsupported"]
    for entity in dict.fromkeys(one.entity for one in lacking):
        own = [one for one in lacking if one.entity == entity]
        names = ", ".join(one.probe for one in own)
        if entity != node_entity(node):
            yield f"unsupported for {entity.partition('/')[2]}: {names}"
        elif layer.state != "unsupported":
            yield f"unsupported: {names}"
        else:
            yield f"{names}: {own[0].reason}" if len({one.reason for one in own}) == 1 else names


def _seen(one: ProbeHealth, node: str) -> str:
    reason = _THRESHOLD.sub("", one.reason)
    if one.entity == node_entity(node):
        return reason if one.probe.rpartition("-")[2] in reason else f"{one.probe}: {reason}"
    return f"{one.entity.partition('/')[2]}: {reason}"


def _cause(cause: NamedCause | None, of: str) -> Text:
    if cause is None:
        return _line("cause", "none", "")
    return _line("cause", cause.cause, f"{of}: {cause.reason}; response: {cause.response}")


def _line(label: str, state: str, text: str) -> Text:
    """Reasons hold the words of devices and guests, so control characters become spaces."""
    printable = "".join(c if c.isprintable() else " " for c in text)
    line = Text.assemble(
        f"  {label:<12}", (f"{state:<11}", _COLOURS.get(state, "")), " ", printable
    )
    line.rstrip()
    return line
