"""What of a cluster file can be changed while the cluster runs, and what needs its own way. Pure.

Who votes, how long a lease lasts and where each place is reached must be the same everywhere at any
moment. That no service takes over by itself: it would change what a lease means while one is held.
"""

from collections.abc import Iterator

import msgspec

from holdfast.config.model import Cluster, ClusterFile
from holdfast.config.problem import Problem
from holdfast.config.volumes import SharedVolume, Volume

LIVE = ("groups", "notifications", "monitor", "volumes")
"""The sections that every service takes over as it runs; of volumes, those that are new."""
_ELSEWHERE = "copy the file to every place and restart the services one place at a time"
_WAYS = {
    "cluster.name": "a cluster keeps its name: set a new one up with docs/install.md",
    "cluster.voters": "follow docs/voters.md",
    "cluster.next_voters": "follow docs/voters.md",
    "cluster.profile": "follow `Change the profile` in docs/tuning.md",
    "nodes": "follow `Add a host` or `Remove a node` in docs/operate.md",
    "witnesses": "follow `Replace the witness` in docs/operate.md, or docs/voters.md",
    "networks": "follow `Add a second network` in docs/networks.md",
    "volumes": f"{_ELSEWHERE}; docs/volumes.md has the order",
}


def fixed(old: ClusterFile, new: ClusterFile) -> list[Problem]:
    """Every difference that cannot be taken over live, with the way to make it; none: it can."""
    return list(_fixed(old, new))


def _fixed(old: ClusterFile, new: ClusterFile) -> Iterator[Problem]:
    for field in Cluster.__struct_fields__:
        if getattr(old.cluster, field) != getattr(new.cluster, field):
            yield _problem(f"cluster.{field}")
    for name in dict.fromkeys([*old.volumes, *new.volumes]):
        if not _live(old.volumes.get(name), new.volumes.get(name)):
            yield _problem(f"volumes.{name}")
    for section in ClusterFile.__struct_fields__:
        before, after = getattr(old, section), getattr(new, section)
        if section in ("cluster", *LIVE) or before == after:
            continue
        if not isinstance(before, dict):
            yield _problem(section)
            continue
        for name in dict.fromkeys([*before, *after]):
            if before.get(name) != after.get(name):
                yield _problem(f"{section}.{name}")


def _live(old: Volume | None, new: Volume | None) -> bool:
    """Whether a volume is the same, or new, or one that all nodes reach, and is taken out.

    What became of the copies of a replicated one has to be seen to first.
    """
    return old == new or old is None or (new is None and isinstance(old, SharedVolume))


def with_live(old: ClusterFile, new: ClusterFile) -> ClusterFile:
    """`old` with what can be changed while it runs as `new` has it."""
    return msgspec.structs.replace(old, **{name: getattr(new, name) for name in LIVE})


def _problem(key: str) -> Problem:
    way = _WAYS.get(key) or _WAYS.get(key.partition(".")[0], _ELSEWHERE)
    return Problem(key=key, problem="cannot be changed while the cluster runs", cure=way)
