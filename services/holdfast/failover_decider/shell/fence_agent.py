"""Running a node's fence devices, level by level, and what their answers are worth.

What makes it safe: every key is checked against the agent's metadata before use; `off` counts only
when `status` of every device of the level says off after every `off`, and `status` alone only when
it says so in words (`holdfast.fence_agents.program`); a time-out is a failure; and before each step
it is asked again whether the order still stands. The `off` of an agent for virtual machines is
confirmed as `holdfast.config.agent_table` says, and an agent that gives no proof is never run.
"""

import asyncio
import contextlib
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Literal

from holdfast.clock import monotonic
from holdfast.config.agent_table import why_no_proof
from holdfast.config.hypervisor_agents import (
    Confirmation,
    asks_libvirt,
    confirmation,
    hypervisors,
    levels,
    worth,
)
from holdfast.config.machines import ACCEPT
from holdfast.config.model import FenceDevice, Node
from holdfast.fence_agents import ec2, libvirt, managers, options, program, times
from holdfast.fence_agents.login import Login
from holdfast.fence_agents.metadata import FenceError
from holdfast.local.program_logs import FENCE, ProgramLog

Outcome = Literal["off", "on", "failed"]
Stands = Callable[[], bool]
MAX_DETAIL = 1000
EC2_POLL = 2.0

_MANAGED = (Confirmation.VCENTER, Confirmation.PROXMOX)
_OUTCOMES: dict[str, Outcome] = {"on": "on", "off": "off", "saved": "on", "elsewhere": "failed"}


@dataclass(frozen=True, slots=True)
class FenceResult:
    """What came of a run, in words for the event log. `devices` are those that gave the outcome."""

    outcome: Outcome
    agent: str
    detail: str
    devices: tuple[str, ...] = ()
    doubt: bool = False
    """A hypervisor has answered, and the guest may go on or run elsewhere: then the power of a
    machine proves nothing."""


async def fence(
    node: str,
    boot: str,
    config: Node,
    action: Literal["status", "off"],
    stands: Stands = lambda: True,
) -> FenceResult:
    """Try the levels in their order until one answers. Never raises: a failure is a result.

    `stands` says whether the order is still to be carried out: it may have expired, or been
    overtaken by a new boot or a new leader. The action `off` ends with `on` only if a hypervisor
    keeps the guest paused or saved.
    """
    failures: list[FenceResult] = []
    for devices in levels(config):
        if any(one.doubt for one in failures) and not all(map(worth, devices)):
            continue
        level = _Level(node, boot, config, devices, stands)
        try:
            result = await (level.off() if action == "off" else level.status())
        except FenceError as error:
            result = _failure(node, level.agents, error)
        if result.outcome != "failed":
            return result
        failures.append(result)
    return FenceResult(
        "failed",
        ", ".join(result.agent for result in failures),
        "; ".join(f"{result.agent}: {result.detail}" for result in failures)[:MAX_DETAIL],
    )


async def check_each(node: str, boot: str, config: Node) -> list[tuple[str, FenceResult]]:
    """What each device, by its label, says of a node that lives. Never raises.

    Hypervisors answer together: it is enough that the guest runs on one of them.
    """
    asked = hypervisors(config)
    level = _Level(node, boot, config, asked, lambda: True)
    results, seen = [], []
    for device in asked:
        try:
            seen += await level.look(device)
        except FenceError as error:
            results.append((label(device, node), _failure(node, device.agent, error)))
    if asked and not results:
        joint = level.judged(seen)
        joint = replace(joint, outcome="failed") if joint.doubt else joint
        results = [(label(device, node), joint) for device in asked]
    for device in (one for one in config.fence if not asks_libvirt(one)):
        try:
            result = await level.check(device)
        except FenceError as error:
            result = _failure(node, device.agent, error)
        results.append((label(device, node), result))
    return results


def _failure(node: str, agents: str, error: FenceError) -> FenceResult:
    detail = f"{error.place}: {error.problem}"
    detail += ProgramLog(node, FENCE).keep(detail, error.output.encode())
    return FenceResult("failed", agents, detail)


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


