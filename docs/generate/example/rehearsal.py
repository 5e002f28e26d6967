"""The part of the example story in which a standby rehearses the group."""

from docs.generate.example.recorder import Recorder
from holdfast.events.rehearsals import RehearsalFinished, RehearsalStarted, Step


def a_standby_rehearses(record: Recorder) -> None:
    """Alpha rehearses `ledger` on its schedule, and passes."""
    begun = RehearsalStarted(group="ledger", node="alpha", trigger="schedule")
    started = record("alpha", "recovery", begun)
    record.wait(3.5)
    finished = RehearsalFinished(
        group="ledger",
        node="alpha",
        outcome="passed",
        took=3.5,
        answered_after=1.9,
        untried=["the real network", "fencing"],
        steps=[
            Step(name="prepare", began=0.0, took=1.6),
            Step(name="start server", began=1.6, took=1.9),
        ],
    )
    record("alpha", "recovery", finished, started)
