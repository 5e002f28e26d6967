"""Calls to the QEMU guest agent, through libvirt. Whatever the guest answers is untrusted."""

import asyncio
import base64
import json

import msgspec

from holdfast.kinds.base import ActionFailed
from holdfast.kinds.vm import answers
from holdfast.kinds.vm.virsh import Domain
from holdfast.parsing.text import printable

ANSWER_WITHIN = 5
"""Seconds that libvirt waits for the agent."""
MAX_ANSWER = 256 * 1024
MAX_OUTPUT = 1200
"""Characters of Base64 that are read of a program's output."""
FIRST_POLL, LONGEST_POLL = 0.1, 2.0
MISSED_POLLS = 3


class Silent(ActionFailed):
    """The agent does not answer now, as while the guest boots."""


class Closed(Silent):
    """No agent runs in the guest, although the domain has a channel for one."""


class Refused(ActionFailed):
    """The guest has no agent, or the agent does not do what was asked."""


class Outcome(msgspec.Struct, frozen=True):
    """How a program in the guest ended. `text` is the beginning of its output, on one line."""

    ok: bool
    text: str


class _Command(msgspec.Struct):
    name: str
    enabled: bool


class _Info(msgspec.Struct):
    supported_commands: list[_Command]


class _System(msgspec.Struct):
    id: str = ""


class _Child(msgspec.Struct):
    pid: int


class _Status(msgspec.Struct, rename="kebab"):
    exited: bool
    exitcode: int | None = None
    out_data: str = ""
    err_data: str = ""


class _Answer(msgspec.Struct):
    value: msgspec.Raw = msgspec.field(name="return")


class Agent:
    """The agent of one domain. Each call raises Silent or Refused."""

    def __init__(self, domain: Domain) -> None:
        self._domain = domain

    async def runs_programs(self) -> bool:
        """Whether `guest-exec` is allowed. It never is while the guest is frozen."""
        return await self._allows("guest-exec", "guest-exec-status")

    async def freezes(self) -> bool:
        """Return whether the agent allows both a freeze and a thaw."""
        return await self._allows("guest-fsfreeze-freeze", "guest-fsfreeze-thaw")

    async def freeze(self, within: int) -> None:
        """Flush and freeze the guest's file systems. After Silent, that may still happen."""
        await self._ask("guest-fsfreeze-freeze", int, within=within)

    async def thaw(self) -> None:
        """Thaw the guest's file systems, if they are frozen."""
        await self._ask("guest-fsfreeze-thaw", int)

    async def frozen(self) -> bool:
        """Whether the guest's file systems are frozen, as for a backup."""
        try:
            return await self._ask("guest-fsfreeze-status", str) == "frozen"
        except Refused:
            return False

    async def windows(self) -> bool:
        """Whether the guest says that it runs Windows."""
        return (await self._ask("guest-get-osinfo", _System)).id == "mswindows"

    async def run(self, program: str, *arguments: str) -> Outcome | None:
        """Run a program without a shell, and wait for its end. The caller limits the time.

        None: the outcome is lost. The agent tells it once, and forgets it in a reboot.
        """
        request = {"path": program, "arg": arguments, "capture-output": True}
        child = await self._ask("guest-exec", _Child, request)
        pause, missed = FIRST_POLL, 0
        while missed < MISSED_POLLS:
            await asyncio.sleep(pause)
            pause = min(2 * pause, LONGEST_POLL)
            try:
                status = await self._ask("guest-exec-status", _Status, {"pid": child.pid})
            except Silent:
                missed += 1
                continue
            except Refused:
                return None
            if status.exited:
                text = f"{_decoded(status.out_data)} {_decoded(status.err_data)}"
                return Outcome(status.exitcode == 0, printable(text))
            missed = 0
        return None

    async def _allows(self, *commands: str) -> bool:
        info = await self._ask("guest-info", _Info)
        return set(commands) <= {one.name for one in info.supported_commands if one.enabled}

    async def _ask[T](
        self, command: str, shape: type[T], arguments: object = None, within: int = ANSWER_WITHIN
    ) -> T:
        request = {"execute": command, "arguments": arguments or {}}
        options = ("--timeout", str(within), "--cmd", json.dumps(request))
        try:
            # libvirt first synchronises with the agent, which may take as long again.
            limit = within + 2 * ANSWER_WITHIN
            text = await self._domain.do("qemu-agent-command", *options, within=limit)
        except ActionFailed as error:
            raise _classified(command, str(error)) from error
        return parse(text, shape)


def parse[T](text: str, shape: type[T]) -> T:
    """The value of an answer. Raises Refused for any other text."""
    if len(text) > MAX_ANSWER:
        raise Refused(f"the guest agent's answer is longer than {MAX_ANSWER} characters")
    try:
        return msgspec.json.decode(msgspec.json.decode(text, type=_Answer).value, type=shape)
    except (ValueError, RecursionError) as error:
        raise Refused(f"the guest agent's answer is malformed: {printable(str(error))}") from None


def _classified(command: str, message: str) -> ActionFailed:
    match outcome := answers.agent_of_error(message):
        case answers.Agent.ANSWERS:
            why = message.partition(answers.REFUSED)[2].partition(": ")[2]
            return Refused(f"the guest agent refuses {command}: {printable(why)}")
        case answers.Agent.ABSENT:
            return Refused("the domain has no channel org.qemu.guest_agent.0 for a guest agent")
        case _:
            failure = Closed if outcome is answers.Agent.CLOSED else Silent
            return failure(f"the guest agent does not answer ({printable(message)})")


def _decoded(data: str) -> str:
    try:
        return base64.b64decode(data[:MAX_OUTPUT]).decode(errors="replace")
    except ValueError:
        return ""
