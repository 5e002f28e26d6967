"""Runs the services of a light witness, and follows the bundle in its folder.

That one file says what is to run, and is replaced as a whole. So a change that a crash interrupts
is completed at the next start. New keys are loaded at once, and a new layout restarts the services.
"""

import asyncio
import contextlib
import os
import signal
import sys
from importlib.metadata import version
from pathlib import Path

import msgspec

from holdfast.config.examination import monitor_host
from holdfast.config.light_witness import LightWitness
from holdfast.console.deploy import bundle, key_steps
from holdfast.console.deploy.machine import CLUSTER, MANIFEST, as_bytes, read_file
from holdfast.console.deploy.steps import Files, manifest_of
from holdfast.console.provision import files as writing
from holdfast.console.sandbox import bus_health
from holdfast.console.sandbox.host import Host, configure_bus
from holdfast.console.sandbox.preflight import lock
from holdfast.errors import HoldfastError
from holdfast.fence_agents import secret_file
from holdfast.ids import uuid7
from holdfast.local import ticks
from holdfast.rescue.mark import REBUILT
from holdfast.wire.configurations import INSTALLED, Installed

BUNDLE = "bundle.tar.gz"
EVERY = 2.0
_VERSION = version("holdfast")
"""Read once: the files may be upgraded under a witness that runs."""
_REBUILT = f"secrets/{REBUILT}"


def unpack(files: Files, folder: Path) -> None:
    """Write the bundle's keys and cluster file, where they differ. Raises HoldfastError."""
    for name in files.keys() - {MANIFEST}:
        writing.folder((folder / name).parent)
        writing.write_changed(folder / name, as_bytes(files[name]), 0o600)


async def run(folder: Path) -> None:
    """Run the witness until SIGTERM. Raises HoldfastError if it cannot be started."""
    lock(folder / "lock", "stop that process: a witness must not run twice")
    os.environ[secret_file.FOLDER] = str(folder / "secrets")
    stopping = asyncio.Event()
    for number in (signal.SIGTERM, signal.SIGINT):
        asyncio.get_running_loop().add_signal_handler(number, stopping.set)
    while not stopping.is_set():
        await _Run(folder).until_changed(stopping)


def _say(line: str) -> None:
    with contextlib.suppress(OSError):
        sys.stderr.write(f"{line}\n")


class _Run:
    """One run of the services, with one layout of the cluster."""

    def __init__(self, folder: Path) -> None:
        self._folder, self._state, self._secrets = folder, folder / "state", folder / "secrets"
        self._seen = self._bundle_version()
        self._files = bundle.read(folder / BUNDLE)
        self._cluster, manifest = bundle.parsed(self._files[CLUSTER]), manifest_of(self._files)
        self._place, self._stamp = manifest["place"], manifest["stamp"]
        if self._is_rebuilt(self._files) and self._state.exists():
            self._state.rename(folder / f"before-rebuild-{uuid7()}")
        unpack(self._files, folder)
        writing.folder(self._state)
        self._host = Host(
            self._cluster,
            self._place,
            config=folder / CLUSTER,
            state=self._state,
            secrets=self._secrets,
            report=_say,
            services=manifest["services"][1:],
        )

    async def until_changed(self, stopping: asyncio.Event) -> None:
        """Return once the services have ended, for good or for another layout."""
        self._publish(ready=False)
        _say(
            f"{self._place} of {self._cluster.cluster.name} starts, with logs in {self._state}/log"
        )
        running = asyncio.create_task(self._host.run())
        following = asyncio.create_task(self._follow())
        stopped = asyncio.create_task(stopping.wait())
        done, _ = await asyncio.wait([running, following, stopped], return_when="FIRST_COMPLETED")
        following.cancel()
        stopped.cancel()
        self._host.stop()
        await running
        for task in done:
            task.result()

    async def _follow(self) -> None:
        """Return when the bundle needs a restart. A full disk must not end the vote."""
        member, last_error = self._cluster.places()[self._place], ""
        while True:
            await asyncio.sleep(ticks.until(EVERY))
            try:
                if (seen := self._bundle_version()) != self._seen:
                    files = bundle.read(self._folder / BUNDLE)
                    if manifest_of(files)["stamp"] != self._stamp or self._is_rebuilt(files):
                        return
                    await self._load_keys(files)
                    self._seen = seen
                self._publish(ready=await bus_health.healthy(member))
                last_error = ""
            except (HoldfastError, OSError) as error:
                if str(error) != last_error:
                    _say(last_error := str(error))

    async def _load_keys(self, files: Files) -> None:
        member = self._cluster.places()[self._place]
        unpack(files, self._folder)
        configure_bus(self._cluster, self._place, self._state, self._secrets)
        monitor = f"{monitor_host(member.address)}:{member.bus.monitor_port}"
        loop = asyncio.get_running_loop()
        await asyncio.to_thread(
            key_steps.reload_bus,
            monitor,
            lambda: loop.call_soon_threadsafe(self._host.reload_bus),
            f"tail {self._state}/log/nats-server.log",
        )
        self._files = files
        _say("new keys are loaded")

    def _is_rebuilt(self, files: Files) -> bool:
        """Return whether the bundle is of a cluster with new records, which void the old votes."""
        return files.get(_REBUILT, "") not in ("", read_file(self._folder / _REBUILT))

    def _bundle_version(self) -> tuple[int, int] | None:
        with contextlib.suppress(FileNotFoundError):
            found = (self._folder / BUNDLE).stat()
            return found.st_ino, found.st_mtime_ns
        return None

    def _publish(self, *, ready: bool) -> None:
        """Leave the report that the decider gives to operators' commands."""
        witness, voters = LightWitness.of(self._cluster, self._place), self._cluster.cluster
        report = Installed(
            identity=witness.identity if witness else "",
            version=_VERSION,
            stamp=self._stamp,
            keys=key_steps.digest_of_keys(self._files),
            voter_lists=voters.voter_lists(),
            certificates=key_steps.certificates_in(self._secrets),
            ready=ready,
        )
        writing.write_changed(self._state / INSTALLED, msgspec.json.encode(report), 0o600)
