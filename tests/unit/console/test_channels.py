"""What `status` makes of the record of notifications."""

import msgspec
from docs.generate.example.record import examples

from holdfast.client.arguments import local_time
from holdfast.events import Envelope
from holdfast.events.system import ChannelState, NotificationFailed
from holdfast.history.channels import findings, report


def said(time: str, data: ChannelState | NotificationFailed) -> Envelope:
    kind = "channel_state" if isinstance(data, ChannelState) else "notification_failed"
    known = examples()[f"holdfast.{kind}.v1"]
    return msgspec.structs.replace(known, time=time, data=msgspec.Raw(msgspec.json.encode(data)))


WELL = ChannelState(channel="team", works=True)
DEAD = ChannelState(channel="team", works=False, reason="status 401", waiting=3)
LOST = NotificationFailed(channel="team", about="x", attempts=9, reason="status 401")


def test_a_channel_that_takes_nothing_is_bad_news_since_it_began() -> None:
    events = [
        said("2026-03-01T12:00:00Z", WELL),  # by a clock that was ahead
        said("2026-01-31T12:10:00Z", DEAD),
        said("2026-02-01T00:10:00Z", DEAD),
    ]
    (one,) = findings([report("team", events)])
    assert one.wrong
    assert (
        f"team has been failing since {local_time('2026-01-31T12:10:00Z')}: status 401; 3"
        in one.text
    )
    assert list(findings([report("other", events)])) == []


def test_what_was_given_up_stays_told_once_the_channel_works() -> None:
    events = [said(f"2026-01-31T12:0{n}:00Z", data) for n, data in enumerate((LOST, DEAD, WELL))]
    (one,) = findings([report("team", events)])
    assert not one.wrong
    assert "1 notification to team dropped" in one.text
