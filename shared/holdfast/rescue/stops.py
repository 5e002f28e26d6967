"""The groups that an operator has stopped, as this machine's decider last saw them.

The ownership records cannot be read without a majority, which is when this file is needed.
"""

from pathlib import Path

import msgspec

from holdfast.errors import HoldfastError
from holdfast.rescue import files

STOPS = "failover_decider/stops.json"
"""The file's path in the state folder."""


class Stops(msgspec.Struct, frozen=True):
    """The operator's reason, which may be empty, for each stopped group."""

    reasons: dict[str, str] = {}

    def describe(self, group: str) -> str:
        """Say that the group was stopped, and why."""
        reason = self.reasons[group]
        return f"an operator has stopped {group}" + (f" ({reason})" if reason else "")


def read_stops(state: Path) -> Stops:
    """Return the stored stops. A damaged file must not prevent a rescue, so it counts as empty."""
    try:
        return files.load(state / STOPS, Stops) or Stops()
    except HoldfastError:
        return Stops()
