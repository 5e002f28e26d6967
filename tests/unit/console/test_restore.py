"""The plan of a restore, and what `status`, the decider and a rollout make of its mark."""

from dataclasses import replace as replace_plan

import pytest

from holdfast.client.findings import findings
from holdfast.client.snapshots import Survey
from holdfast.console.deploy.preflight import Restart, obstacles
from holdfast.console.restore import plan as plans
from holdfast.console.restore.steps import Steps
from holdfast.errors import HoldfastError
from holdfast.failover_decider.core.placement.placement import choose
from holdfast.failover_decider.status.reply import status
from holdfast.storage_replication.core.pulse import pulse
from holdfast.structs import replace
from holdfast.wire.images import Snapshot, SnapshotsReply
from holdfast.wire.volumes import Comparing
from tests.support.clocks import CLOCKS
from tests.support.restores import manifest_of
from tests.unit.failover_decider.test_copies import NOW, cluster, copy, state
from tests.unit.storage_replication.test_catch_up import STATE, led
from tests.unit.storage_replication.test_restore import marked

COMMAND = marked().restoring.command
WELL = copy("in_sync", keeps_mark=True)
RUNNING = Comparing(done=1, total=4)


def of_record(record):
    class Copy:
        volume, node = "v", "a"

    return pulse(Copy, record, STATE, "", CLOCKS)


MARKED = of_record(marked(node="alpha"))
WRITES = replace(MARKED, restore=replace(MARKED.restore, progress=RUNNING))


@pytest.mark.parametrize(
    ("alpha", "command"),
    [(WRITES, ""), (of_record(led()), ""), (MARKED, COMMAND), (None, COMMAND)],
    ids=["it writes", "it has just ended", "it has restarted", "it is not heard"],
)
def test_only_an_interrupted_restore_waits_for_a_person(alpha, command):
    reply = status(state(cluster(), alpha, MARKED), NOW)
    assert reply.groups[0].command == command
    assert (command or None) == next((one.command for one in findings(reply) if one.command), None)


def test_a_decider_that_knows_no_mark_starts_nothing_either():
    known = replace(MARKED, restore=None, keeps_mark=False)
    choice = choose(state(cluster(), known, known), "g", NOW, [])
    assert (choice.target, "has begun and not ended" in choice.reasons()) == (None, True)


def test_no_storage_service_gets_another_version_during_a_restore():
    reply = status(state(cluster(), MARKED, MARKED), NOW)
    restart = Restart(place="beta", services=["storage_replication"], affects_leases=False)
    (found,) = obstacles([restart], reply, may_move=True)
    assert COMMAND in found.cure


def planned(sizes, beta=WELL, file=None):
    file = file or cluster()
    reply = status(state(file, WELL, beta), NOW)
    return plans.make(file, reply, "g", "alpha", manifest_of(sizes))


def test_a_single_volume_may_have_another_name_and_several_may_not():
    assert [one.volume for one in planned({"other": 5}).volumes()] == ["v"]
    with pytest.raises(HoldfastError, match="no replicated volume other"):
        planned({"v": 5, "other": 5})


def test_an_image_must_have_every_volume_that_is_half_restored():
    file = cluster()
    group = file.groups["g"]
    more = {**group.resources, "log": replace(group.resources["store"], volume="log")}
    file = replace(
        file,
        volumes={**file.volumes, "log": file.volumes["v"]},
        groups={"g": replace(group, resources=more)},
    )
    reply = status(state(file, WELL, None), NOW)

    def with_log(log):
        both = [*reply.volumes, replace(reply.volumes[0], pulse=replace(log, volume="log"))]
        return plans.make(file, replace(reply, volumes=both), "g", "alpha", manifest_of({"v": 5}))

    assert with_log(WELL).untouched == ["log"]
    for log in (MARKED, replace(WELL, unrestored=True)):
        with pytest.raises(HoldfastError, match="partly restored"):
            with_log(log)


@pytest.mark.parametrize("state_of_it", [{"to_read": 5}, {"problem": "it is damaged"}])
def test_a_repetition_does_not_take_an_incomplete_snapshot_for_the_kept_state(state_of_it):
    plan = replace_plan(planned({"v": 5}), copies=[MARKED])
    steps = Steps(None, None, snapshot="s", file=None, timeout=1)

    def to_keep(**more):
        kept = Snapshot(node="beta", group="g", name="kept", **more)
        steps._survey = Survey({"beta": SnapshotsReply(snapshots=[kept])}, [])
        return steps.to_keep(plan, "kept")

    assert to_keep() is None
    with pytest.raises(HoldfastError, match="that snapshot on beta"):
        to_keep(**state_of_it)


def test_a_copy_on_a_node_that_may_not_run_the_group_can_restore_it():
    made = cluster()
    made = replace(made, groups={"g": replace(made.groups["g"], nodes=["alpha"])})
    assert plans.restorable(made, "g") == ("g", ["alpha", "beta"])
