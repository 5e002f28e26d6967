"""What a place's own cluster file overrides in the applied configuration. Pure.

The layout always comes from the place's file. Another setting does only if somebody has edited it
there since the configuration was applied: a file that is merely old overrides nothing.
"""

import copy
from collections.abc import Collection
from typing import Any

from holdfast.config import ClusterFile
from holdfast.config.comparison import Key, same
from holdfast.config.live import differing, layout, settings
from holdfast.config.load import understood
from holdfast.config.model import VolumeResource


def overridden(applied: ClusterFile, own: ClusterFile, base: ClusterFile | None) -> list[Key]:
    """`base`: the place's file as it was when `applied` arrived; None if that is not known."""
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
    return [*differing(layout(applied), layout(own)), *filter(counts, edited)]


def merged(applied: bytes, own: bytes, keys: Collection[Key]) -> tuple[ClusterFile, bytes]:
    """The applied text with these keys as `own` has them. Raises ConfigError."""
    # Few starts need the writer, and a restarting service has little time.
    import tomlkit

    ours = understood(own, "this place's cluster file")
    tree = copy.deepcopy(understood(applied, "the applied configuration").file.tree)
    for key in keys:
        _copy(key, ours.file.tree, tree)
    for group in tree.get("groups", {}).values():
        if isinstance(group["nodes"], list):
            group["nodes"] = [name for name in group["nodes"] if name in tree["nodes"]]
    text = tomlkit.dumps(tree).encode()
    cluster = understood(text, "the applied configuration with this place's settings").cluster
    return (cluster, own) if same(cluster, ours.cluster) else (cluster, text)  # for its comments


def _copy(key: Key, source: dict[str, Any], target: dict[str, Any]) -> None:
    *tables, name = key
    for table in tables:
        source, target = source.get(table, {}), target.setdefault(table, {})
    if name in source:
        target[name] = source[name]
    else:
        target.pop(name, None)
