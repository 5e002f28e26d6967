"""What a node keeps open for a guest that migrates to it."""

import functools
import shutil
from pathlib import Path

from holdfast.kinds.base import RunAction
from holdfast.kinds.vm import definition, relay, tunnel
from holdfast.kinds.vm.connection import Connection
from holdfast.kinds.vm.route import Route
from holdfast.kinds.vm.states import State
from holdfast.kinds.vm.tunnel import Tunnel
from holdfast.kinds.vm.virsh import Domain

DAEMONS = (Path("/run/libvirt/virtqemud-sock"), Path("/run/libvirt/libvirt-sock"))
"""In the order in which libvirt's own clients look for them."""


class Arrival:
    """The tunnel's end, and a virsh that is connected before the guest is paused."""

    def __init__(self, domain: str) -> None:
        self._domain, self._socket = domain, tunnel.memory_socket(domain)
        self._tunnel: Tunnel | None = None
        self._libvirt: Connection | None = None

    @staticmethod
    @functools.cache
    def of(domain: str) -> Arrival:
        """The same object for every kind of the domain: a new cluster file makes new kinds."""
        return Arrival(domain)

    async def open(self, action: RunAction, route: Route) -> None:
        """Await the source of the move. Raises ActionFailed or OSError."""
        defined = await definition.read(Domain(self._domain))
        await definition.grant_sockets(defined)
        tunnel.empty_folder(self._socket.parent, await definition.qemu_user(defined))
        await self.state()
        daemon = next((one for one in DAEMONS if one.exists()), DAEMONS[-1])
        plan = relay.Plan(
            move=action.move,
            peer=action.peer,
            secrets=str(route.secrets),
            sockets={relay.LIBVIRT: str(daemon.resolve()), relay.MEMORY: str(self._socket)},
        )
        self._tunnel = await Tunnel.open(plan, (route.own_address, route.port))

    async def state(self) -> State:
        """As libvirt sees the domain. Raises ActionFailed."""
        return State.parse(await self._ask("domstate", "--reason"))

    async def resume(self) -> None:
        """Let the guest run. Raises ActionFailed."""
        await self._ask("resume")

    def cut(self) -> None:
        """Break the tunnel. Never waits; any thread may call it."""
        if (way := self._tunnel) is not None:
            way.cut()

    async def close(self) -> None:
        """End the tunnel and the virsh."""
        self.cut()
        way, libvirt = self._tunnel, self._libvirt
        self._tunnel = self._libvirt = None
        if way is not None:
            await way.close()
            shutil.rmtree(self._socket.parent, ignore_errors=True)
        if libvirt is not None:
            await libvirt.close()

    async def _ask(self, *command: str) -> str:
        self._libvirt = self._libvirt or Connection()
        return await self._libvirt.ask(*command, self._domain)
