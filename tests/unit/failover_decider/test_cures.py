"""Whatever waits for a person is critical and notified, and names a command that cures it."""

from collections.abc import Callable
from typing import Any

import pytest

from holdfast.client.findings import Finding, findings
from holdfast.events import EventData
from holdfast.events.incidents import IncidentOpened
from holdfast.events.ownership import DecisionRefused
from holdfast.events.sentences import sentence
from holdfast.events.severity import command, severity
from holdfast.failover_decider.core import cures
from holdfast.failover_decider.core.state import GroupView, NodeView
from holdfast.failover_decider.shell.admin import _tried
from holdfast.failover_decider.status.reply import status
from holdfast.notifier.core.notifications import notable
from holdfast.ownership import OwnershipRecord, Phase
from holdfast.prose import MAX_REASON
from holdfast.structs import replace
from holdfast.wire import Begun, Order, OrderReply, PreflightReply, WatchdogReport
from tests.support.decider_world import cluster
from tests.support.publishing_world import PublishingWorld
from tests.unit.failover_decider import test_copies

Harm = Callable[[PublishingWorld], None]
Repair = Callable[[PublishingWorld], object]


def started(**more: Any) -> PublishingWorld:
    world = PublishingWorld(**more)
    for host in world.hosts.values():
        host.watchdog = WatchdogReport(armed=True, timeout=4.0) if more.get("watchdog") else None
    world.run(15.0)
    assert wrong(world) == []
    return world


def leader(world: PublishingWorld) -> Any:
    return world.deciders[world.leader() or ""]


def wrong(world: PublishingWorld) -> list[Finding]:
    return [one for one in findings(status(leader(world), world.now)) if one.wrong]


def notified(world: PublishingWorld) -> list[EventData]:
    events = [*(draft.data for _, _, draft in world.drafts), *world.published]
    return [one for one in events if notable(one, None)]


def type_in(world: PublishingWorld, typed: str) -> None:
    match typed.split()[1:]:
        case ["fence", action, node]:
            answer = world.vouch(action, node)
        case ["start", group]:
            answer = world.ask("start", group=group)
        case [scope, "clear", name]:
            answer = world.clear(scope, name)
        case ["node", "ready", node]:
            answer = world.maintain("node", node, on=False)
        case _:
            pytest.fail(f"not a cure: {typed}")
    assert isinstance(answer, Begun), answer


def dark_board(world: PublishingWorld) -> None:
    world.fence_says["alpha"] = lambda _: ("failed", "no answer")
    world.kill("alpha")


def stop_fails(world: PublishingWorld) -> None:
    world.hosts["alpha"].stop_fails = True
    world.ask("switchover", "beta")


def switch_off(world: PublishingWorld) -> None:
    world.kill("alpha")
    world.run(15.0)


def starts_nowhere(world: PublishingWorld) -> None:
    for host in world.hosts.values():
        host.start_fails = True
    world.report("alpha", "failed")
    world.run(80.0)  # the next round is then far away


def starts_again(world: PublishingWorld) -> None:
    for host in world.hosts.values():
        host.start_fails = False


def fails_without_a_standby(world: PublishingWorld) -> None:
    world.kill("beta")
    world.run(15.0)
    world.report("alpha", "failed")


def standby_is_drained(world: PublishingWorld) -> None:
    world.maintain("node", "beta", drain=True)
    world.run(1.0)
    world.kill("alpha")
    world.run(10.0)


def moves_too_often(world: PublishingWorld) -> None:
    world.report("alpha", "failed")
    world.run(3.0)
    world.report("beta", "failed")


def standby_does_not_start(world: PublishingWorld) -> None:
    world.hosts["beta"].start_fails = True
    world.ask("switchover", "beta")
    world.run(20.0)


def only_the_copy_is_left(world: PublishingWorld) -> None:
    world.clone("alpha")
    world.run(5.0)
    world.kill("alpha")


def standby_does_not_start_after_a_reboot(world: PublishingWorld) -> None:
    """The loss of redundancy is then on record already, without a command."""
    world.kill("beta")
    world.run(20.0)
    world.boot("beta")
    while status(leader(world), world.now).unbearable:
        world.run(0.1)
    standby_does_not_start(world)


def nothing(_: PublishingWorld) -> None:
    pass


@pytest.mark.parametrize(
    ("settings", "harm", "wait", "repair", "typed"),
    [
        ({}, dark_board, 20, nothing, "holdfast fence confirm alpha"),
        ({"device": False}, switch_off, 5, nothing, "holdfast fence confirm alpha"),
        ({"fencing": "lease-only"}, stop_fails, 5, switch_off, "holdfast fence confirm alpha"),
        ({}, starts_nowhere, 5, starts_again, "holdfast start g0"),
        ({}, fails_without_a_standby, 3, nothing, "holdfast start g0"),
        ({}, standby_is_drained, 5, nothing, "holdfast node ready beta"),
        (
            {"policies": {"g0": {"max_moves": 1}}},
            moves_too_often,
            3,
            nothing,
            "holdfast group clear g0",
        ),
        ({}, standby_does_not_start, 5, starts_again, "holdfast group clear g0"),
        ({}, standby_does_not_start_after_a_reboot, 5, starts_again, "holdfast group clear g0"),
        ({"device": False}, only_the_copy_is_left, 20, nothing, "holdfast fence confirm alpha"),
    ],
)
def test_status_and_the_notification_name_the_command_that_cures_it(
    settings: dict[str, Any], harm: Harm, wait: float, repair: Repair, typed: str
) -> None:
    world = started(**settings)
    harm(world)
    world.run(wait)
    shown = [one for one in wrong(world) if one.command]
    assert {one.command for one in shown} == {typed}
    assert all(f"`{typed}`" in one.text for one in shown)
    told = [one for one in notified(world) if command(one) == typed]
    assert told
    assert all(severity(one) == "critical" and f"`{typed}`" in sentence(one, "") for one in told)

    repair(world)
    type_in(world, typed)
    world.run(3.0)
    (group,) = status(leader(world), world.now).groups
    assert (group.phase, group.reported) == ("active", "active")
    assert [one for one in wrong(world) if one.command] == []
    assert world.active_overlaps == []


