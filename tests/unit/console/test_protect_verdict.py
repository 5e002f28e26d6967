"""`holdfast protect` calls a service protected only if nothing known would defeat its failover."""

import pytest

from holdfast.console.protect import failover
from holdfast.console.protect.draft import appended
from holdfast.failover_decider.shell.admin import UNANSWERED
from holdfast.structs import replace
from holdfast.wire import GroupStatus
from holdfast.wire.replies import Tried
from tests.unit.console.test_findings_of_a_reboot import status
from tests.unit.console.test_protect import DRAFT, FILE

CLUSTER = appended(FILE, DRAFT.section()).cluster
GROUP = GroupStatus(group="db", owner="beta", epoch=1, phase="active", reported="active", reason="")


def problems(group=GROUP, silent=(), *, asked=True, **standby):
    reply = status(0.0)
    owner = replace(reply.nodes[0], node="beta")
    reply = replace(reply, nodes=[owner], groups=[group], silent_voters=list(silent))
    tried = [Tried(node="beta", runs=True, obstacles=["a doubt"]), Tried(node="alpha", **standby)]
    return list(failover.problems(CLUSTER, reply, "db", tried if asked else []))


def test_what_could_not_be_tried_is_no_problem():
    assert not problems(obstacles=UNANSWERED.obstacles, unchecked=UNANSWERED.unchecked)
    assert not problems(asked=False)


@pytest.mark.parametrize(
    "known",
    [
        {"unable": "its copy is not in sync"},
        {"obstacles": ["db: something else answers at port 5432"]},
        {"group": replace(GROUP, unready={"alpha": "a program is missing"}), "asked": False},
        {"group": replace(GROUP, local_data={"db": "/srv/uploads"})},
        {"group": replace(GROUP, jobs="a job"), "obstacles": ["a job"]},
        {"group": replace(GROUP, reported="failed")},
        {"silent": list(CLUSTER.witnesses)},
    ],
)
def test_each_known_obstacle_is_one_problem(known):
    assert len(problems(**known)) == 1
