"""What the leader sees, as gauges. They are read from another thread: the state never changes."""

from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING

from holdfast.clock import monotonic
from holdfast.failover_decider.standings.seen import SeenGroup, SeenNode, seen
from holdfast.failover_decider.state import State
from holdfast.telemetry.metrics import GROUP, NODE

if TYPE_CHECKING:
    from holdfast.telemetry.otlp import Telemetry

Values = Iterable[tuple[float, dict[str, str]]]


def measure(telemetry: "Telemetry", state: Callable[[], State]) -> None:
    """Report them from now on."""

    def groups() -> Values:
        for one in _seen(state()):
            if isinstance(one, SeenGroup):
                node = one.node if one.state == "active" else None
                yield int(node is not None), {GROUP: one.group} | ({NODE: node} if node else {})

    def nodes() -> Values:
        for one in _seen(state()):
            if isinstance(one, SeenNode):
                yield int(one.state == "alive"), {NODE: one.node}

    telemetry.gauges("holdfast.group.active", "{group}", groups)
    telemetry.gauges("holdfast.node.up", "{node}", nodes)
    telemetry.gauge("holdfast.leader", "{leader}", lambda: int(state().leading))


def _seen(state: State) -> Iterable[SeenGroup | SeenNode | object]:
    return seen(state, monotonic()) if state.leading else ()