@pytest.mark.parametrize(
    ("settings", "happens"),
    [
        ({}, lambda world: world.kill("alpha")),
        ({"device": False, "watchdog": True}, lambda world: world.kill("alpha")),
        ({"watchdog": True}, dark_board),
        ({"fencing": "lease-only"}, lambda world: world.kill("alpha")),
        ({}, lambda world: world.report("alpha", "failed")),
        ({}, lambda world: world.ask("switchover", "beta")),
        ({}, lambda world: world.ask("start")),
        ({}, lambda world: world.ask("stop")),
        ({}, lambda world: world.shut_down("alpha")),
        ({}, lambda world: (world.maintain("group", "g0"), world.report("alpha", "recovering"))),
    ],
)
def test_what_goes_on_by_itself_is_not_critical(settings: dict[str, Any], happens: Repair) -> None:
    world = started(**settings)
    happens(world)
    world.run(40.0)
    assert [one for one in notified(world) if severity(one) == "critical"] == []
    assert [one for one in wrong(world) if one.command] == []


def test_a_failed_start_on_the_standby_counts_until_a_start_there_succeeds() -> None:
    world = started()
    standby_does_not_start(world)
    assert len(wrong(world)) == 1
    assert list(status(leader(world), world.now).groups[0].failed_starts) == ["beta"]
    (obstacle,) = _tried(leader(world), "g0", "beta", PreflightReply()).obstacles
    assert obstacle.startswith("its last start on beta failed")

    starts_again(world)
    world.report("alpha", "failed")
    world.run(5.0)
    assert (world.record().owner, world.record().failed_starts) == ("beta", {})
    assert wrong(world) == []


def test_a_failed_start_on_one_of_two_standbys_is_a_note() -> None:
    world = started(nodes=("alpha", "beta", "delta"))
    standby_does_not_start(world)
    reply = status(leader(world), world.now)
    (found,) = findings(reply)
    assert list(reply.groups[0].failed_starts) == ["beta"]
    assert not found.wrong


def test_without_a_copy_in_sync_the_command_accepts_the_loss_and_says_so() -> None:
    state = test_copies.state(
        test_copies.cluster(), None, test_copies.copy("behind", in_sync=["alpha"])
    )
    held = GroupView("g", OwnershipRecord(group="g", epoch=4, phase=Phase.HELD))
    state = replace(state, groups={"g": held})
    assert cures.command(cures.of_group(state, held, test_copies.NOW)) == "holdfast try g"

    state = replace(state, nodes={**state.nodes, "alpha": NodeView("alpha")})
    cure = cures.of_group(state, held, test_copies.NOW)
    assert cure is not None
    assert cure.command == "holdfast start g --on beta --accept-loss"
    assert cure.lead.startswith("bring back a node whose copy is in sync")


def test_a_long_reason_does_not_push_the_command_out() -> None:
    text = cures.explained("x" * 2000, cures.Cure("run", "holdfast start g"))
    assert len(text) == MAX_REASON
    assert text.endswith("; run `holdfast start g`")


def test_a_new_group_raises_no_warning_while_its_nodes_look_for_it() -> None:
    world = started()
    since = world.now
    world.configure(cluster(policies={"g0": {}, "g1": {}, "g2": {"requires": ["g1"]}}))
    world.run(20.0)
    assert world.record("g2").phase == Phase.ACTIVE
    assert world.emitted(DecisionRefused, since) == []


def test_an_owner_that_is_not_worth_fencing_names_what_frees_the_standby() -> None:
    world = started()
    world.maintain("node", "beta")
    world.fence_says["alpha"] = lambda _: ("on", "")
    world.kill("alpha")
    world.run(20.0)
    assert world.emitted(DecisionRefused)[-1].rule == "nothing_to_gain"
    assert {command(one) for one in notified(world)} == {"", "holdfast maintenance off --node beta"}


def test_a_service_that_was_given_up_is_critical_until_its_command_reaches_recovery() -> None:
    world, orders = started(), []
    host = world.hosts[world.record().owner or ""]
    well = host.groups["g0"]
    host.groups["g0"] = replace(well, unrestored=["app"])
    world.run(30.0)
    assert [one.command for one in wrong(world)] == ["holdfast group clear g0"]
    assert [one.command for one in world.of(IncidentOpened)] == ["holdfast group clear g0"]

    def obey(_: object, order: Order) -> OrderReply:
        orders.append(order)
        host.groups["g0"] = well
        return OrderReply(intent=order.intent, accepted=True, done=True)

    world._obey = obey
    assert isinstance(world.clear("group", "g0"), Begun)
    world.run(10.0)
    assert [(one.rearm, one.epoch) for one in orders] == [(True, well.epoch)]
    assert (wrong(world), world.record().epoch) == ([], well.epoch)
