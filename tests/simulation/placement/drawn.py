"""Draws a valid cluster file from a seed: two to five hosts, and up to eight groups."""

from random import Random
from typing import Any

from holdfast.config import volume_check
from holdfast.config.model import (
    Cluster,
    ClusterFile,
    FenceDevice,
    Group,
    Node,
    ProcessCheck,
    ProcessResource,
    VolumeResource,
    Witness,
)
from holdfast.config.policy_check import RELATIONS, policy_problems
from holdfast.config.volumes import MaxLag, ReplicatedVolume, VolumeMember
from holdfast.structs import replace

HOSTS = ("alpha", "beta", "delta", "kappa", "theta")
PROGRAM = ProcessResource(command=["true"], checks=[ProcessCheck()])


def cluster_file(seed: int) -> ClusterFile:
    """Return the seed's file. Hosts, groups and the relations between groups are in any order."""
    chance = Random(f"placement of {seed}")
    while True:
        file = _draw(chance)
        if not any(policy_problems(file)) and not any(volume_check.problems(file)):
            return file


def _draw(chance: Random) -> ClusterFile:
    hosts = chance.sample(HOSTS, chance.choice([2, 3, 3, 4, 4, 5]))
    distant = chance.choice(hosts) if chance.random() < 0.25 else None
    names = [f"g{number}" for number in range(chance.randint(1, 8))]
    density = chance.choice([0.0, 0.1, 0.2, 0.4])
    groups = {name: _group(chance, name, names, hosts, density) for name in names}
    room = chance.choice([0.0, 1.0, 1.4, 2.0]) * sum(group.load for group in groups.values())
    nodes = {
        name: Node(
            address="127.0.0.1",
            fence=[FenceDevice(agent="fence_simulated")],
            capacity=round(room / len(hosts) * chance.uniform(0.8, 1.5)) or None,
            distant=name == distant,
        )
        for name in hosts
    }
    if len(hosts) > 2 and chance.random() < 0.15:
        nodes |= {name: replace(nodes[name], machine="rack") for name in chance.sample(hosts, 2)}
    volumes = {}
    if chance.random() < 0.15:
        name = chance.choice(names)
        volumes["data"] = _volume(chance, groups[name].nodes)
        resources = {"data": VolumeResource(volume="data"), "r0": replace(PROGRAM, after=["data"])}
        groups[name] = replace(groups[name], resources=resources)
    voters = [*(name for name in hosts if name != distant), "omega", "sigma"][:3]
    return ClusterFile(
        cluster=Cluster(
            name="sim", voters=voters, admission=chance.choice(["warn"] * 5 + ["enforce"])
        ),
        nodes=nodes,
        witnesses={name: Witness(address="127.0.0.1") for name in voters if name not in nodes},
        volumes=volumes,
        groups=groups,
    )


def _group(chance: Random, name: str, names: list[str], hosts: list[str], density: float) -> Group:
    keys: dict[str, Any] = {
        "load": float(chance.choice([0, 1, 2, 3, 4, 5])),
        "redundant": chance.random() > 0.1,
        "enabled": chance.random() > 0.04,
    }
    others = [other for other in names if other != name]
    for relation in RELATIONS:
        if others and chance.random() < density:
            keys[relation] = chance.sample(others, min(len(others), chance.choice([1, 1, 1, 2])))
    if chance.random() < 0.2:
        keys |= {"failback": "automatic", "failback_after": chance.choice([2.0, 300.0])}
        keys["failback_window"] = chance.choice([None, None, "02:00-04:00"])
    if chance.random() < 0.2:
        keys |= {"max_moves": chance.choice([1, 3]), "moves_window": 60.0, "quarantine": 30.0}
    count = chance.choice([len(hosts), len(hosts), chance.randint(1, len(hosts)), 2])
    return Group(nodes=chance.sample(hosts, count), resources={"r0": PROGRAM}, **keys)


def _volume(chance: Random, hosts: list[str]) -> ReplicatedVolume:
    members = {
        name: VolumeMember(path="/srv/data", port=7000 + number)
        for number, name in enumerate(hosts)
    }
    volume = ReplicatedVolume(size="64KiB", members=members)
    lag = chance.choice([None, MaxLag(bytes="1MiB", seconds=5.0)])
    return replace(volume, mode="async", max_lag=lag) if chance.random() < 0.4 else volume
