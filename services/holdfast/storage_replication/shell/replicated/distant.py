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
        self.complete_at: dict[str, str] = {}
        """Wall time by member. Replaced as a whole, since the gauges read it in a thread."""

    def measure(self, record: VolumeRecord, state: State) -> None:
        """As the primary. A resync does not count before its end: a rescue would undo it."""
        limit = self._copy.config.distant_lag or DEFAULT_LIMIT
        for name in self._copy.distant:
            member, known = state.members.get(name), record.members.get(name)
            if member is not None and member.phase == "streaming":
                self.complete_at = self.complete_at | {
                    name: clock.wall_time_ago(member.lag_seconds)
                }
            elif known is None or not known.counted:
                self.complete_at = {n: at for n, at in self.complete_at.items() if n != name}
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
        told = {one.node: one.complete_at for one in pulse.members if one.complete_at}
        self.complete_at = self.complete_at | told

    def losses(self) -> dict[str, float]:
        """By distant member, the seconds whose writes it may lack."""
        now, known = clock.wall_time(), self.complete_at
        return {
            name: wall_seconds(known[name], now) for name in self._copy.distant if name in known
        }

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
