"""Whether announced work on the network may begin, by what the leader says."""

import pytest

from holdfast.client.findings import findings, why_not_in_force
from holdfast.wire import MarkStatus, NodeStatus, StatusReply


def status(*, network: bool = True, **lasts: float) -> StatusReply:
    mark = MarkStatus(
        kind="maintenance",
        scope="cluster",
        name="w",
        reason="a switch",
        operator="ann",
        incident="incident",
        left=600.0,
        network=network,
    )
    nodes = [
        NodeStatus(
            node=node,
            state="alive",
            boot="b",
            silent_for=0.1,
            lease_valid=True,
            term=1,
            signals=[],
            lease_lasts=seconds,
        )
        for node, seconds in lasts.items()
    ]
    return StatusReply(
        cluster="w",
        leader="beta",
        leader_term=1,
        silent_voters=[],
        nodes=nodes,
        groups=[],
        marks=[mark],
    )


def test_it_may_begin_when_every_lease_lasts() -> None:
    reply = status(alpha=599.0, beta=598.0)
    assert why_not_in_force(reply, "incident") == ""
    assert [(one.text, one.wrong) for one in findings(reply)] == [
        ("the network is in maintenance for 10 min more: a switch", False)
    ]


@pytest.mark.parametrize(
    ("reply", "incident", "why"),
    [
        (status(alpha=599.0, beta=6.0), "incident", "the lease of beta ends earlier"),
        (status(alpha=599.0, beta=0.0), "incident", "ends earlier"),
        (status(alpha=599.0), "another", "not stored yet"),
    ],
)
def test_it_may_not_begin_before(reply: StatusReply, incident: str, why: str) -> None:
    assert why in why_not_in_force(reply, incident)