class _Level:
    """Devices that only prove something together. Its methods raise FenceError.

    One after another: outlets of one power switch take a single session at a time.
    """

    def __init__(
        self, node: str, boot: str, config: Node, devices: list[FenceDevice], stands: Stands
    ) -> None:
        self._node, self._boot, self._devices, self._stands = node, boot, devices, stands
        self._config = config
        self.agents = ", ".join(device.agent for device in devices)
        self._labels = tuple(label(device, node) for device in devices)
        self._hypervisors = list(filter(asks_libvirt, devices))
        self._discarded: set[tuple[str, str]] = set()
        """Hypervisor and guest of the managed saves that this run has removed."""
        self._paused = False
        """The last look found the guest paused, and with it its watchdog."""

    async def off(self) -> FenceResult:
        """All are switched off, and only then each is looked at.

        Every device is checked beforehand, and hypervisors come first, so that no machine loses
        its power for a level that cannot succeed.
        """
        for device in self._devices:
            await self._prepared(device)
        if refusal := await self._end_guests():
            return refusal
        for device in (one for one in self._devices if not asks_libvirt(one)):
            if self._must_be_seen_on(device):
                before = await self._status_of(device, after_off=False)
                if before.outcome != "on":
                    return before
            code, output = await self._run_agent(device, "off")
            if code != 0:
                return self._fail(device, f"off exited with {code}", output)
            if self._must_be_seen_on(device) and "already off" in output.lower():
                return self._unconfirmed(device)
            if confirmation(device) is Confirmation.VCENTER:
                # The status below tells whether that worked, and so whether memory is kept.
                with contextlib.suppress(FenceError):
                    await self._ask_manager(device, discard=True)
        result = await self.status(after_off=True)
        if result.outcome == "on" and not result.doubt and not self._paused:
            return FenceResult("failed", result.agent, "off succeeded, yet status says on")
        return result

    async def status(self, *, after_off: bool = False) -> FenceResult:
        """`off` if all are off together, `on` if one is on.

        Several are looked at twice: outlets that somebody switches off and on again, one after
        the other, are never off together, and a guest may migrate between two looks.
        """
        polls = self._devices * (1 if len(self._devices) == 1 else 2)
        seen: list[tuple[str, libvirt.Domain]] = []
        answers: list[Outcome] = []
        for device in polls:
            if asks_libvirt(device):
                seen += await self.look(device)
                if any(domain.active for _, domain in seen):
                    return self.judged(seen)
                continue
            result = await self._status_of(device, after_off=after_off)
            answers.append(result.outcome)
            if together(answers, len(answers)) != "off":
                return result
        if seen:
            return self.judged(seen)
        return FenceResult("off", self.agents, "status says off", self._labels)

    async def check(self, device: FenceDevice) -> FenceResult:
        """What the agent says of a node that lives; and whether an `off` could be confirmed."""
        result = await self._agent_status(device, after_off=False)
        if result.outcome == "on" and confirmation(device) in _MANAGED:
            await self._ask_manager(device)
        if result.outcome == "on":
            await self._find_unstopped(device, wait=False)
        return result

    async def look(self, device: FenceDevice) -> list[tuple[str, libvirt.Domain]]:
        """The node's guest on one hypervisor, with that hypervisor's name."""
        login, found = await self._login(device), []
        for guest in login.guests:
            domain = await libvirt.look(login, guest)
            if (login.host, guest) in self._discarded and domain.reason == "saved":
                domain = replace(domain, reason="destroyed")  # libvirt keeps the old reason
            found.append((login.host, domain))
        self._paused = any(domain.state in ("paused", "pmsuspended") for _, domain in found)
        return found

    def judged(self, seen: list[tuple[str, libvirt.Domain]]) -> FenceResult:
        """What these looks prove, if the level's other devices are off."""
        verdict = libvirt.judge(
            seen,
            complete=bool(self._config.machine) or len(hypervisors(self._config)) > 1,
            powered_off=any(worth(device) is None for device in self._devices),
        )
        return FenceResult(
            _OUTCOMES[verdict.guest],
            self.agents,
            verdict.detail,
            self._labels,
            doubt=verdict.guest not in ("on", "off"),
        )

    async def _end_guests(self) -> FenceResult | None:
        """Destroy the guest on every hypervisor, and then remove its managed saves.

        A result: the level cannot succeed.
        """
        found = []
        for device in self._hypervisors:
            login = await self._login(device)
            for guest in login.guests:
                domain = await libvirt.look(login, guest)
                if domain.active:
                    await libvirt.end(await self._login(device), guest)
                found.append((device, login.host, guest, domain))
        for device, host, guest, domain in found:
            if domain.managed_save:
                try:
                    await libvirt.discard(await self._login(device), guest)
                except FenceError as error:
                    failure = _failure(self._node, device.agent, error)
                    return replace(failure, outcome="on", doubt=True)
                self._discarded.add((host, guest))
        saved = [(host, one) for _, host, _, one in found if one.saved_to_file]
        return self.judged(saved) if saved else None

    async def _status_of(self, device: FenceDevice, *, after_off: bool) -> FenceResult:
        """The agent's status, with an `off` confirmed as far as that agent needs it."""
        result = await self._agent_status(device, after_off=after_off)
        if result.outcome != "off":
            return result
        if self._must_be_seen_on(device) and not after_off:
            return self._unconfirmed(device)
        if state := await self._find_unstopped(device, wait=after_off):
            return FenceResult("failed", device.agent, f"it says off, but EC2 says {state}")
        power = await self._ask_manager(device) if confirmation(device) in _MANAGED else "off"
        if power == "saved":
            detail = "it is suspended, and can go on: delete its saved state, or resume it"
            return replace(result, outcome="on", detail=detail, doubt=True)
        return result if power == "off" else replace(result, outcome="on", detail="it is on")

    async def _agent_status(self, device: FenceDevice, *, after_off: bool) -> FenceResult:
        code, output = await self._run_agent(device, "status")
        outcome = program.power_status(code, output, after_off=after_off)
        if outcome == "failed":
            detail = f"status exited with {code}"
            if code == program.EXIT_OFF:
                detail += "; errors share that code, so off counts only if it says `Status: OFF`"
            return self._fail(device, detail, output)
        labels = (label(device, self._node),)
        return FenceResult(outcome, device.agent, f"status says {outcome}", labels)

    async def _ask_manager(self, device: FenceDevice, *, discard: bool = False) -> managers.Power:
        login, proxmox = await self._login(device), confirmation(device) is Confirmation.PROXMOX
        for guest in login.guests:
            power = await managers.power(login, guest, proxmox=proxmox, discard=discard)
            if power != "off":
                return power
        return "off"

    async def _find_unstopped(self, device: FenceDevice, *, wait: bool) -> str:
        """Return the state of an instance that may run, if the agent says "off" too early.

        With `wait`, an instance has as long to stop as the agent should have waited for it.
        """
        agent = await program.describe(program.find(device.agent))
        if device.accept_unproven_off or not ec2.says_off_early(agent):
            return ""
        _, order = await self._prepared(device)
        deadline = monotonic() + (times.limit(agent, device, order, "off") if wait else 0)
        login = Login(order, device.timeout)
        for instance in login.guests:
            while (state := await ec2.read_state(login, instance)) not in ec2.ENDED:
                if state not in ec2.ENDING or monotonic() >= deadline or not self._stands():
                    return state
                await asyncio.sleep(EC2_POLL)
        return ""

    def _fail(self, device: FenceDevice, detail: str, output: str) -> FenceResult:
        """Keep the agent's output in the log, since a verbose agent prints its password."""
        title = f"{label(device, self._node)}: {detail}"
        detail += ProgramLog(self._node, FENCE).keep(title, output.encode())
        return FenceResult("failed", device.agent, detail)

    def _must_be_seen_on(self, device: FenceDevice) -> bool:
        return confirmation(device) is Confirmation.SEEN_ON and not self._config.never_paused

    def _unconfirmed(self, device: FenceDevice) -> FenceResult:
        known = worth(device)
        assert known is not None
        detail = (
            f"it was off before it was fenced, but this agent also says off of a guest that "
            f"{known.also_off}: use fence_virsh or fence_vmware_rest, or {ACCEPT}"
        )
        return FenceResult("failed", device.agent, detail, doubt=True)

    async def _login(self, device: FenceDevice) -> Login:
        return Login((await self._prepared(device))[1], device.timeout)

    async def _run_agent(self, device: FenceDevice, action: str) -> tuple[int, str]:
        path, order = await self._prepared(device)
        limit = times.limit(await program.describe(path), device, order, action)
        return await program.run(path, {**order, "action": action}, limit)

    async def _prepared(self, device: FenceDevice) -> tuple[Path, dict[str, str]]:
        """The agent and its checked options, if the order still stands."""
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
        if why := why_no_proof(device, secrets, agent.name):
            raise FenceError(f"no proof, since {why}", place=device.agent, cure=why)
        if not self._stands():
            raise FenceError(
                f"the order for boot {self._boot} has expired",
                place=device.agent,
                cure="none is needed",
            )
        return path, options.order(agent, device, secrets, self._node, self._boot)
