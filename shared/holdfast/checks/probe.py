"""Interprets the exit code of a resource's `probe` command, for recovery and the monitor.

"Not running" is 7, as OCF agents say, or 3, as `systemctl` and init scripts do. What cannot be
executed, or says that its program is not installed, proves nothing about a started program;
but where nothing was started, nothing runs.
"""

from collections.abc import Callable
from dataclasses import dataclass
from enum import StrEnum

from holdfast.checks import command
from holdfast.checks.command import Setting
from holdfast.checks.result import CheckResult, inconclusive
from holdfast.config.model import CommandCheck, CommandResource, Resource
from holdfast.kinds import registry
from holdfast.local import programs
from holdfast.local.program_logs import ProgramLog

FAILURES = 2
"""How often in a row it must say that the resource is dead; as for a `command` check."""
CURE = "it must exit with 0 when it runs, and with 7 or 3 when it does not"
ERROR = 1
"""For OCF agents and init scripts: it failed, or is dead and has left its pid file."""
_ABSENT = {
    5: "it says that it cannot run on this node",
    126: "it cannot be executed",
    127: "a program is missing",
}
_ON_ITS_WAY = ("activating", "deactivating", "reloading")
"""What `systemctl is-active` says, with 3, of a unit whose processes are there still."""


class Answer(StrEnum):
    """What a probe said."""

    RUNNING = "running"
    STOPPED = "stopped"
    ABSENT = "absent"
    """It cannot run here: a program is missing."""
    UNCLEAR = "unclear"


def read(code: int | None, output: str) -> Answer:
    """`output`: the last line of its output. Without a code it took too long, or was ended."""
    if code == 0:
        return Answer.RUNNING
    if code == 7 or (code == 3 and output not in _ON_ITS_WAY):
        return Answer.STOPPED
    return Answer.ABSENT if code in _ABSENT else Answer.UNCLEAR


def explain(code: int | None) -> str:
    """What a code that says neither means, and what it should be."""
    if code in _ABSENT:
        return f"{_ABSENT[code]}: install here what it needs"
    return CURE


async def ask(
    probe: list[str],
    environment: dict[str, str],
    deadline: float,
    published: Callable[[bytes], str] = lambda _: "",
    log: ProgramLog | None = None,
) -> tuple[Answer, int | None, str]:
    """Run a probe: its answer, its exit code (None: it took too long) and how it ended, in words.

    `published` is that of the resource's section. Cancelling leaves nothing behind.
    """
    ended = await programs.run(probe, deadline, environment)
    answer, code = _read(ended)
    # A standby is asked all the time, and "stopped" is no failure there.
    return answer, code, _describe(ended, published, None if answer is Answer.STOPPED else log)


def _read(ended: programs.Ended) -> tuple[Answer, int | None]:
    code = None if ended.code is None or ended.code < 0 else ended.code
    return read(code, ended.last_line), code


def _describe(
    ended: programs.Ended, published: Callable[[bytes], str], log: ProgramLog | None
) -> str:
    """Quote what the probe has published, or else name the log. The log gets the output anyway."""
    reason = ended.explain(log, "probe")
    words = "" if ended.code is None else published(ended.errors)
    return f"{ended.how}: {words}" if words else reason


@dataclass(frozen=True, slots=True)
class Own:
    """A resource's own probe in the place of checks. It judges death alone."""

    check: CommandCheck
    setting: Setting
    published: Callable[[bytes], str] = lambda _: ""

    @classmethod
    def of(cls, config: Resource, setting: Setting) -> Own | None:
        """None if the resource has checks, a watcher of its kind, or no probe."""
        commands = config if isinstance(config, CommandResource) else config.commands()
        if commands is None or config.checks or registry.complete(config):
            return None
        check = CommandCheck(
            command=commands.probe,
            interval=commands.interval,
            deadline=commands.deadline,
            failures=FAILURES,
        )
        pace = {"HOLDFAST_PROBE_INTERVAL": str(commands.interval)}
        environment = setting.environment | commands.environment | pace
        return cls(check, Setting(environment, commands.wrapped([]), setting.log), config.published)

    async def run(self) -> CheckResult:
        """What the probe found. A probe that hung has failed, and is `slow`."""
        ended = await command.execute(self.check, self.setting)
        if isinstance(ended, CheckResult):
            return ended
        result = command.result_of(ended, _describe(ended, self.published, self.setting.log))
        if ended.code is None:
            return result
        answer, code = _read(ended)
        if answer in (Answer.RUNNING, Answer.STOPPED) or code == ERROR:
            return result
        return inconclusive(f"{result.reason}; {explain(code)}")
