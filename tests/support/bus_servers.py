"""The nats-servers of a cluster, with the shipped configuration and without the services."""

import subprocess
from contextlib import suppress
from functools import partial
from itertools import count
from pathlib import Path

from holdfast.bus.bus import Bus, BusUnavailable
from holdfast.bus.members import leave_to_voters
from holdfast.config.load import load
from holdfast.config.model import ClusterFile
from holdfast.console.provision.bus_config import ROUTES_FILE, render, render_routes
from holdfast.console.provision.credentials import initialise, read_register, read_route_token
from holdfast.console.sandbox.bus_health import healthy
from holdfast.console.sandbox.preflight import find_nats_server
from tests.support.cluster import eventually
from tests.support.freezing import freeze
from tests.support.nats import free_ports

_numbers = count(1)


class Servers:
    """The nats-servers of a cluster file, as Holdfast configures them."""

    def __init__(self, folder: Path, voters: list[str], others: list[str]) -> None:
        net = f"127.211.{next(_numbers)}"
        client, route, monitor = free_ports(3)
        bus = f"{{ client_port = {client}, route_port = {route}, monitor_port = {monitor} }}"
        places = [
            f'[{"witnesses" if name == "witness" else "nodes"}.{name}]\naddress = "{net}.{at}"'
            f"\nbus = {bus}"
            for at, name in enumerate([*voters, *others], start=1)
        ]
        file = folder / "cluster.toml"
        head = f'[cluster]\nname = "members"\nvoters = {voters}\nfencing = "lease-only"'
        file.write_text("\n".join([head, *places]))
        self.cluster = load(file)
        self.secrets, self._folder = folder / "secrets", folder
        self._running: dict[str, subprocess.Popen[bytes]] = {}
        initialise(self.cluster, self.secrets)

    def start(self, place: str, cluster: ClusterFile | None = None) -> None:
        """Start one, or start it again; by another cluster file, if one is given."""
        self.kill(place)
        here = self._folder / place
        here.mkdir(exist_ok=True)
        file, secrets = cluster or self.cluster, self.secrets / place
        text = render(file, place, read_register(secrets), store=str(here / "jetstream"))
        (here / "nats.conf").write_text(text)
        (here / ROUTES_FILE).write_text(render_routes(file, place, read_route_token(secrets)))
        with (here / "log").open("ab") as log:
            self._running[place] = subprocess.Popen(
                [find_nats_server(), "-c", here / "nats.conf"], stderr=log
            )

    async def well(self) -> None:
        """Return once all that run are healthy."""
        for place in self._running:
            described = self.cluster.places()[place]
            await eventually(partial(healthy, described), f"{place} is healthy")

    def kill(self, place: str) -> None:
        """As a loss of power would. Nothing if it does not run."""
        if process := self._running.pop(place, None):
            process.kill()
            process.wait(10)

    def freeze(self, place):
        freeze(self._running[place].pid)

    def send(self, place, number):
        self._running[place].send_signal(number)

    async def refused(self, bus):
        """Whether a place without a vote is said to keep streams still."""
        try:
            await leave_to_voters(self.cluster, bus.servers, self.secrets / "alpha")
        except BusUnavailable as error:
            return "has no vote and keeps streams" in str(error)
        return False

    async def left_to_voters(self, bus: Bus) -> None:
        """What the leading decider does, until it is done."""

        async def left() -> bool:
            with suppress(BusUnavailable):
                return await leave_to_voters(self.cluster, bus.servers, self.secrets / "alpha")
            return False

        await eventually(left, "only voters keep streams")
