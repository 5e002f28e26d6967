"""The plan of a rebuild, which the key folder keeps until it is carried out."""

from collections.abc import Sequence
from pathlib import Path

import msgspec

from holdfast.config.volume_check import replicated
from holdfast.console.deploy.bundle import parsed
from holdfast.console.deploy.cluster_file import with_machines
from holdfast.console.deploy.machine import as_text
from holdfast.console.disaster import sources
from holdfast.console.disaster.local import currency
from holdfast.console.disaster.survivors import Machines
from holdfast.errors import HoldfastError
from holdfast.rescue import files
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
    recorded: int = 0
    """How many of the rescues are on the record."""

    def agrees_with(
        self, addresses: dict[str, str], fence: Sequence[str], discard: Sequence[str]
    ) -> bool:
        """Whether a command with these arguments asks for nothing else. Raises HoldfastError."""
        text = as_text(self.text)
        same_machines = parsed(with_machines(text, addresses, fence)) == parsed(text)
        return same_machines and set(discard) in (set(), set(self.discard))

    def store(self, home: Path) -> None:
        """From now on the command goes on with this plan. Raises OSError."""
        files.store(home / _FILE, self)


def unfinished(home: Path) -> Plan | None:
    """Raises HoldfastError."""
    return files.load(home / _FILE, Plan)


def require_majority(text: str, machines: Machines) -> None:
    """Raises HoldfastError."""
    for voters in parsed(text).cluster.voter_lists():
        absent = [one for one in voters if one in machines.absent]
        if 2 * len(absent) > len(voters):
            problem = "no machine answers there, and the cluster needs a majority of its voters"
            cure = f"start blank machines at those addresses, or give others: {absent[0]}=ADDRESS"
            raise HoldfastError(problem, place=", ".join(absent), cure=cure)


def require_all_voters(text: str, machines: Machines) -> None:
    """Refuse new records without every voter, because new voters wait for all others."""
    if absent := [name for name in parsed(text).cluster.all_voters() if name in machines.absent]:
        problem = "no machine answers there, and new records need every voter"
        cure = f"start a blank machine at that address, or give another: {absent[0]}=ADDRESS"
        raise HoldfastError(problem, place=", ".join(absent), cure=cure)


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
        found.append(f"  {name} at {place.address}: {what}")
    found.append(f"All keys are new, and go to {home}. People and programs need theirs anew.")
    if not plan.new_records:
        return [*found, "The records stay, and the groups keep running."]
    for volume, node in plan.copies.items():
        how = f"begins from the copy on {node}" if node else "is left to DRBD"
        if volume in replicated(cluster):
            how += f": {currency(machines.survivors[node].copy(volume))}"
        found.append(f"  volume {volume} {how}")
    found += [
        f"  {group} has lost all copies of a volume, and is disabled until you restore it"
        for group in sources.without_data(cluster, plan.copies)
    ]
    found += [
        f"  what only {one} has is given up, and kept beside its copy" for one in plan.discard
    ]
    return [
        *found,
        "The old records and events are set aside. The groups are stopped, and then every enabled",
        "group is started, also one that an operator had stopped.",
    ]
