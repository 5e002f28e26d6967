"""Runs the rules also for the groups at rest, and fails if skipping them would change anything."""

import pytest

from holdfast.failover_decider.core import decide
from holdfast.failover_decider.core.moves import phases
from holdfast.failover_decider.core.rules.rest import at_rest
from holdfast.failover_decider.status.summary import summaries


@pytest.fixture
def resting(monkeypatch):
    """The last view at rest of each group."""
    real, seen = phases.advance, {}

    def advance(step, group):
        state, effects, view = step.state, len(step.effects), step.group(group)
        real(step, group)
        if at_rest(state, view):
            seen[group] = view
            assert (step.state is state, step.effects[effects:]) == (True, [])
            one = next(summaries(state, step.now, state.groups.keys() - {group}))
            assert (one.state, one.reason, one.command, one.unwanted) == ("active", "", "", False)

    monkeypatch.setattr(decide, "at_rest", lambda *_: False)
    monkeypatch.setattr(phases, "advance", advance)
    return seen
