"""The command check: a program exits with 0 within its deadline."""

from collections.abc import Sequence
from dataclasses import dataclass

from holdfast.checks.result import CheckResult, inconclusive
from holdfast.config.model import CommandCheck, ProcessResource, Resource
from holdfast.kinds.process.section import filled
from holdfast.kinds.program import ProgramSection
from holdfast.local import programs
from holdfast.local.environment import of_resource
from holdfast.local.program_logs import ProgramLog
from holdfast.parsing.text import printable
from holdfast.structs import replace

MOST_OUTPUT = 64 * 1024
# A NUL byte in the output shows that a wrapper has done its part, and the program's turn has come.
_AFTER_WRAPPER = ["/bin/sh", "-c", r'printf "\000"; exec "$@"', "check"]


@dataclass(frozen=True, slots=True)
class Setting:
    """How the checks of one resource run."""

    environment: dict[str, str]
    wrapper: Sequence[str] = ()
    """The words before a command that make it run as the resource's user."""
    log: ProgramLog | None = None
    """Takes the output of a check that fails. No result quotes that output."""

    @classmethod
    def of(cls, config: Resource, group: str, resource: str, epoch: int, node: str) -> Setting:
        """For one start of a resource. Its `limits` are sized for the service, and do not apply."""
        environment, log = of_resource(group, resource, epoch, node), ProgramLog(group, resource)
        if not isinstance(config, ProgramSection):
            return cls(environment, log=log)
        own = config.environment
        if isinstance(config, ProcessResource):
            own = {name: filled(value, group, epoch, node) for name, value in own.items()}
        return cls(environment | own, replace(config, limits={}, environment=own).wrapped([]), log)


async def run(check: CommandCheck, setting: Setting) -> CheckResult:
    """Run the program once."""
    ended = await execute(check, setting)
    if isinstance(ended, CheckResult):
        return ended
    return result_of(ended, ended.explain(setting.log, f"check {check.command[0]}"))


async def execute(check: CommandCheck, setting: Setting) -> programs.Ended | CheckResult:
    """Return how the program ended, or an unknown result if its wrapper has failed or hung."""
    wrapper = setting.wrapper
    words = [*wrapper, *_AFTER_WRAPPER, *check.command] if wrapper else check.command
    ended = await programs.run(words, check.deadline, setting.environment, most=MOST_OUTPUT)
    if wrapper and b"\0" not in ended.output:  # then the output is the wrapper's alone
        why = "the directory of users does not answer" if ended.late else ended.last_line
        return inconclusive(f"the program cannot be run as the resource's user: {why or ended.how}")
    return ended


def result_of(ended: programs.Ended, reason: str) -> CheckResult:
    """A program that hangs has failed, and is `slow`; one that was not started tells nothing."""
    if ended.code is not None:
        measured = {"exit_code": float(ended.code), "run_seconds": ended.seconds}
        return CheckResult(ok=ended.ok, reason=printable(reason), measurements=measured)
    if ended.late:
        return CheckResult(ok=False, reason=printable(reason), slow=True)
    return inconclusive(reason)


def judged(check: CommandCheck, result: CheckResult) -> CheckResult:
    """The result of a configured check: a program that was not executed tells nothing."""
    if result.measurements.get("exit_code") not in (programs.NOT_EXECUTABLE, programs.NOT_FOUND):
        return result
    cure = f"install or correct its program, {check.command[0]}"
    found = inconclusive(f"the check cannot be run ({result.reason}): {cure}")
    return replace(found, measurements=result.measurements)
