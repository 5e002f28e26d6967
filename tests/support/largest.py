"""The cluster file of a cluster at the upper bounds of docs/requirements.md, or at some of them."""

import string
from dataclasses import dataclass
from pathlib import Path
from random import Random

from holdfast.events.fields import MAX_MEMBERS
from holdfast.limits import MAX_CHECKS, MAX_GROUP_RESOURCES, MAX_GROUPS, MAX_NODES, MAX_VOLUMES

LONGEST_NAME = 64
PATIENT = "start_timeout=300,stop_timeout=300"
"""All hosts share the processors of one machine, and start all their groups at once."""
TCP_CHECKS = 4
"""The other checks are of the kind `process`: the file would exceed 1 MiB otherwise."""


def long_names(kind: str, count: int) -> list[str]:
    """Return names of the greatest length, which do not compress."""
    chance, letters = Random(kind), string.ascii_letters + string.digits
    return [kind + "".join(chance.choices(letters, k=LONGEST_NAME))[1:] for _ in range(count)]


NODES, WITNESSES = long_names("n", MAX_NODES), long_names("w", MAX_NODES)
GROUPS, VOLUMES = long_names("g", MAX_GROUPS), long_names("v", MAX_VOLUMES)
RESOURCES = long_names("r", MAX_GROUP_RESOURCES)


@dataclass(frozen=True, kw_only=True)
class Size:
    """The counts of a cluster. Each default is the upper bound."""

    nodes: int = MAX_NODES
    witnesses: int = MAX_NODES
    voters: int = MAX_NODES
    groups: int = MAX_GROUPS
    group_nodes: int = MAX_NODES
    """The nodes that may run a group without a volume."""
    volumes: int = MAX_VOLUMES
    copies: int = MAX_MEMBERS
    resources: int = MAX_GROUP_RESOURCES


def cluster_text(size: Size, folder: Path, *, net: str = "127.0.0.", check_port: int = 9) -> str:
    """Return the file. `folder` has the copies, and the state folder of `holdfast up`."""
    nodes, witnesses = NODES[: size.nodes], WITNESSES[: size.witnesses]
    voters = [*witnesses[: size.voters // 2], *nodes][: size.voters]
    lines = ["[cluster]", f'name = "{long_names("c", 1)[0]}"', f"voters = {voters}"]
    lines.append('profile = "tolerant"')
    for number, name in enumerate([*nodes, *witnesses], start=1):
        ports = f"client_port=25790,route_port=26790,monitor_port={27700 + number}"
        lines += [f"[{'nodes' if name in nodes else 'witnesses'}.{name}]"]
        lines += [f'address = "{net}{number}"', f"bus = {{{ports}}}"]
        if name in nodes:
            options = f'{{run_dir="{folder}/state/places"}}'
            lines.append(f'fence = [{{agent="fence_holdfast_host",options={options}}}]')
    tcp = f'{{kind="tcp",host="127.0.0.1",port={check_port},interval=600}}'
    checks = ",".join([tcp] * TCP_CHECKS + ['{kind="process"}'] * (MAX_CHECKS - TCP_CHECKS))
    for number, group in enumerate(GROUPS[: size.groups]):
        ring = [*nodes, *nodes][number % len(nodes) :]
        own = ring[: min(size.copies if number < size.volumes else size.group_nodes, len(nodes))]
        resources = [
            f'{{kind="process",command=["sleep","9999"],{PATIENT},checks=[{checks}]}}'
        ] * size.resources
        if number < size.volumes:
            lines += [f"[volumes.{VOLUMES[number]}]", 'driver = "replicated"', 'size = "16MiB"']
            for node in own:
                file = folder / f"{nodes.index(node)}-{number}"
                member = f'path="{file}.raw",socket="{file}.sock",port={23800 + number}'
                lines.append(f"members.{node} = {{{member}}}")
            resources[0] = f'{{kind="volume",volume="{VOLUMES[number]}",{PATIENT}}}'
        lines += [f"[groups.{group}]", f"nodes = {own}", f"[groups.{group}.resources]"]
        lines += [f"{name}={one}" for name, one in zip(RESOURCES, resources, strict=False)]
    return "\n".join(lines) + "\n"
