"""The view, made of what the deciders' real core says of a cluster on virtual time."""

import msgspec
import pytest

from holdfast.client.findings import Finding, findings
from holdfast.failover_decider.core.placement.placement import why_not
from holdfast.failover_decider.status.reply import status
from holdfast.failover_decider.status.standbys import standbys
from holdfast.web.core.view import STALE_AFTER, Heard, Known, View, view
from tests.support.decider_world import World, cluster
from tests.support.web_service import leading


def at_rest(**options) -> World:
    world = World(cluster(**options))
    world.run(8.0)
    return world


def known(world: World) -> Known:
    state, now = leading(world), world.now
    return Known(
        status=Heard(status(state, now), now),
        standbys=Heard(standbys(state, now), now),
        notices=Heard([], now),
    )


def seen(world: World) -> View:
    return view(known(world), world.file, world.now)


def cells(shown: View) -> list[str]:
    return [cell.state for cell in shown.matrix.rows[0].cells]


def test_a_quiet_day() -> None:
    shown = seen(at_rest())
    assert (shown.verdict.tone, shown.verdict.text) == (
        "ok",
        "All served. Any one host may be lost.",
    )
    assert cells(shown) == ["active", "ready", "never"]


@pytest.mark.parametrize("lost", ["alpha", "beta"])
def test_at_every_moment_of_a_loss_the_verdict_agrees_with_status(lost: str) -> None:
    world = at_rest()
    world.kill(lost)
    for _ in range(150):
        world.run(0.1)
        if world.leader():
            shown, told = seen(world), list(findings(known(world).status.value))
            assert (shown.verdict.tone in ("warn", "critical")) == any(one.wrong for one in told)
            assert set(shown.attention.findings) == set(told)
            assert ("active" in cells(shown)) == shown.verdict.text.startswith("All served")
    left = "beta" if lost == "alpha" else "alpha"
    assert shown.verdict.text == f"All served. The loss of {left} or gamma would not be survived."
    assert lost in shown.verdict.detail
    assert "could not survive" not in shown.verdict.detail
    assert sorted(cells(shown)) == ["active", "never", "unable"]


def test_a_group_that_is_down_leads_the_page_with_its_command() -> None:
    world = at_rest(policies={"g0": {}, "g1": {"nodes": ["beta"]}})
    world.kill("beta")
    world.run(15.0)
    said = seen(world).verdict
    assert (said.tone, said.text, said.command) == ("critical", "g1 is down", "holdfast try g1")


def test_no_loss_is_promised_to_be_survived_without_a_spare_vote_or_in_maintenance() -> None:
    world = at_rest()
    world.maintain("group", "g0")
    world.run(1.0)
    assert seen(world).verdict.text == "All served. Maintenance of g0."
    heard = known(world)
    heard.status = Heard(
        msgspec.structs.replace(heard.status.value, silent_voters=["gamma"]), world.now
    )
    said = view(heard, world.file, world.now).verdict
    assert said.text == "All served. The loss of alpha or beta would not be survived."


def test_no_loss_is_promised_to_be_survived_if_the_only_standby_has_an_obstacle() -> None:
    world = at_rest()
    reports = world.hosts["beta"].groups
    reports["g0"] = msgspec.structs.replace(reports["g0"], obstacle="its port is in use")
    world.run(2.0)
    shown = seen(world)
    assert shown.verdict.text == "All served. No other host is ready for g0."
    assert cells(shown) == ["active", "doubtful", "never"]


def test_a_group_that_an_operator_stopped_is_not_an_outage() -> None:
    world = at_rest(groups=2)
    world.ask("stop")
    world.run(5.0)
    said = seen(world).verdict
    assert (said.tone, said.text.partition(".")[0]) == (
        "ok",
        "g0 is stopped; all others are served",
    )


def test_what_is_stale_is_unknown() -> None:
    world = at_rest()
    heard = known(world)
    late = view(heard, world.file, world.now + STALE_AFTER["status"] + 0.1)
    assert (late.verdict.tone, late.matrix, late.layers, late.attention) == (
        "unknown",
        None,
        None,
        None,
    )
    assert late.copies is None
    now = world.now + STALE_AFTER["notices"] + 1
    heard.status = Heard(heard.status.value, now)
    shown = view(heard, world.file, now)
    assert cells(shown) == ["active", "unknown", "never"]
    assert shown.verdict.tone == "unknown"
    assert {layer.state for host in shown.layers for layer in host.layers} == {"unknown"}


def test_a_failing_channel_is_a_problem_here_too() -> None:
    world = at_rest()
    heard = known(world)
    heard.notices = Heard([Finding("the channel mail has been failing")], world.now)
    said = view(heard, world.file, world.now).verdict
    assert (said.tone, said.text) == ("warn", "All served. 1 problem needs attention.")


def test_a_cell_gives_the_reason_of_the_placement() -> None:
    world = at_rest(groups=2, policies={"g1": {"apart_from": ["g0"]}})
    cell = seen(world).matrix.rows[0].cells[1]
    assert (cell.state, cell.why) == ("unable", why_not(leading(world), "g0", "beta", world.now))
