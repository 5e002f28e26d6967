"""The plan of a rebuild, which the key folder keeps until it is carried out."""

from collections.abc import Sequence
from pathlib import Path

import msgspec

from holdfast.config.comparison import same
from holdfast.config.light_witness import LightWitness
from holdfast.config.model import ClusterFile
from holdfast.config.volume_check import replicated
from holdfast.console.deploy.bundle import parsed
from holdfast.console.deploy.cluster_file import with_machines
from holdfast.console.deploy.machine import as_text
from holdfast.console.disaster import sources
from holdfast.console.disaster.local import currency
from holdfast.console.disaster.survivors import Machines
from holdfast.errors import HoldfastError
from holdfast.rescue import files, sides
from holdfast.rescue.mark import Rescue

FOLDER = "rebuild.d"
NEW_KEYS = f"{FOLDER}/keys"
_FILE = f"{FOLDER}/plan.json"


class Plan(msgspec.Struct, frozen=True, kw_only=True):
    """`text` is the cluster file of the host `source`, with the new machines."""

    id: str
    text: bytes
    source: str
    user: str
    reason: str
    new_records: bool
    blank: list[str]
    absent: list[str]
    fence: list[str] = []
    discard: list[str] = []
    rescues: list[Rescue] = []
    copies: dict[str, str] = {}
    """By volume, the host whose copy counts."""
    running: dict[str, str] = {}
    """By group, the host on which it ran before the rebuild."""
    recorded: int = 0
    """How many of the rescues are on the record."""

    def agrees_with(
        self, addresses: dict[str, str], fence: Sequence[str], discard: Sequence[str]
    ) -> bool:
        """Whether a command with these arguments asks for nothing else. Raises HoldfastError."""
        text = as_text(self.text)
        same_machines = same(parsed(with_machines(text, addresses, fence)), parsed(text))
        return same_machines and set(discard) in (set(), set(self.discard))

    def store(self, home: Path) -> None:
        """From now on the command goes on with this plan. Raises OSError."""
        files.store(home / _FILE, self)


def unfinished(home: Path) -> Plan | None:
    """Raises HoldfastError."""
    return files.load(home / _FILE, Plan)


def forget(home: Path) -> None:
    """Make the next rebuild plan anew. Raises OSError."""
    (home / _FILE).unlink(missing_ok=True)


def require_majority(text: str, machines: Machines) -> None:
    """Raises HoldfastError."""
    for voters in parsed(text).cluster.voter_lists():
        absent = [one for one in voters if one in machines.absent]
        if 2 * len(absent) > len(voters):
            problem = "no machine answers there, and the cluster needs a majority of its voters"
            cure = f"start blank machines at those addresses, or give others: {absent[0]}=ADDRESS"
            if any(LightWitness.of(parsed(text), one) for one in absent):
                cure += ". A light witness does not count, since it joins only afterwards"
            raise HoldfastError(problem, place=", ".join(absent), cure=cure)


def require_votes_of_survivors(cluster: ClusterFile, machines: Machines) -> None:
    """Refuse to keep records whose majority rests on a light witness. Raises HoldfastError."""
    for voters in cluster.cluster.voter_lists():
        light = [one for one in voters if LightWitness.of(cluster, one)]
        if light and 2 * len(machines.survivors.keys() & voters) <= len(voters):
            problem = "the cluster needs its vote, and it cannot be given new keys without the old"
            cure = "give --new-records, which restarts the groups once"
            raise HoldfastError(problem, place=light[0], cure=cure)


def lines(plan: Plan, machines: Machines, home: Path) -> list[str]:
    """For the operator. Pure."""
    cluster = parsed(as_text(plan.text))
    found = [
        f"Cluster {cluster.cluster.name} is rebuilt with the configuration that {plan.source} has.",
        f"  groups: {', '.join(cluster.groups) or 'none'}",
    ]
    for name, place in cluster.places().items():
        what = "a blank machine, which is installed" if name in plan.blank else "it has survived"
        if name in plan.absent:
            what = "no answer. You confirm that it is off; `holdfast replace` adds it later"
        if LightWitness.of(cluster, name):
            what = "a light witness, which `holdfast replace` adds later"
        found.append(f"  {name} at {place.address}: {what}")
    found.append(f"All keys are new, and go to {home}. People and programs need theirs anew.")
    if not plan.new_records:
        return [*found, "The records stay, and the groups keep running."]
    splits = sources.splits(cluster, machines.survivors)
    found += [f"  {sentence}" for sentence in sides.describe(splits)]
    for volume, node in plan.copies.items():
        how = f"begins from the copy on {node}" if node else "is left to DRBD"
        if volume in replicated(cluster) and volume not in (split.volume for split in splits):
            how += f": {currency(machines.survivors[node].copy(volume))}"
        found.append(f"  volume {volume} {how}")
    found += [
        f"  {group} has lost all copies of a volume, and is disabled until you restore it"
        for group in sources.without_data(cluster, plan.copies)
    ]
    found += [
        f"  {machines.survivors[plan.source].stops().describe(group)}, so it is disabled"
        for group in sources.find_stopped(cluster, machines.survivors, plan.source)
    ]
    found += [
        f"  what only {one} has is given up, and kept beside its copy" for one in plan.discard
    ]
    return [
        *found,
        "The old records and events are set aside. The groups are stopped, and started again.",
    ]
