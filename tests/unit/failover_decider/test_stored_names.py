"""The names under which the input journal stores inputs and effects."""

from typing import get_args

from holdfast.failover_decider.core.messages import Effect, Input
from holdfast.failover_decider.inputs.codec import EFFECTS, INPUTS

RELEASED_INPUTS = """
Tick FenceAsked GroupAsked StandingAsked StandingSeen StandingWritten Windows ScheduleAsked
WallTime Configured Recording PulseHeard LeaderSeen VoteReceived RecordSeen RecordSpoiled
RecordsLoaded BucketsChecked WriteDone FenceDone DevicesChecked OrderAnswered LeadAsked
HandsLooked
"""
RELEASED_EFFECTS = """
Answer Emit AskVoters Write WriteStanding TellHands RunFence CheckDevices SendOrder AskHands
PrepareStreams MoveStreamLeaders Reject
"""


def test_released_names_stay():
    assert set(RELEASED_INPUTS.split()) <= set(INPUTS)
    assert set(RELEASED_EFFECTS.split()) <= set(EFFECTS)


def test_every_input_and_effect_has_one_name():
    assert sorted(INPUTS.values(), key=repr) == sorted(get_args(Input), key=repr)
    assert sorted(EFFECTS.values(), key=repr) == sorted(get_args(Effect), key=repr)
