"""Starting and restarting a service in a guest. Only its checks say that the service works."""

import asyncio
from collections.abc import Awaitable, Callable

from holdfast import checks, clock
from holdfast.kinds.base import (
    ActionFailed,
    Host,
    Postponed,
    ResourceState,
    RunAction,
    Running,
    Stopped,
    TooSlow,
    Unable,
    epoch_instance,
)
from holdfast.kinds.guest_service import managers
from holdfast.kinds.guest_service.agent import Agent, Refused, Silent
from holdfast.kinds.guest_service.section import GuestServiceResource
from holdfast.kinds.site import Site
from holdfast.kinds.vm.section import VmResource
from holdfast.kinds.vm.virsh import Domain
from holdfast.local.program_logs import ProgramLog

ASK_EVERY = 1.0
GRACE = 20.0
"""Seconds for which a failure must last. A guest that shuts down for a reboot refuses to start a
service, and its agent falls silent only later."""
OWN_SHARE = 0.95
"""The part of `start_timeout` after which a start ends by itself, in order to give its reason."""
Check = Callable[[], Awaitable[str]]


def make(config: GuestServiceResource, host: Host) -> GuestServiceKind:
    """For recovery."""
    guest = host.guest if isinstance(host, Site) else None
    domain = Domain(guest.domain) if isinstance(guest, VmResource) else None
    return GuestServiceKind(config, domain, host.node)


class GuestServiceKind:
    """`domain` is None for a service whose `vm` has left the cluster file.

    `check` runs the checks elsewhere than on the host, and says why one has not passed.
    """

    def __init__(
        self,
        config: GuestServiceResource,
        domain: Domain | None,
        node: str,
        check: Check | None = None,
    ) -> None:
        self._config, self._domain, self._node, self._check = config, domain, node, check

    async def start(self, action: RunAction) -> Running:
        """Wait for the guest, start or restart the service, and wait until its checks pass."""
        if self._domain is None:
            raise Unable("no `vm` starts before it in its group")
        setting = checks.Setting.of(
            self._config, action.group, action.resource, action.epoch, self._node
        )
        start = _Start(self._config, self._domain, setting, action, self._check)
        try:
            async with asyncio.timeout(OWN_SHARE * action.timeout):
                await start.run()
        except TimeoutError:
            raise start.overdue() from None
        return Running(epoch_instance(action))

    async def stop(self, action: RunAction) -> Stopped:
        """Nothing: the stop of the `vm` ends the service, or saves it with the guest's memory."""
        return Stopped(found=False)

    def alive(self, known: ResourceState) -> bool:
        """Only the checks can tell."""
        return bool(known.instance)

    def hold(self, known: ResourceState) -> None:
        """The `vm` is held, and the service with it."""


class _Start:
    """One start or restart."""

    def __init__(
        self,
        config: GuestServiceResource,
        domain: Domain,
        setting: checks.Setting,
        action: RunAction,
        elsewhere: Check | None,
    ) -> None:
        self._config, self._domain, self._setting, self._action = config, domain, setting, action
        self._agent, self._elsewhere = Agent(domain), elsewhere
        self._commands: managers.Commands | None = None
        self._asked = False
        """The guest's service manager has received the command."""
        self._refusal = ""
        """Says that the service manager has refused the command, if it has."""
        self._obstacle: ActionFailed | None = None
        self._check = ""
        """Why a check failed last."""

    async def run(self) -> None:
        """Return when the checks pass. Raises ActionFailed if waiting longer is of no use."""
        grace, failing_since = min(GRACE, self._action.timeout / 4), None
        if not self._action.restart and await self._passes():
            return
        while True:
            self._obstacle = await self._advance()
            if await self._passes():
                return
            if (failure := self._failure()) is None:
                failing_since = None
            elif failing_since is None:
                failing_since = clock.monotonic()
            elif clock.monotonic() - failing_since >= grace:
                raise failure
            await asyncio.sleep(ASK_EVERY)

    def overdue(self) -> ActionFailed:
        """Why the time did not suffice."""
        if isinstance(self._obstacle, Postponed):
            return self._obstacle
        why = "; ".join(filter(None, [self._check, str(self._obstacle or self._refusal)]))
        return TooSlow(
            f"not up within {self._action.timeout:g} s: {why or 'its command has not ended'}; "
            "if it needs longer, raise `start_timeout`"
        )

    def _failure(self) -> ActionFailed | None:
        """The reason to end early. Without an agent that obeys, a start only verifies."""
        match self._obstacle:
            case Silent() | Postponed():
                return None
            case Refused() if self._action.restart:
                return Unable(f"it cannot be restarted in the guest: {self._obstacle}")
            case Refused():
                return None
            case None if self._refusal and self._action.restart:
                return ActionFailed(self._refusal)
        return self._obstacle

    async def _advance(self) -> ActionFailed | None:
        """Give the command once, then ask how the service stands. Returns what is in the way."""
        try:
            await self._ask_manager()
        except Silent as error:
            return await self._paused() or error
        except Refused as error:
            return await self._frozen() or error
        except ActionFailed as error:
            return error
        return None

    async def _ask_manager(self) -> None:
        name, agent = self._config.service, self._agent
        if self._commands is None:
            if not await agent.runs_programs():
                raise Refused("the guest agent blocks guest-exec")
            self._commands = (managers.windows if await agent.windows() else managers.systemd)(name)
        if self._asked:
            state = await agent.run(*self._commands.state)
            if state is not None and state.text == self._commands.failed:
                raise ActionFailed(self._refusal or f"{name} has ended again: it is {state.text}")
            return
        self._obstacle = None
        for command in self._commands.restart if self._action.restart else self._commands.start:
            outcome = await agent.run(*command)
        self._asked = True
        if outcome is not None and not outcome.ok:
            log = ProgramLog(self._action.group, self._action.resource)
            refusal = f"the guest does not start {name}"
            self._refusal = refusal + log.keep(refusal, outcome.text.encode())

    async def _frozen(self) -> ActionFailed | None:
        try:
            frozen = await self._agent.frozen()
        except Silent as error:
            return error
        return Postponed("the guest is frozen, as for a backup") if frozen else None

    async def _paused(self) -> ActionFailed | None:
        try:
            state = await self._domain.state()
        except ActionFailed as error:
            return Postponed(f"libvirt cannot be asked: {error}")
        if state.off or state.broken:
            return ActionFailed(f"the guest is {state}")
        return None if state.running else Postponed(f"the guest is {state}")

    async def _passes(self) -> bool:
        """A check that cannot tell counts as passed once nothing more can be asked of the guest."""
        if self._elsewhere:
            self._check = await self._elsewhere()
            return not self._check
        done = self._asked or isinstance(self._obstacle, Refused)
        for name, check in checks.active(self._config).items():
            result = await checks.run(check, self._setting)
            if not result.alive and not (result.unknown and done):
                self._check = f"check {name}: {result.reason}"
                return False
        return True
