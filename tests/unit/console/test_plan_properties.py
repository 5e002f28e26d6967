"""Properties of the plan of `config apply`, on cluster files that are drawn from seeds.

Two files that the plan calls equal behave equally, and the plan promises only what the change
causes. The deciders' real cores show what happens.
"""

import copy
from random import Random

import msgspec
import pytest

from holdfast.config import ClusterFile, comparison
from holdfast.config.live import fixed, needing_restart, read_at_start
from holdfast.config.model import Group
from holdfast.config.volumes import VolumeMember
from holdfast.console.config.plan import differences, plan
from holdfast.events.ownership import DecisionMade
from holdfast.kinds.section import ResourceSection
from holdfast.recovery.core.plan import plans
from tests.support.decider_world import World
from tests.unit.console.test_config import foreseen

HOSTS = ["alpha", "beta", "delta"]
SERVICES = ["failover_decider", "monitor", "recovery", "storage_replication"]
AT_REST = 20.0
"""Virtual seconds after which the groups have started, or have moved."""


def seeds(quick, in_all):
    return [pytest.param(n, marks=pytest.mark.slow if n >= quick else ()) for n in range(in_all)]


def drawn(random):
    """Return the tree of a cluster file whose hosts have too little room for a failover."""
    tree = {
        "cluster": {"name": "w", "voters": ["alpha", "beta", "gamma"]},
        "networks": {"second": {}, "third": {}},
        "nodes": {name: _place(random, host=True) for name in [*HOSTS, "far", "farther"]},
        "witnesses": {name: _place(random, host=False) for name in ("gamma", "spare")},
        "volumes": {name: _volume(name) for name in ("data", "logs")},
        "groups": {},
        "notifications": {"channels": {"first": {"kind": "log"}, "second": {"kind": "log"}}},
    }
    tree["nodes"]["far"]["distant"] = tree["nodes"]["farther"]["distant"] = True
    for number in range(random.randint(3, 5)):
        tree["groups"][f"g{number}"] = _group(random, list(tree["groups"]))
    return tree


def _place(random, *, host):
    place = {"address": "10.0.0.1", "addresses": {"second": "10.0.1.1", "third": "10.0.2.1"}}
    fence = [{"agent": "fence_test", "options": {"ip": "10.0.3.1", "plug": "1"}}]
    return {**place, "fence": fence, "capacity": random.choice([4, 6])} if host else place


def _volume(name):
    members = {host: {"path": f"/srv/{name}", "port": 7000} for host in HOSTS}
    return {"driver": "replicated", "size": "1GiB", "members": members}


def _group(random, others):
    resources = {}
    for name in ["db", "cache", "app"][: random.randint(1, 3)]:
        after = random.sample(list(resources), random.randint(0, len(resources)))
        environment = {"A": "1", "B": "2"}
        resources[name] = {
            "kind": "process",
            "command": [name],
            "after": after,
            "environment": environment,
        }
    nodes = random.sample(HOSTS, random.randint(2, 3))
    group = {"nodes": nodes, "load": random.randint(2, 4), "resources": resources}
    if others and random.random() < 0.5:
        policy = random.choice(["apart_from", "together_with", "requires", "prefer_apart_from"])
        group[policy] = [random.choice(others)]
    return group


def read(tree):
    return msgspec.convert(tree, ClusterFile)


def tables(value):
    """Yield every table within a tree."""
    if isinstance(value, dict):
        yield value
    for inner in list(value.values()) if isinstance(value, dict) else value:
        if isinstance(inner, dict | list):
            yield from tables(inner)


def arrange(table, names):
    for name in names:
        table[name] = table.pop(name)


def called_equal(tree, random):
    """Return the file with every table in another order, wherever the plan sees no difference."""
    old, tree = read(tree), copy.deepcopy(tree)
    for table in tables(tree):
        before = list(table)
        turn = random.randint(1, max(1, len(before) - 1))
        arrange(table, before[turn:] + before[:turn])
        if differences(old, read(tree)):
            arrange(table, before)
    return read(tree)


