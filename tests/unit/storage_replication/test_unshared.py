"""The count of the writes that only one copy has."""

from datetime import UTC, datetime

from holdfast.rescue.copies import Unshared
from holdfast.storage_replication.control import MemberState, State
from holdfast.storage_replication.core.unshared import advance
from holdfast.volumes import VolumeRecord

TIMES = [datetime(2027, 1, 1, 0, 0, second, tzinfo=UTC) for second in range(0, 20, 2)]
KNOWN = {"beta": Unshared(since=TIMES[0], until=TIMES[0], size=7)}


def state(written, phase="away", **more):
    member = MemberState(connected=False, counts=False, asynchronous=False, phase=phase, behind=0)
    fields = {"volume": "v", "uuid": "u", "member": "alpha", "size": 1, "port": 1, "epoch": 1}
    fields |= {"pid": 1, "role": "primary", "primary": "alpha", "members": {"beta": member}}
    sound = {"intact": True, "resyncing": False, "fallback": False}
    return State(bytes_written=written, **sound, **fields | more)


def after(states, in_sync=("alpha",), known=None):
    record = VolumeRecord(volume="v", uuid="u", size=1, in_sync=list(in_sync), members={})
    known = known or {}
    for step in range(len(states) - 1):
        period = slice(step, step + 2)
        known = advance(known, ["beta"], record, tuple(states[period]), tuple(TIMES[period]))
    return known


def test_it_counts_from_the_loss_of_a_member_to_the_last_write():
    states = [state(50, "streaming"), state(100, "streaming"), state(130), state(170), state(170)]
    assert after(states) == {"beta": Unshared(since=TIMES[1], until=TIMES[3], size=70)}


def test_it_goes_on_after_a_restart_of_the_data_path_or_the_service():
    assert after([state(100), state(30, pid=2)], known=KNOWN)["beta"].size == 37
    assert after([None, state(100), state(110)], known=KNOWN)["beta"].size == 17


def test_a_member_that_is_in_sync_or_has_caught_up_lacks_nothing():
    assert after([state(0), state(9)], in_sync=("alpha", "beta")) == {}
    assert after([state(0), state(9, "streaming")], known=KNOWN) == {}


def test_a_former_primary_remembers_until_it_follows_another():
    replica = {"role": "replica", "members": {}, "primary": "beta"}
    assert after([state(0), state(None, **replica)], known=KNOWN) == KNOWN
    assert after([state(0), state(None, settled=True, **replica)], known=KNOWN) == {}


def test_a_data_path_that_counts_no_writes_leaves_the_amount_unknown():
    assert after([state(None), state(None)]) == {"beta": Unshared(since=TIMES[0])}
