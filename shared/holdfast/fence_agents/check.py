"""Every fence device of a cluster file against the metadata of its agent, before it is needed."""

from dataclasses import dataclass, field
from pathlib import Path

from holdfast.config.agent_table import why_no_proof
from holdfast.config.model import ClusterFile, FenceDevice
from holdfast.config.problem import Problem
from holdfast.fence_agents import options, program, secret_file
from holdfast.fence_agents.metadata import FenceError


@dataclass(frozen=True, slots=True)
class Checked:
    """What was found. `unchecked` are the agents that are not installed here.

    `notes` tell how lines of secret files were read that could be meant in another way, and
    name the devices whose secret file or metadata shows that they give no proof.
    """

    problems: list[Problem] = field(default_factory=list)
    unchecked: list[str] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)


async def check_devices(cluster: ClusterFile) -> Checked:
    """Compare all devices with their agents. Runs each agent once, for its metadata."""
    found = Checked()
    for name, node in cluster.nodes.items():
        for index, device in enumerate(node.fence):
            key = f"nodes.{name}.fence[{index}]"
            secrets = _secrets(device, key, found)
            try:
                path = program.find(device.agent)
            except FenceError:
                if device.agent not in found.unchecked:
                    found.unchecked.append(device.agent)
                continue
            found.problems.extend(await _check(path, device, key, secrets, found.notes))
    return found


def _secrets(device: FenceDevice, key: str, found: Checked) -> dict[str, str] | None:
    """Those of its secret file; None if that cannot be read."""
    if device.secret_file is None:
        return {}
    try:
        read = secret_file.read(Path(device.secret_file))
    except FenceError as error:
        where = f"{key}.secret_file"
        found.problems.append(Problem(key=where, problem=error.problem, cure=error.cure))
        return None
    found.notes.extend(f"{device.secret_file}, {note}" for note in read.notes)
    return read.values


async def _check(
    path: Path, device: FenceDevice, key: str, secrets: dict[str, str] | None, notes: list[str]
) -> list[Problem]:
    try:
        agent = await program.describe(path)
    except FenceError as error:
        return [Problem(key=f"{key}.agent", problem=error.problem, cure=error.cure)]
    # What the cluster file alone shows is among its weaknesses already.
    if not why_no_proof(device) and (why := why_no_proof(device, secrets or (), agent.name)):
        notes.append(f"{key} gives no proof and is not used: {why}")
    return options.problems(agent, device, key, secrets)
