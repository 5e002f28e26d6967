"""Real nats-servers with the shipped configuration stay one bus at every step of a rotation."""

import asyncio
import shutil
import signal
import subprocess
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path

import pytest

from holdfast.bus.errors import BusUnavailable
from holdfast.bus.members import ASK, system_account
from holdfast.config.load import load
from holdfast.console.deploy.key_steps import reload_bus
from holdfast.console.keys.distribution import KeyFolder
from holdfast.console.keys.rotation import plan, record, scope
from holdfast.console.keys.rotation.changes import Changes
from holdfast.console.keys.rotation.plan import Phase
from holdfast.console.provision import credentials
from holdfast.console.sandbox.preflight import find_nats_server
from tests.support.cluster import eventually
from tests.support.cluster_file import write_cluster_file

pytestmark = [pytest.mark.chaos, pytest.mark.timeout(300)]


class Servers:
    """One for each place, which has a copy of its folder."""

    def __init__(self, folder: KeyFolder, root: Path) -> None:
        self.folder, self.root = folder, root
        self._running: dict[str, subprocess.Popen[bytes]] = {}

    def _configure(self, place: str) -> None:
        here = self.root / place
        shutil.copytree(self.folder.path / place, here, dirs_exist_ok=True)
        store = str(here / "store")
        for name, text in credentials.bus_files(self.folder.cluster, place, here, store).items():
            (here / name).write_text(text)

    def restart(self, place: str) -> None:
        self.kill(place)
        self._configure(place)
        command = [find_nats_server(), "-c", self.root / place / "nats.conf"]
        self._running[place] = subprocess.Popen(command)

    def reload(self, place: str) -> None:
        self._configure(place)
        monitor = f"127.0.0.1:{self.folder.cluster.places()[place].bus.monitor_port}"
        reload_bus(monitor, partial(self._running[place].send_signal, signal.SIGHUP), "stderr")

    def kill(self, place: str) -> None:
        if process := self._running.pop(place, None):
            process.kill()
            process.wait()

    async def meshed(self) -> None:
        """Each server is asked with its own place's password, and hears from all three."""
        for place, described in self.folder.cluster.places().items():
            url = f"nats://127.0.0.1:{described.bus.client_port}"
            await eventually(partial(_hears_all, url, self.root / place), f"{place} hears all")


async def _hears_all(url: str, secrets: Path) -> bool:
    with suppress(BusUnavailable):
        async with system_account([url], secrets) as client:
            answers = await client.subscribe(client.new_inbox())
            await client.publish(ASK, b"{}", reply=answers.subject)
            for _ in range(3):
                await answers.next_msg(timeout=0.5)
        return True
    return False


@pytest.mark.parametrize("tls", [True, False], ids=["tls", "plain"])
async def test_the_bus_is_whole_after_every_step(tmp_path: Path, tls: bool) -> None:
    folder = KeyFolder(tmp_path / "keys", load(write_cluster_file(tmp_path, [])), "manual")
    credentials.initialise(folder.cluster, folder.path, tls=tls)
    old = shutil.copytree(folder.path / "alpha", tmp_path / "old")
    servers = Servers(folder, tmp_path)
    with ExitStack() as stack:
        for place in folder.places():
            stack.callback(servers.kill, place)
            servers.restart(place)
        await servers.meshed()
        wanted = scope.chosen(folder, [], token=False, authority=False, everything=True)
        rotation = record.begin(folder.path, folder.cluster, wanted, scope.order(folder))
        for step in plan.steps(rotation):
            Changes(folder.path, rotation).make(step)
            if step.place:
                await asyncio.to_thread(servers.reload, step.place)
                await servers.meshed()
            if step.phase is Phase.USE:  # routes that are open prove nothing about new ones
                servers.restart(step.place)
                await servers.meshed()
        port = folder.cluster.places()["alpha"].bus.client_port
        assert not await _hears_all(f"nats://127.0.0.1:{port}", old)
