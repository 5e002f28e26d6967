"""The decider's world, with the states and incidents that its leader publishes."""

from datetime import UTC, datetime
from typing import Any

from holdfast.events import EventData
from holdfast.events.standings import GroupState
from holdfast.failover_decider.core.messages import Input
from holdfast.failover_decider.status.events import publications
from holdfast.failover_decider.status.summary import ChangeTracker, GroupSummary
from tests.support.decider_world import World, cluster


class PublishingWorld(World):
    """Every leader tells what it sees; what was told last outlives it."""

    def __init__(self, **more: Any) -> None:
        self.published: list[EventData] = []
        self.last: dict[str, EventData] = {}
        self.leader_saw = ("", ChangeTracker())
        super().__init__(cluster(**more))

    def feed(self, name: str, happened: Input) -> None:
        super().feed(name, happened)
        state = self.deciders[name]
        if state is None or not state.leading or not state.records_loaded:
            return
        if self.leader_saw[0] != name:
            self.leader_saw = (name, ChangeTracker())
        for one in self.leader_saw[1].changes(state, self.now):
            incident = f"incident/{one.group}" if isinstance(one, GroupSummary) else ""
            last = self.last.get(one.entity), self.last.get(incident)
            for each in publications(one, *last, self.wall(), self.mint()):
                self.published.append(each.data)
                self.last[each.keep] = each.data

    def mint(self) -> str:
        """Ids that tell the virtual time, as real ones tell the wall time."""
        stamp = f"{round(self.now * 1000):012x}"
        return f"{stamp[:8]}-{stamp[8:]}{super().mint()[13:]}"

    def wall(self) -> str:
        now = datetime.fromtimestamp(self.now, UTC)
        return now.isoformat(timespec="microseconds").replace("+00:00", "Z")

    def of(self, *kinds: type) -> list[Any]:
        return [data for data in self.published if isinstance(data, kinds)]

    def standings(self) -> list[tuple[str, str | None]]:
        return [(data.state, data.node) for data in self.of(GroupState)]
