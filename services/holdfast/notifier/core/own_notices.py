"""The messages that follow from no event: a test, and that the record cannot be read."""

import msgspec

from holdfast.channels.notice import Notice
from holdfast.events import Envelope
from holdfast.events.notices import NoticeIssued
from holdfast.notifier.core.wording import LONGEST_LINE, notice_id


def test(request: Envelope, operator: str) -> tuple[Notice, Notice]:
    """A trouble and its end, so that a pager rings and is silent again."""
    _, cluster, place, _ = request.source.split("/")
    opened = Notice(
        id=notice_id(request.id, 0, "opened"),
        key=request.id,
        stage="opened",
        severity="warning",
        cluster=cluster,
        entity=request.subject,
        time=request.time,
        title=f"Test by {operator}, sent from {place}; nothing is wrong",
    )
    ended = msgspec.structs.replace(
        opened,
        id=notice_id(request.id, 1, "ended"),
        stage="ended",
        severity="info",
        title=f"The test from {place} is over",
    )
    return opened, ended


def cut_off(key: str, place: str, problem: str) -> NoticeIssued:
    """The notifier has not been able to read the record for a while."""
    return NoticeIssued(
        notice=notice_id(key, 0, "opened"),
        key=key,
        stage="opened",
        severity="critical",
        title=f"{place} cannot reach the cluster; the state of the groups is unknown",
        lines=[
            f"Either most voters are down, and so is every group, or {place} is cut off from them",
            f"The record of events cannot be read: {problem}"[:LONGEST_LINE],
            "If the cluster is well, renew each nats-server's configuration: holdfast bus-config",
        ],
        advice="holdfast status",
        direct=True,
    )


def rescued(key: str, place: str, groups: list[str]) -> NoticeIssued:
    """The message that takes the place of `cut_off` on a host that has rescued these groups."""
    return NoticeIssued(
        notice=notice_id(key, 0, "opened"),
        key=key,
        stage="opened",
        severity="warning",
        title=f"{place} runs {', '.join(groups)} outside of its cluster"[:LONGEST_LINE],
        lines=["Nothing is checked, replicated or failed over until the cluster is rebuilt"],
        advice="holdfast status",
        direct=True,
    )


def rebuilt(key: str) -> NoticeIssued:
    """The end of a trouble from before a rebuild, of which the new event log knows nothing."""
    return NoticeIssued(
        notice=notice_id(key, 0, "rebuilt"),
        key=key,
        stage="ended",
        severity="info",
        title="The cluster is rebuilt; whatever is still wrong is reported anew",
        advice="holdfast status",
        direct=True,
    )


def reconnected(key: str, place: str) -> NoticeIssued:
    """The end of `cut_off`."""
    return NoticeIssued(
        notice=notice_id(key, 1, "ended"),
        key=key,
        stage="ended",
        severity="info",
        title=f"{place} reaches the cluster again",
        advice="holdfast status",
        direct=True,
    )
