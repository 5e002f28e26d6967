"""Running a node's fence devices, level by level, and what their answers are worth.

What makes it safe: every key is checked against the agent's metadata before use; `off` counts only
when `status` of every device of the level says off after every `off`, and `status` alone only when
it says so in words (`holdfast.fence_agents.program`); a time-out is a failure; and before each step
it is asked again whether the order still stands.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Literal

from holdfast.config.model import FenceDevice, Node
from holdfast.fence_agents import options, program
from holdfast.fence_agents.metadata import FenceError

Outcome = Literal["off", "on", "failed"]
Stands = Callable[[], bool]
MAX_DETAIL = 1000
MAX_OUTPUT = 300
"""Characters of an agent's own output in the event log, the last ones."""


@dataclass(frozen=True, slots=True)
class FenceResult:
    """What came of a run, in words for the event log. `devices` are those that gave the outcome."""

    outcome: Outcome
    agent: str
    detail: str
    devices: tuple[str, ...] = ()


async def fence(
    node: str,
    boot: str,
    config: Node,
    action: Literal["status", "off"],
    stands: Stands = lambda: True,
) -> FenceResult:
    """Try the levels in their order until one answers. Never raises: a failure is a result.

    `stands` says whether the order is still to be carried out: it may have expired, or been
    overtaken by a new boot or a new leader.
    """
    failures = []
    for devices in config.fence_levels():
        level = _Level(node, boot, devices, stands)
        try:
            result = await (level.off() if action == "off" else level.status())
        except FenceError as error:
            result = FenceResult("failed", level.agents, f"{error.place}: {error.problem}")
        if result.outcome != "failed":
            return result
        failures.append(result)
    return FenceResult(
        "failed",
        ", ".join(result.agent for result in failures),
        "; ".join(f"{result.agent}: {result.detail}" for result in failures)[:MAX_DETAIL],
    )


async def device_status(node: str, boot: str, device: FenceDevice, stands: Stands) -> FenceResult:
    """One device's `status` of a node that lives. Never raises."""
    level = _Level(node, boot, [device], stands)
    try:
        return await level.status()
    except FenceError as error:
        return FenceResult("failed", level.agents, f"{error.place}: {error.problem}")


def label(device: FenceDevice, node: str) -> str:
    """A device for the event log: agent, address and plug."""
    named = device.options
    address = next((named[name] for name in ("ip", "ipaddr") if name in named), "")
    plug = device.plug or named.get("plug") or named.get("port") or node
    return f"{device.agent} {plug}{f' at {address}' if address else ''}"[:200]


def together(answers: Sequence[Outcome], polls: int) -> Outcome:
    """What the devices of a level prove: `off` if every look at every one of them says so."""
    if "on" in answers:
        return "on"
    return "off" if len(answers) == polls and set(answers) == {"off"} else "failed"


def _short(output: str) -> str:
    return output.replace("\n", " ")[-MAX_OUTPUT:]


def _unclear(code: int, output: str) -> str:
    """Why an answer to `status` is none."""
    text = f"status exited with {code}: {_short(output) or 'no word'}"
    if code != program.EXIT_OFF:
        return text
    return f"{text}; errors share that code, so off counts only if it says `Status: OFF`, too"


class _Level:
    """Devices that only prove something together. Its methods raise FenceError.

    One after another: outlets of one power switch take a single session at a time.
    """

    def __init__(self, node: str, boot: str, devices: list[FenceDevice], stands: Stands) -> None:
        self._node, self._boot, self._devices, self._stands = node, boot, devices, stands
        self.agents = ", ".join(device.agent for device in devices)
        self._labels = tuple(label(device, node) for device in devices)

    async def off(self) -> FenceResult:
        """All are switched off, and only then each is looked at."""
        for device in self._devices:
            code, output = await self._run_agent(device, "off")
            if code != 0:
                detail = f"off exited with {code}: {_short(output)}"
                return FenceResult("failed", device.agent, detail)
        result = await self.status(after_off=True)
        if result.outcome == "on":
            return FenceResult("failed", result.agent, "off succeeded, yet status says on")
        return result

    async def status(self, *, after_off: bool = False) -> FenceResult:
        """`off` if all are off together, `on` if one is on.

        Several are looked at twice: outlets that somebody switches off and on again, one after
        the other, are never off together.
        """
        polls = self._devices * (1 if len(self._devices) == 1 else 2)
        seen: list[Outcome] = []
        for device in polls:
            code, output = await self._run_agent(device, "status")
            seen.append(program.power_status(code, output, after_off=after_off))
            if together(seen, len(polls)) == "on":
                return FenceResult(
                    "on", device.agent, "status says on", (label(device, self._node),)
                )
            if seen[-1] == "failed":
                return FenceResult("failed", device.agent, _unclear(code, output))
        assert together(seen, len(polls)) == "off"
        return FenceResult("off", self.agents, "status says off", self._labels)

    async def _run_agent(self, device: FenceDevice, action: str) -> tuple[int, str]:
        path = program.find(device.agent)
        agent = await program.describe(path)
        secrets: dict[str, str] = {}
        if device.secret_file is not None:
            secrets = program.read_secrets(Path(device.secret_file))
        found = options.problems(agent, device, f"nodes.{self._node}.fence", secrets)
        if found:
            first = found[0]
            problem = f"{first.key}: {first.problem} ({first.cure})"
            raise FenceError(problem, place=device.agent, cure=first.cure)
        if not self._stands():
            raise FenceError(
                f"the order for boot {self._boot} has expired",
                place=device.agent,
                cure="none is needed",
            )
        order = options.order(agent, device, secrets, self._node, self._boot)
        return await program.run(path, {**order, "action": action}, device.timeout)
