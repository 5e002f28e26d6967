"""What `holdfast status` says while a host reboots in order, and when it does not come back."""

import pytest

from holdfast.client.findings import BACK_WITHIN, findings, life
from holdfast.wire import NodeStatus, StatusReply


def status(silent_for: float, leaving: str = "the machine is shutting down cleanly") -> StatusReply:
    """Alpha is silent; beta is well."""
    alpha = NodeStatus(
        node="alpha",
        state="unseen" if leaving else "suspected",
        boot="boot-1",
        silent_for=silent_for,
        lease_valid=False,
        term=1,
        signals=[],
        leaving=leaving,
    )
    return StatusReply(
        cluster="test",
        leader="beta",
        leader_term=1,
        silent_voters=["alpha"],
        nodes=[alpha],
        groups=[],
    )


@pytest.mark.parametrize(("silent_for", "wrong"), [(60.0, False), (BACK_WITHIN + 1, True)])
def test_a_reboot_is_told_and_wakes_nobody_unless_it_lasts(silent_for: float, wrong: bool) -> None:
    reply = status(silent_for)
    found = list(findings(reply))
    assert any("is shutting down cleanly" in one.text for one in found)
    assert {one.wrong for one in found} == {wrong}
    assert life(reply.nodes[0]) == "shut down"


def test_silence_without_a_goodbye_is_bad_news_at_once() -> None:
    reply = status(5.0, leaving="")
    assert all(one.wrong for one in findings(reply))
    assert life(reply.nodes[0]) == "suspected"
