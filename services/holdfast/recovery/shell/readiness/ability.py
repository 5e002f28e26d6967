"""Checks whether this node could start a stopped group, or cleanly stop a running one.

A program that is not installed is no failure of the group or the node: the decider learns of it,
and starts the group elsewhere. In doubt the node counts as able, because a failed start is undone.
So a file that another resource may bring, by a mount for example, is not checked, and a probe that
takes too long gives no result.
"""

import asyncio
import os
import shutil
from collections.abc import Iterator

from holdfast.checks import probe
from holdfast.checks.probe import Answer
from holdfast.config.model import CommandCheck, CommandResource, ProcessResource, Resource
from holdfast.kinds import registry
from holdfast.kinds.filesystem.section import FilesystemResource
from holdfast.kinds.program import ProgramSection
from holdfast.local.environment import clean_environment, of_resource
from holdfast.local.program_logs import ProgramLog
from holdfast.local.programs import run
from holdfast.recovery.core.plan import GroupPlan
from holdfast.recovery.core.state import GroupState
from holdfast.structs import replace

WITHIN = 1.5
"""Seconds: a move waits for the answer."""
_PROBE_WITHIN = 60.0
"""Longer than any preflight, which is what must run out of time."""
_INSTALLED = ("/bin/", "/sbin/", "/usr/", "/lib/")
"""What lies here is on no volume of a group."""
LOOK_WITHIN = 5.0
_FIND_PROGRAMS = """cd "$1" 2>/dev/null; shift
for program; do
    case $program in
    */*) test -x "$program" ;;
    *) command -v "$program" >/dev/null ;;
    esac || { echo "$program"; exit 9; }
done"""


async def unable(plan: GroupPlan, state: GroupState, within: float = WITHIN) -> str | None:
    """Why the node could not, as far as is certain; empty if nothing is. None: out of time."""
    try:
        async with asyncio.timeout(within):
            if state.phase == "active":
                return await _unstoppable(plan, state)
            return await missing(plan) or await _refused(plan, state)
    except TimeoutError:
        return None


async def missing(plan: GroupPlan) -> str:
    """The part of `unable` that runs none of the group's programs."""
    for name in plan.startable:
        config = plan.resources[name]
        if isinstance(config, FilesystemResource) and (disk := plan.disks.get(config.volume or "")):
            config = replace(config, volume=None, device=disk)
        if reason := await registry.missing(config):
            return f"{name}: {reason}"
        if program := await _not_found(_own(plan, name, _programs(config)), config):
            return f"{name} needs {program}, which is not there or cannot be executed"
    return ""


async def uncheckable(plan: GroupPlan, name: str) -> str:
    """Why a check of a resource could not be run here. The resource itself could run."""
    config = plan.resources[name]
    named = (check.command[0] for check in config.checks if isinstance(check, CommandCheck))
    programs = _own(plan, name, named)
    missing = await _not_found(programs, config) if programs else ""
    return missing and f"a check needs {missing}, which is not there or cannot be executed"


def _own(plan: GroupPlan, name: str, programs: Iterator[str]) -> list[str]:
    """Those programs that the node must have, because no other resource can bring them."""
    return [
        program
        for program in programs
        if "{" not in program
        and ("/" not in program or program.startswith(_INSTALLED) or _first(plan, name))
    ]


def _programs(config: Resource) -> Iterator[str]:
    commands = config if isinstance(config, CommandResource) else config.commands()
    if commands is not None:
        yield from (commands.start[0], commands.stop[0], commands.probe[0])
    elif isinstance(config, ProcessResource):
        yield config.command[0]


async def _not_found(programs: list[str], config: Resource) -> str:
    """The first that cannot be executed. A shell looks: storage that hangs stalls only that."""
    environment, folder = clean_environment(), "/"
    if isinstance(config, ProgramSection):
        environment |= {k: v for k, v in config.environment.items() if k == "PATH"}
    if isinstance(config, ProcessResource):
        folder = config.directory or folder
    try:
        async with asyncio.timeout(LOOK_WITHIN):
            if await asyncio.to_thread(_all_installed, programs, environment["PATH"]):
                return ""
    except TimeoutError:
        return ""
    look = ["/bin/sh", "-c", _FIND_PROGRAMS, "look", folder, *programs]
    ended = await run(look, LOOK_WITHIN, environment)
    return ended.last_line if ended.code == 9 else ""


def _all_installed(programs: list[str], path: str) -> bool:
    """Whether the system's own folders have them all. That is usual, and saves a fork per group."""
    folders = os.pathsep.join(one for one in path.split(":") if f"{one}/".startswith(_INSTALLED))
    return all(
        ("/" not in one or one.startswith(_INSTALLED)) and shutil.which(one, path=folders)
        for one in programs
    )


def _first(plan: GroupPlan, name: str) -> bool:
    """Whether nothing is started before it that may bring what it needs."""
    before = plan.startable[: plan.startable.index(name)]
    return all(isinstance(plan.resources[other], ProcessResource) for other in before)


async def _refused(plan: GroupPlan, state: GroupState) -> str:
    for name in plan.startable:
        config = plan.resources[name].commands()
        if config is not None and _first(plan, name):
            answer, code, output = await _ask(plan, state, name, config)
            if answer is Answer.ABSENT:
                return f"the probe of {name} says {output}: {probe.explain(code)}"
    return ""


async def _unstoppable(plan: GroupPlan, state: GroupState) -> str:
    for name, resource in plan.resources.items():
        config = resource.commands()
        if name in plan.former or config is None:
            continue
        answer, code, output = await _ask(plan, state, name, config)
        # An error may be the death of it, which a stop clears away.
        if code not in (None, probe.ERROR) and answer in (Answer.ABSENT, Answer.UNCLEAR):
            return f"the probe of {name} says {output}: {probe.explain(code)}"
        if await _not_found([config.stop[0]], config):
            return f"{name} is stopped by {config.stop[0]}, which is not there"
    return ""


async def _ask(
    plan: GroupPlan, state: GroupState, name: str, config: CommandResource
) -> tuple[Answer, int | None, str]:
    environment = of_resource(plan.group, name, state.epoch, plan.node) | config.environment
    published, log = plan.resources[name].published, ProgramLog(plan.group, name)
    return await probe.ask(config.probe, environment, _PROBE_WITHIN, published, log)
