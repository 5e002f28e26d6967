"""Up to when each copy at another site has every write, and the probe `distant-lag`.

The primary measures that time. Every member hears it in the primary's pulses, so the next primary
knows it after a failover, and the distant host after the loss of the main site.
"""

from holdfast import clock
from holdfast.events import Health
from holdfast.probes import ProbeName
from holdfast.storage_replication.control import State
from holdfast.storage_replication.core.signals import Observation
from holdfast.storage_replication.shell.replicated.local_copy import LocalCopy
from holdfast.storage_replication.shell.reports import Reports
from holdfast.structs import replace
from holdfast.timing import wall_seconds
from holdfast.volumes import VolumeRecord
from holdfast.wire.volumes import VolumePulse

DEFAULT_LIMIT = 60.0


class DistantCopies:
    """Of one volume, as this node knows them."""

    def __init__(self, copy: LocalCopy, reports: Reports) -> None:
        self._copy, self._reports = copy, reports
        self._complete: dict[str, tuple[str, float]] = {}
        """By member, that time on the primary's wall clock and on this node's monotonic clock.
        Replaced as a whole, since the gauges read it in a thread."""

    @property
    def complete_at(self) -> dict[str, str]:
        """Return the wall time up to which each member has every write."""
        return {name: at for name, (at, _) in self._complete.items()}

    def recall(self, stored: dict[str, str]) -> None:
        """Take the times from before a restart for the members of which nothing newer is known."""
        for name in stored.keys() - self._complete.keys():
            self._note(name, stored[name], wall_seconds(stored[name], clock.wall_time()))

    def _note(self, name: str, at: str, ago: float) -> None:
        self._complete = self._complete | {name: (at, clock.monotonic() - ago)}

    def measure(self, record: VolumeRecord, state: State) -> None:
        """As the primary. A resync does not count before its end: a rescue would undo it."""
        limit = self._copy.config.distant_lag or DEFAULT_LIMIT
        for name in self._copy.distant:
            member, known = state.members.get(name), record.members.get(name)
            if member is not None and member.phase == "streaming":
                self._note(name, clock.wall_time_ago(member.lag_seconds), member.lag_seconds)
            elif known is None or not known.counted:
                self._complete = {n: at for n, at in self._complete.items() if n != name}
            problem = (
                f"a rescue on {name} would lose more than the last {limit:g} s: check that host "
                "and the link to it, or raise `distant_lag`"
            )
            seen = Observation(
                volume=record.volume,
                epoch=state.epoch,
                probe=ProbeName.DISTANT_LAG.of(name),
                state=Health.DEGRADED,
                about=name,
                well=f"the copy on {name} is no longer beyond `distant_lag`",
            )
            self._reports.observe(seen, problem if self.losses().get(name, 0.0) > limit else "")

    def hear(self, pulse: VolumePulse) -> None:
        """Another member's pulse."""
        for member in pulse.members:
            if member.complete_at:
                self._note(member.node, member.complete_at, member.rescue_loses or 0.0)

    def losses(self) -> dict[str, float]:
        """By distant member, the seconds whose writes it may lack."""
        known, now = self._complete, clock.monotonic()
        return {name: now - known[name][1] for name in self._copy.distant if name in known}

    def shown(self, pulse: VolumePulse) -> VolumePulse:
        """This node's pulse with these times."""
        losses = self.losses() if self._copy.distant else {}
        members = [
            replace(one, complete_at=self.complete_at[one.node], rescue_loses=losses[one.node])
            if one.node in losses
            else one
            for one in pulse.members
        ]
        return replace(pulse, members=members)
