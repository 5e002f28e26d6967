"""One step of the core in progress: the state and the effects so far."""

import msgspec

from holdfast.events import Draft, EventData
from holdfast.failover_decider.core.messages import Effect, Emit
from holdfast.failover_decider.core.state import Cause, GroupView, NodeView, State, Suspicion
from holdfast.ids import Mint, series
from holdfast.structs import replace


class Step(msgspec.Struct):
    """Gathers what one input leads to. It lives for one call of `decide` and is never kept."""

    state: State
    now: float
    mint: Mint
    effects: list[Effect] = msgspec.field(default_factory=list)

    def emit(
        self, data: EventData, entity: str, after: Cause | None = None, mint: Mint | None = None
    ) -> Cause:
        """Emit an event caused by `after`, or the root of a new incident; returns it as a cause."""
        draft = Draft(
            id=(mint or self.mint)(),
            data=data,
            entity=entity,
            incident=after.incident if after else None,
            cause=after.cause if after else None,
        )
        self.effects.append(Emit(draft))
        return Cause(draft.correlation, draft.id)

    def owed_ids(self, first: str | msgspec.UnsetType) -> Mint:
        """Gives the ids of the events that a written value owes."""
        return series(first) if first else self.mint

    def do(self, effect: Effect) -> None:
        """Ask the shell for a side effect."""
        self.effects.append(effect)

    def node(self, name: str) -> NodeView:
        """The view of a configured node."""
        return self.state.nodes[name]

    def group(self, name: str) -> GroupView:
        """The view of a configured group."""
        return self.state.groups[name]

    def set_node(self, view: NodeView) -> None:
        """Replace one node's view."""
        self.state = replace(self.state, nodes={**self.state.nodes, view.node: view})

    def set_group(self, view: GroupView) -> None:
        """Replace one group's view."""
        self.state = replace(self.state, groups={**self.state.groups, view.group: view})

    def set_suspicion(self, node: str, suspicion: Suspicion | None) -> None:
        """Replace the suspicion of one node."""
        self.set_node(replace(self.node(node), suspicion=suspicion))

    def records_loaded(self) -> None:
        """From now on an absent record is one that does not exist."""
        self.state = replace(self.state, records_loaded=True)

    def set_windows(self, open_now: frozenset[str]) -> None:
        """Replace the groups whose failback window is open."""
        self.state = replace(self.state, windows=open_now)
