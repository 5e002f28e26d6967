"""Runs the program `reading` for recovery."""

import sys

import msgspec

from holdfast.kinds.adoptable import may_stay
from holdfast.kinds.base import ActionFailed
from holdfast.local import image, programs
from holdfast.local.environment import clean_environment
from holdfast.recovery.core.plan import GroupPlan
from holdfast.recovery.shell.readiness import reading

WITHIN = 60.0


def own_paths(plan: GroupPlan) -> list[str]:
    """The paths that `local_data` names anywhere in the group: its services may share files."""
    return [path for name in plan.startable for path in may_stay(plan.resources[name])]


async def run[T](task: reading.Task, result: type[T], within: float = WITHIN) -> T:
    """The program's result. Raises ActionFailed."""
    environment = clean_environment() | {reading.TASK: msgspec.json.encode(task).decode()}
    if image.host_root():
        environment[image.OUTLIVED] = "1"
    ended = await programs.run([sys.executable, "-I", "-m", reading.__name__], within, environment)
    if not ended.ok:
        raise ActionFailed(f"the disks could not be read: {ended.diagnosis}")
    try:
        return msgspec.json.decode(ended.output.rpartition(b"\n")[2], type=result)
    except msgspec.DecodeError as error:
        raise ActionFailed(f"the disks could not be read: {error}") from error
