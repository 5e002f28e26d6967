"""What must hold for a drawn cluster file. Each function raises AssertionError."""

from collections import Counter

from holdfast.config import capacity
from holdfast.config.model import ClusterFile
from holdfast.failover_decider.core.placement.redundancy import homeless
from holdfast.failover_decider.inputs.codec import Snapshot, decode_snapshot, encode_snapshot
from holdfast.failover_decider.status.reply import status
from holdfast.failover_decider.whatif.prediction import predict
from tests.simulation.placement.brute_force import (
    Homes,
    broken_rule,
    can_run,
    needs_an_operator,
)
from tests.simulation.simulator.decider import DeciderService
from tests.simulation.simulator.world import World

QUIET, LONGEST = 12, 300.0
"""Seconds under a leader without a write, after which the cluster is at rest; and the limit."""


def search_is_complete(file: ClusterFile, seed: int) -> None:
    """No rule is broken, and no group is left out that could run together with those that do."""
    homes = capacity.place(file, {})
    for lost in ["", *file.nodes]:
        kept = {name: node for name, node in homes.items() if lost and node not in (None, lost)}
        after = capacity.place(file, homes, [lost]) if lost else homes
        assert not broken_rule(file, after)
        assert lost not in after.values()
        assert kept.items() <= after.items(), "what runs is never moved to make room"
        started = [name for name, node in after.items() if node and name not in kept]
        for name, group in file.groups.items():
            waits = lost and homes[name] and needs_an_operator(file, name)
            if group.enabled and not after[name] and not waits:
                assert not can_run(file, kept, [*started, name], lost), (
                    f"seed {seed}: {name} could run without {lost!r}"
                )


def predictions_come_true(file: ClusterFile, seed: int) -> Counter[str]:
    """Lose each host in the simulator, and compare. Return what kinds of losses these were."""
    seen, busy = Counter[str](), set(file.nodes)
    for lost in file.nodes:
        if lost not in busy:
            continue
        world = World(seed, file=file)
        try:
            _come_to_rest(world)
            busy = set(filter(None, _running(world).values()))
            seen[_lose(world, lost)] += 1
        except AssertionError as error:
            error.add_note(f"seed {seed}, loss of {lost}")
            raise
        finally:
            world.volumes.bury()
    return seen


def _lose(world: World, lost: str) -> str:
    file, before = world.file, _running(world)
    leader, homes = _leader(world), capacity.place(file, {})
    # The file does not tell which of too many groups the leader admits, or that the simulator
    # creates a volume from the first node's copy.
    by_the_file = not capacity.refused(file) and all(
        homes[name] == group.nodes[0]
        for name, group in file.groups.items()
        if "data" in group.resources
    )
    if by_the_file:
        _agree("config check, at the first start", file, {}, homes, before)
    on_paper = capacity.place(file, before, [lost])
    warned = {loss.node for loss in status(leader.state, leader.clock()).unbearable}
    named = homeless(leader.state, lost, leader.clock()).keys()
    snapshots = {
        decider.place.name: decode_snapshot(
            encode_snapshot(Snapshot(state=decider.state, voter=decider.voter, now=decider.clock()))
        )
        for decider in filter(None, map(world.decider, world.voters))
    }
    ends = predict(f"node {lost} lost", snapshots).groups
    whatif = {end.group: end.owner if end.served else None for end in ends}

    world.off_for_good.add(lost)
    world.power_off(world.places[lost], "is lost")
    _come_to_rest(world)
    after = _running(world)

    assert not broken_rule(file, after)
    down = {name for name, node in before.items() if node and not after[name]}
    assert named == down, f"without {lost}, status names {set(named)}, but {down} are down"
    assert lost in warned or not down
    # A group that runs nowhere may start later, but says nothing about this loss.
    ran = [name for name, node in before.items() if node]
    _agree(f"whatif, without {lost}", file, before, {g: whatif[g] for g in ran}, after)
    if by_the_file:
        _agree(f"config check, without {lost}", file, before, {g: on_paper[g] for g in ran}, after)
    return "not survived" if down else "survived" if lost in before.values() else "idle"


def _agree(who: str, file: ClusterFile, before: Homes, predicted: Homes, real: Homes) -> None:
    real = {name: real[name] for name in predicted}
    text = f"{who}: {predicted} was predicted from {before}, but it is {real}"
    assert [bool(node) for node in predicted.values()] == [bool(n) for n in real.values()], text
    moved = {name for name, node in real.items() if node != before.get(name)}
    assert predicted == real or _prefer_each_other(file, moved), text


def _prefer_each_other(file: ClusterFile, groups: set[str]) -> bool:
    """Return whether the nodes may depend on which group starts first, as the manual says."""
    shares_machines = any(node.machine for node in file.nodes.values())
    for name in groups:
        group = file.groups[name]
        apart = group.apart_from if shares_machines else []
        if groups & {*group.prefer_together_with, *group.prefer_apart_from, *apart}:
            return True
    return False


def _leader(world: World) -> DeciderService | None:
    deciders = filter(None, map(world.decider, world.voters))
    return next((decider for decider in deciders if decider.state.leading), None)


def _running(world: World) -> dict[str, str | None]:
    """Return the host on which each group's processes really run."""
    return {
        group: next((name for name, host in world.machines.items() if host.of(group)), None)
        for group in world.file.groups
    }


def _come_to_rest(world: World) -> None:
    engine, quiet = world.engine, 0
    deadline = engine.now + LONGEST
    while quiet < QUIET:
        assert engine.now < deadline, "the groups never come to rest"
        stored = len(world.store.log)
        engine.run_until(engine.now + 1.0)
        quiet = quiet + 1 if stored == len(world.store.log) and _leader(world) else 0
