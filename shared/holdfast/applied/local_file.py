"""Compares a place's own cluster file with the applied configuration. Pure.

The layout always comes from the place's file, because the bus is built from it. Every other setting
comes from the applied configuration, and an edit of one in the file is only reported.
"""

import copy
from collections.abc import Collection
from typing import Any

# Few starts need the writer, and a restarting service has little time.
lazy import tomlkit

from holdfast.applied.signed import digest, unpack
from holdfast.applied.stored import Kept
from holdfast.config import ClusterFile
from holdfast.config.comparison import Key, same
from holdfast.config.live import differing, settings
from holdfast.config.load import understood
from holdfast.config.model import VolumeResource
from holdfast.errors import HoldfastError


def original(kept: Kept, own: ClusterFile, text: bytes) -> ClusterFile | None:
    """Return the place's file as it was when the kept configuration arrived, if that is known."""
    if digest(text) == kept.own:
        return own
    try:
        return understood(unpack(kept.own_packed), "the earlier cluster file").cluster
    except HoldfastError:
        return None


def edited_settings(applied: ClusterFile, own: ClusterFile, base: ClusterFile | None) -> list[Key]:
    """Return the settings in which `own` differs from `applied`, and not merely by being older.

    `base` is what `own` was made from; None if that is not known.
    """
    ours, theirs = settings(own), settings(applied)
    before = theirs if base is None else settings(base)
    hosts = applied.nodes.keys() & own.nodes.keys()
    used = {
        resource.volume
        for group in applied.groups.values()
        for resource in group.resources.values()
        if isinstance(resource, VolumeResource)
    }

    def counts(key: Key) -> bool:
        if key[0] == "nodes":
            return key[1] in hosts  # other hosts come and go with the layout
        if key[0] == "witnesses":
            return key in theirs and key in ours
        if key[0] == "volumes" and key not in ours:
            return base is not None and key[1] not in used
        return key in theirs

    edited = [key for key in differing(theirs, ours) if not same(ours.get(key), before.get(key))]
    return list(filter(counts, edited))


def with_own_layout(applied: bytes, own: bytes, keys: Collection[Key]) -> tuple[ClusterFile, bytes]:
    """Return the applied text with these keys of the layout from `own`. Raises ConfigError."""
    ours = understood(own, "this place's cluster file")
    tree = copy.deepcopy(understood(applied, "the applied configuration").file.tree)
    for key in keys:
        _copy(key, ours.file.tree, tree)
    for group in tree.get("groups", {}).values():
        if isinstance(group["nodes"], list):
            group["nodes"] = [name for name in group["nodes"] if name in tree["nodes"]]
    text = tomlkit.dumps(tree).encode()
    cluster = understood(text, "the applied configuration with this place's layout").cluster
    return (cluster, own) if same(cluster, ours.cluster) else (cluster, text)  # for its comments


def _copy(key: Key, source: dict[str, Any], target: dict[str, Any]) -> None:
    *tables, name = key
    for table in tables:
        source, target = source.get(table, {}), target.setdefault(table, {})
    if name in source:
        target[name] = source[name]
    else:
        target.pop(name, None)
