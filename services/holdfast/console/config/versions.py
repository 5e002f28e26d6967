"""The keys of the cluster file that earlier versions do not know. Pure.

A place that cannot read one configuration follows none of the later ones. So the first use of such
a key needs the word of every place.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence

import msgspec

from holdfast.config import ClusterFile
from holdfast.kinds.vm.section import VmResource

SINCE = {
    "rehearse_every": "0.6.0",
    "rehearse_without": "0.6.0",
    "live_migration": "0.7.0",
    "state_volume": "0.7.0",
    "managed": "0.7.0",
    "migration_port": "0.7.0",
    "triggers": "1.0.0",
    "host_name": "1.0.0",
    "handshake": "1.0.0",
    "accept_unproven_off": "1.1.0",
    "client_ports": "1.1.0",
    "filesystem_failed": "1.1.0",
}
"""By key, kind of check, or cause in `report_only`: the first version that knows it."""


def first_used(old: ClusterFile, new: ClusterFile) -> list[str]:
    """The keys of `SINCE` in `new` of whose version `old` has no key."""
    known = {SINCE[key] for key in _used(old)}
    return [key for key in _used(new) if SINCE[key] not in known]


def refusals(
    keys: Sequence[str], problems: Mapping[str, Sequence[str]], places: Collection[str]
) -> Iterator[str]:
    """Why `keys` cannot be used yet. `problems`: what each place that answered has against them."""
    for place in places if keys else ():
        needs = f"`{keys[-1]}` needs {SINCE[keys[-1]]} on every place"
        if place not in problems:
            silent = f"{place} does not answer, so its version is not known"
            yield f"{silent}: {needs}; apply this when it is back"
        elif any(key in problem for key in keys for problem in problems[place]):
            yield f"{place} has an earlier version: {needs}; run `holdfast upgrade` first"


def _used(cluster: ClusterFile) -> list[str]:
    """In the order of `SINCE`."""
    groups = cluster.groups.values()
    guests = (r for one in groups for r in one.resources.values() if isinstance(r, VmResource))
    devices = (device for node in cluster.nodes.values() for device in node.fence)
    tables = [cluster.cluster, *groups, *guests, *devices]
    unset = msgspec.UNSET
    used = {key for key in SINCE for one in tables if getattr(one, key, unset) is not unset}
    for resource in (r for one in groups for r in one.resources.values()):
        used |= {key for key in ("triggers", "host_name") if getattr(resource, key, None)}
        used |= {str(check.__struct_config__.tag) for check in resource.checks}
    used.update(cluster.monitor.causes_to_report())
    return [key for key in SINCE if key in used]
