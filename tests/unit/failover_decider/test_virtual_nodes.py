"""Nodes that are virtual machines: their watchdogs, and the loss of the machine below them."""

from typing import Any

import pytest

from holdfast.client.findings import findings
from holdfast.config import capacity, check, live, machines
from holdfast.config.model import ClusterFile, FenceDevice
from holdfast.console.config.explain import facts
from holdfast.events.health import HealthSignal
from holdfast.events.ownership import DecisionRefused, LeaseRevoked
from holdfast.failover_decider.core.messages import Configured, Input, PulseHeard
from holdfast.failover_decider.core.nodes.device_checks import APART, FIRST
from holdfast.failover_decider.inputs.codec import Snapshot, decode_snapshot, encode_snapshot
from holdfast.failover_decider.status.reply import status
from holdfast.failover_decider.whatif.prediction import Prediction, predict
from holdfast.failover_decider.whatif.question import BadQuestion, parse
from holdfast.structs import replace
from holdfast.wire import RecoveryPulse, StatusReply, WatchdogReport
from tests.support.decider_world import TIMING, World, cluster

ARMED = WatchdogReport(armed=True, timeout=6.0)
EXPIRED = TIMING.ttl + ARMED.timeout + 3.0
VIRSH = [FenceDevice(agent="fence_virsh")]
WITH_POWER = [*VIRSH, FenceDevice(agent="fence_ipmilan")]


class Guests(World):
    """Every recovery has found a hypervisor below itself."""

    def feed(self, name: str, happened: Input) -> None:
        if isinstance(happened, PulseHeard) and isinstance(happened.pulse, RecoveryPulse):
            happened = replace(happened, pulse=replace(happened.pulse, virtual=True))
        super().feed(name, happened)


def changed(file: ClusterFile, **places: dict[str, Any]) -> ClusterFile:
    return replace(
        file,
        nodes={name: replace(one, **places.get(name, {})) for name, one in file.nodes.items()},
        witnesses={n: replace(one, **places.get(n, {})) for n, one in file.witnesses.items()},
    )


def running(file: ClusterFile) -> World:
    world = Guests(file)
    for name, host in world.hosts.items():
        host.watchdog = ARMED if file.nodes[name].watchdog else None
    world.run(5.0)
    assert world.record().owner == "alpha"
    return world


def shown(world: World) -> StatusReply:
    leader = world.deciders[world.leader() or ""]
    assert leader is not None
    return status(leader, world.now)


def what_if(world: World, question: str) -> Prediction:
    snapshots = {
        name: Snapshot(state=state, voter=world.voters[name], now=world.now)
        for name, state in world.deciders.items()
        if state is not None
    }
    return predict(question, {n: decode_snapshot(encode_snapshot(s)) for n, s in snapshots.items()})


@pytest.mark.parametrize(
    ("keys", "warning", "owner"),
    [
        ({}, "its watchdog counts as a proof, but", "beta"),
        ({"machine": "kvm1"}, "the watchdog of alpha is no proof", "alpha"),
        ({"machine": "kvm1", "never_paused": True}, "", "beta"),
    ],
)
def test_the_watchdog_of_a_guest(keys: dict[str, Any], warning: str, owner: str) -> None:
    file = changed(cluster(device=False, watchdog=True), alpha=keys, beta={"never_paused": True})
    assert bool(list(check.fencing_problems(file))) == (owner == "alpha")
    world = running(file)
    said = [(warning in one.text, one.wrong) for one in findings(shown(world))]
    assert said == ([(True, False)] if warning else [])
    world.kill("alpha")
    world.run(EXPIRED)
    assert world.record().owner == owner
    if owner == "alpha":
        assert machines.PAUSED in world.emitted(DecisionRefused)[-1].reason
        assert shown(world).groups[0].command == "holdfast fence confirm alpha"


@pytest.mark.parametrize(("outcome", "proofs"), [("on", []), ("failed", ["watchdog_expired"])])
def test_no_watchdog_overrules_a_hypervisor_that_keeps_the_memory(
    outcome: str, proofs: list[str]
) -> None:
    world = running(cluster(watchdog=True))
    world.fence_says["alpha"] = lambda _: (outcome, "it is suspended")
    world.kill("alpha")
    world.run(EXPIRED)
    assert [one.proof for one in world.emitted(LeaseRevoked)] == proofs


def test_the_devices_of_a_guest_are_checked_after_each_boot() -> None:
    world = running(changed(cluster(), beta={"fence": VIRSH}))
    world.checkups = True
    world.run(FIRST + 6 * APART)
    world.kill("beta")
    world.run(2.0)
    world.boot("beta")
    world.fence_says["beta"] = lambda _: ("off", "")
    world.run(2 * TIMING.ttl)
    alarms = [one.reason for one in world.emitted(HealthSignal) if one.probe == "fence"]
    assert alarms
    assert all("another hypervisor" in one for one in alarms)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("places", "reason"),
    [
        ({"alpha": {"machine": "m"}, "gamma": {"machine": "m"}}, "1 of 3 votes"),
        ({"alpha": {"machine": "m"}, "delta": {"machine": "m"}}, "g0 would have no place"),
        ({"alpha": {"machine": "m", "fence": VIRSH}}, "nothing could prove alpha off"),
        ({"alpha": {"machine": "m", "fence": WITH_POWER}}, ""),
    ],
)
def test_check_status_and_whatif_agree_on_the_loss_of_a_machine(
    places: dict[str, dict[str, Any]], reason: str
) -> None:
    plain = cluster(
        nodes=("alpha", "beta", "delta"), policies={"g0": {"nodes": ["alpha", "delta"]}}
    )
    file = changed(plain, **places)
    assert [reason in one for one in capacity.weaknesses(file)] == [True] * bool(reason)
    assert facts(file).losses[-1].moves == {"g0": None if reason else "delta"}
    world = running(plain)
    assert shown(world).unbearable == []
    for place in world.deciders:
        world.feed(place, Configured(file, 1, []))
    assert [reason in one.reason for one in shown(world).unbearable] == [True] * bool(reason)
    assert what_if(world, "machine m fails").unserved == ["g0"] * bool(reason)


def test_a_witness_may_run_on_a_node() -> None:
    plain = cluster()
    file = changed(plain, gamma={"machine": "alpha"})
    assert machines.named(file) == {"alpha": ["alpha", "gamma"]}
    assert not machines.is_guest(file, "alpha")
    assert live.fixed(plain, file) == []
    (problem,) = [
        one for one in check.problems(changed(file, alpha={"machine": "m"})) if "machine" in one.key
    ]
    assert problem.key == "witnesses.gamma.machine"
    with pytest.raises(BadQuestion, match="one of: alpha, beta"):
        parse("machine gamma fails", file)


def test_whatif_counts_a_watchdog() -> None:
    assert what_if(running(cluster(device=False, watchdog=True)), "node alpha lost").unserved == []


def test_groups_that_are_kept_apart_prefer_another_machine() -> None:
    plain = cluster(
        nodes=("alpha", "beta", "delta"), policies={"g1": {"apart_from": ["g0"]}}, groups=2
    )
    file = changed(plain, alpha={"machine": "m"}, beta={"machine": "m"})
    assert running(file).record("g1").owner == capacity.place(file, {})["g1"] == "delta"
