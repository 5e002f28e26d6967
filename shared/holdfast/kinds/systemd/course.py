"""Tells from systemd's signals why a unit has ended. Pure.

A query comes too late for that: with a short `RestartSec=`, the unit runs again before it is asked.
"""

from collections.abc import Mapping
from enum import Enum
from typing import Any

_UP = ("active", "reloading")


class Ending(Enum):
    """Why a unit's last run has ended."""

    UNSEEN = "it has not ended since it is watched"
    ORDERED = "a job has stopped it"
    ITSELF = "it has exited in order, or has reached its `RuntimeMaxSec=`"
    CRASHED = "it has ended with an error, or its start has failed"


class Course:
    """The history of one watched unit."""

    def __init__(self) -> None:
        self.ending = Ending.UNSEEN
        self._crashes = 0
        self._state, self._failing = "active", False
        self._stop_job = self._crashed = False
        self._waited = False
        """Whether it was last seen to wait for its `RestartSec=`, if it is inactive now."""

    def hear(self, changed: Mapping[str, Any]) -> None:
        """Take the properties of one signal. systemd sends a change's `Result` before its state."""
        if "Result" in changed:
            self._result(changed["Result"])
        if "ActiveState" in changed:
            state, job = changed["ActiveState"], changed.get("Job", (0,))[0] != 0
            self._enter(state, job=job)
            if state != "inactive":
                self._waited = changed.get("SubState") == "auto-restart"
            elif self._waited and not job:  # only a stop ends that wait without a new start
                self.ending = Ending.ORDERED

    def is_being_stopped(self) -> None:
        """Take a query's finding that a job stops the unit, unless a signal has told more."""
        if self.ending is Ending.UNSEEN:
            self._enter("deactivating", job=True)

    def take_crashes(self) -> int:
        """Return how often the unit has crashed since the last call."""
        crashes, self._crashes = self._crashes, 0
        return crashes

    def _result(self, result: str) -> None:
        # Many programs exit with an error when they are told to stop, and a unit that is active
        # times out only by `RuntimeMaxSec=`.
        expected = self._stop_job or (result, self._state) == ("timeout", "active")
        if result != "success" and not self._failing and not expected:
            self._crashes += 1
            self._crashed, self.ending = True, Ending.CRASHED
        self._failing = result != "success"

    def _enter(self, state: str, *, job: bool) -> None:
        before, self._state = self._state, state
        if state in _UP:
            # The job of a stop is queued while the unit is active. A reload changes the state.
            self._stop_job, self._crashed = job and before == state == "active", False
        elif before in _UP and not self._crashed:
            self._stop_job |= job and state == "deactivating"
            self.ending = Ending.ORDERED if self._stop_job else Ending.ITSELF
        elif job and state == "deactivating" and before == "activating":
            self._stop_job, self.ending = True, Ending.ORDERED
        if state == "activating":
            self._stop_job = False