def owners(world):
    return {name: record.owner for name, (record, _) in world.records.items() if record.owner}


def behaviour(file, lost):
    """Return what the services do with a file, by aspect."""
    world = World(file)
    world.run(AT_REST)
    at_first = owners(world)
    world.kill(lost)
    world.run(AT_REST)
    on_hosts = {host: plans(file, host, "boot") for host in file.nodes}
    return {
        "placement": (at_first, owners(world)),
        "start order": {
            (host, name): on_hosts[host][name].names for host in on_hosts for name in on_hosts[host]
        },
        "recovery": on_hosts,
        "first content": {
            name: next(iter(volume.members)) for name, volume in file.volumes.items()
        },
    }


def unequal(seed):
    """Return the aspects in which two files differ, although the plan calls them equal."""
    random = Random(seed)
    tree = drawn(random)
    old, new, lost = read(tree), called_equal(tree, random), random.choice(HOSTS)
    assert list(old.nodes) != list(new.nodes), "an order without an effect is no difference"
    before, after = behaviour(old, lost), behaviour(new, lost)
    restarts = [
        needing_restart(read_at_start(old, place, service), read_at_start(new, place, service))
        for place in old.places()
        for service in SERVICES
    ]
    found = {aspect for aspect in before if before[aspect] != after[aspect]}
    return found | ({"restarts"} if any(restarts) or fixed(old, new) else set())


@pytest.mark.parametrize("seed", seeds(2, 10))
def test_files_that_the_plan_calls_equal_behave_equally(seed):
    assert unequal(seed) == set()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("ignored", "aspect"),
    [(Group, "placement"), (ResourceSection, "start order"), (VolumeMember, "first content")],
)
def test_the_property_finds_an_order_that_is_ignored(monkeypatch, ignored, aspect):
    others = tuple(kind for kind in comparison._ORDERED if kind is not ignored)
    monkeypatch.setattr(comparison, "_ORDERED", others)
    assert any(aspect in unequal(seed) for seed in range(10))


def changed(tree, random):
    """Return the tree after one drawn edit."""
    tree = copy.deepcopy(tree)
    groups = tree["groups"]
    name, other = random.sample(list(groups), 2)
    match random.choice(["reminder", "limits", "added", "disabled", "apart", "room", "order"]):
        case "reminder":
            tree["notifications"]["remind_every"] = 660
        case "limits":
            for group in groups.values():
                group["max_moves"] = 9
        case "added":
            groups["new"] = {**_group(random, []), "load": 0}
        case "disabled":
            groups[name]["enabled"] = False
        case "apart":
            if not any("together_with" in group for group in groups.values()):
                groups[name]["apart_from"] = [other]
        case "room":
            for node in tree["nodes"].values():
                node["capacity"] = 20
        case "order":
            arrange(groups, reversed(list(groups)))
    return tree


def troubled(file, trouble, host):
    """Return a cluster that is at rest, or that is about to make decisions of its own."""
    world = World(file)
    world.run(AT_REST)
    if trouble == "lost":
        world.kill(host)
        world.run(1.6)  # it is suspected, and not yet known to be off
    return world


def decisions(world, new=None):
    """Let the cluster come to rest, and return what it decides on the way."""
    since = world.now
    if new is not None:
        world.configure(new, hands_after=0.0)
    world.run(2 * AT_REST)
    return {(made.group, made.source, made.target) for made in world.emitted(DecisionMade, since)}


@pytest.mark.parametrize("seed", seeds(2, 14))
def test_the_plan_promises_only_what_the_change_causes(seed):
    random = Random(seed)
    tree = drawn(random)
    old, new = read(tree), read(changed(tree, random))
    trouble = random.choice(["none", "lost", "lost"]), "delta"
    world = troubled(old, *trouble)
    promised = plan(old, new, foreseen(world, new)).promised
    caused = decisions(world, new) - decisions(troubled(old, *trouble))
    assert promised.keys() == {group for group, _, _ in caused}
    assert promised == {name: name in owners(world) for name in promised}
