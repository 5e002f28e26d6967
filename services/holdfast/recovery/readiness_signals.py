"""What is on record of a node's readiness for each group: that it is lost, and that it is back."""

from collections.abc import Callable, Mapping

from holdfast.events import Draft, Health, Layer
from holdfast.events.fields import READINESS_PROBE, group_entity
from holdfast.events.health import HealthSignal
from holdfast.ids import uuid7
from holdfast.recovery.readiness import Readiness


class ReadinessSignals:
    """Says each change once. `record` takes an event."""

    def __init__(self, node: str, record: Callable[[Draft], object]) -> None:
        self._node, self._record = node, record
        self._told: dict[str, tuple[Health, Draft]] = {}
        """The last signal about each group that this node is not ready for."""

    def see(self, groups: Mapping[str, Readiness]) -> None:
        """How every group stands now."""
        self._told = {name: told for name, told in self._told.items() if name in groups}
        for name, readiness in groups.items():
            self._see(name, readiness.health, readiness.unable or readiness.obstacle)

    def _see(self, group: str, health: Health, why: str) -> None:
        previous, before = self._told.get(group, (Health.OK, None))
        if health in (previous, Health.UNKNOWN):
            return
        ready = f"is not ready to run it: {why}" if why else "is ready to run it again"
        signal = HealthSignal(
            layer=Layer.APPLICATION,
            node=self._node,
            observer=self._node,
            probe=READINESS_PROBE,
            state=health,
            previous=previous,
            reason=f"{self._node} {ready}"[:1000],
        )
        draft = Draft(
            id=uuid7(),
            data=signal,
            entity=group_entity(group),
            incident=before.correlation if before else None,
            cause=before.id if before else None,
        )
        self._record(draft)
        if why:
            self._told[group] = health, draft
        else:
            del self._told[group]
