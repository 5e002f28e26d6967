"""How each setting of a cluster file is changed while the cluster runs. Pure.

- The layout says who the places are, who votes, and how they are reached. The bus and the
  certificates are made from it, so it changes only with the files of the places.
- A few settings are read once, when a service starts. They change when that service restarts.
- Everything else changes at once.
"""

from collections.abc import Mapping

import msgspec
from msgspec import UNSET

from holdfast.config.comparison import Key, same
from holdfast.config.model import ClusterFile
from holdfast.config.problem import Problem
from holdfast.config.volumes import DrbdVolume, NasVolume, ReplicatedVolume

LIVE = ("groups", "notifications", "monitor", "web", "unprotected")
"""The sections that only `config apply` changes, and `deploy` does not."""
_OF_CLUSTER, _OF_PLACE = ("name", "voters", "next_voters"), ("address", "addresses", "bus")
_OF_WITNESS = (*_OF_PLACE, "runs_as", "rescue_port")
_WAYS = {
    "cluster.name": "a cluster keeps its name: set a new one up with `holdfast manual install`",
    "cluster": "use `holdfast voters set`",
    "nodes": "use `holdfast node add` or `holdfast node remove`",
    "witnesses": "use `holdfast witness add`, `replace` or `remove`",
    "networks": "follow `Add a second network` in `holdfast manual networks`",
}


def layout(cluster: ClusterFile) -> dict[Key, object]:
    """The places, their addresses and their votes, key by key."""
    found: dict[Key, object] = {("cluster", k): getattr(cluster.cluster, k) for k in _OF_CLUSTER}
    found |= {("networks", name): True for name in cluster.networks}
    for name, place in cluster.places().items():
        table = ("nodes" if name in cluster.nodes else "witnesses", name)
        found[table] = True
        keys = _OF_PLACE if name in cluster.nodes else _OF_WITNESS
        found |= {(*table, key): getattr(place, key) for key in keys}
    return found


def settings(cluster: ClusterFile) -> dict[Key, object]:
    """What is neither the layout nor in `LIVE`, key by key."""
    found: dict[Key, object] = {("telemetry",): cluster.telemetry, ("audit",): cluster.audit}
    found |= _fields(("cluster",), cluster.cluster, but=_OF_CLUSTER)
    for name, node in cluster.nodes.items():
        found |= _fields(("nodes", name), node, but=_OF_PLACE)
    for name, witness in cluster.witnesses.items():
        found |= _fields(("witnesses", name), witness, but=_OF_WITNESS)
    return found | {("volumes", name): volume for name, volume in cluster.volumes.items()}


def _fields(table: Key, section: msgspec.Struct, *, but: tuple[str, ...]) -> dict[Key, object]:
    fields = msgspec.structs.asdict(section)
    return {(*table, key): value for key, value in fields.items() if key not in but}


def differing(old: Mapping[Key, object], new: Mapping[Key, object]) -> list[Key]:
    """The keys whose values differ; a table that one side lacks is one key."""
    keys = [key for key in dict.fromkeys([*old, *new]) if not same(old.get(key), new.get(key))]
    return [key for key in keys if key[:-1] not in keys]


def fixed(old: ClusterFile, new: ClusterFile) -> list[Problem]:
    """Every difference of the layout, with the command that makes it."""
    return [_problem(key) for key in differing(layout(old), layout(new))]


def _problem(key: Key) -> Problem:
    name = ".".join(key)
    way = _WAYS.get(name) or _WAYS["networks" if key[2:] == ("addresses",) else key[0]]
    if key[0] == "nodes" and key[2:] == ("address",):
        way = f"use `holdfast replace {key[1]}=ADDRESS`"
    return Problem(key=name, problem="cannot be changed by a new configuration", cure=way)


def with_live(old: ClusterFile, new: ClusterFile) -> ClusterFile:
    """`new`; if its layout is another, `old` with the groups and volumes of `new`."""
    if not differing(layout(old), layout(new)):
        return new
    return msgspec.structs.replace(old, **{key: getattr(new, key) for key in (*LIVE, "volumes")})


def read_at_start(cluster: ClusterFile, place: str, service: str) -> dict[str, object]:
    """The settings that a service reads only once: at its start, or when a volume is new."""
    found: dict[str, object] = {
        "cluster.profile": cluster.cluster.profile,
        "telemetry": cluster.telemetry.endpoint,
    }
    node = cluster.nodes.get(place)
    if service == "failover_decider":
        found["audit"] = cluster.audit
    elif service == "recovery" and node is not None:
        found["cluster.group_port"] = cluster.cluster.group_port
        found[f"nodes.{place}.watchdog"] = node.watchdog
    elif service == "storage_replication" and node is not None:
        found["nodes.*.distant"] = sorted(cluster.distant())
        for name, volume in cluster.volumes.items():
            if isinstance(volume, ReplicatedVolume):
                found[f"volumes.{name}"] = msgspec.structs.replace(
                    volume, size="", nbd_clients=UNSET, verify_every=UNSET, distant_lag=UNSET
                )
            elif isinstance(volume, NasVolume):  # its mount options depend on the fencing
                found[f"volumes.{name}"] = volume, bool(node.fence or node.watchdog)
            else:
                found[f"volumes.{name}"] = volume
    return found


def needing_restart(started: Mapping[str, object], wanted: Mapping[str, object]) -> list[str]:
    """The keys of `read_at_start` for which a service must restart.

    A volume that is taken out needs none, except of DRBD: the service lets go of it by itself.
    Neither does another order of its members, which `!=` ignores: only the console reads that.
    """
    return [
        key
        for key, value in started.items()
        if (wanted[key] != value if key in wanted else isinstance(value, DrbdVolume))
    ]
