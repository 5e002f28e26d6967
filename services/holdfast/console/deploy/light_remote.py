"""Carries out the steps of a rollout for a light witness, which is not reached over ssh.

A witness that runs gets its keys and its layout over the bus. For a start, another version or a
removal, a person is told the command to run on its machine, and the step waits for the result.
"""

import asyncio
import contextlib
import hashlib
import time
from collections.abc import Callable
from dataclasses import dataclass
from importlib.metadata import version
from pathlib import Path
from typing import Any

from holdfast.client.configurations import ask_place
from holdfast.client.connection import Which, connected
from holdfast.client.recording import login
from holdfast.client.terminal import Console, report
from holdfast.clock import monotonic
from holdfast.config import light_witness
from holdfast.config.light_witness import LightWitness
from holdfast.console.deploy import bundle, cluster_file, sealing
from holdfast.console.deploy.key_steps import digest_of_keys
from holdfast.console.deploy.machine import CLUSTER, STEP_WITHIN, as_bytes
from holdfast.console.deploy.previous import Facts
from holdfast.console.deploy.remote import NoAnswer, Remote
from holdfast.console.deploy.steps import Files, Found, manifest_of
from holdfast.errors import HoldfastError
from holdfast.keys import pins
from holdfast.wire.configurations import MOST_SEALED, Installed, PlaceReply, PlaceRequest

PERSON_WITHIN = 900.0
"""Seconds for which a step waits for a person's command."""
POLL, ATTEMPTS = 1.0, 2


def tell_start(witness: LightWitness, folder: Path, release: str = "") -> None:
    """Print how to start the witness from its bundle in the key folder."""
    release = release or version("holdfast")
    needs = f"the image holdfast:{release}" if witness.in_container else f"~/holdfast-{release}"
    report(
        f"{witness.place}: copy {folder.absolute() / witness.place}.tar.gz to {witness.address}, "
        f"which needs {needs} (see `holdfast manual witness`), and run there:"
    )
    _show(witness.start_command(release))


def _show(command: str) -> None:
    Console(soft_wrap=True).out(f"    {command}", highlight=False)


def missing_secret_files(files: Files) -> list[str]:
    """Return the fence devices' secret files that the bundle of a light witness lacks."""
    wanted = light_witness.secret_files(bundle.parsed(files[CLUSTER]))
    return [str(path) for path in wanted if f"secrets/{path.name}" not in files]


@dataclass
class LightRemote(Remote):
    """Each step is the method of its name, and an `environment` is a version or empty for any."""

    witness: LightWitness
    folder: Path
    """The key folder."""

    async def run[**P, R](self, step: Callable[P, R], *args: P.args, **kwargs: P.kwargs) -> R:
        """Raises HoldfastError."""
        if step.__name__ in ("refresh", "prune", "renew_store"):
            result: Any = None
        else:
            result = await getattr(self, f"_{step.__name__}")(*args, **kwargs)
        outcome: R = result
        return outcome

    async def shell(self, script: str) -> tuple[bool, str]:
        """Run nothing, and find nothing."""
        return False, ""

    async def installed(self, attempts: int = ATTEMPTS) -> Installed | None:
        """Return the witness's report. One that it replaces counts as silent."""
        for _ in range(attempts):
            if reply := await self._ask(PlaceRequest(place=self.place)):
                found = reply.installed
                return found if found and found.identity == self.witness.identity else None
        return None

    async def _ask(self, *requests: PlaceRequest) -> PlaceReply | None:
        """Connect each time: keys and servers change meanwhile. Return the last reply."""
        with contextlib.suppress(HoldfastError):
            async with connected(Which(config=self.folder / CLUSTER, secrets=self.folder)) as bus:
                return [await ask_place(bus, request) for request in requests][-1]
        return None

    async def _gather(self, in_containers: bool) -> Facts:
        found = await self.installed(1)
        return Facts(version=found.version) if found else Facts()

    async def _inspect_machine(self, files: Files) -> Found:
        if (found := await self.installed()) is None:
            return Found(text="", environment="", running=[])
        text, services = files[CLUSTER], manifest_of(files)["services"]
        if found.voter_lists != bundle.parsed(text).cluster.voter_lists():
            text = cluster_file.with_voters(text, *found.voter_lists)
        return Found(text=text, environment=found.version, running=services, version=found.version)

    async def _clock_and_certificates(self) -> tuple[float, dict[str, str]]:
        found = await self.installed()
        return (found.now, found.certificates) if found else (time.time(), {})

    async def _has_newer_list(self, files: Files) -> bool:
        found = await self.installed()
        return found is None or found.keys != digest_of_keys(files)

    async def _check(self, files: Files, environment: str) -> list[str]:
        manifest = manifest_of(files)
        for path in missing_secret_files(files) if manifest["voter"] else ():
            cure = f"copy it into {self.folder / self.place}, and run this command again"
            raise HoldfastError(f"needs the secret file {path}", place=self.place, cure=cure)
        found = await self.installed()
        current = found and found.stamp == manifest["stamp"] and environment in ("", found.version)
        return [] if current else manifest["services"]

    async def _install_keys(self, files: Files) -> None:
        try:
            if (found := await self.installed()) is None:
                raise NoAnswer("does not answer", place=self.place, cure="")
            await self._send(found, files, only_keys=True)
        except NoAnswer as error:
            command = self.witness.start_command(version("holdfast"))
            raise HoldfastError(
                error.problem,
                place=self.place,
                cure=f"run `holdfast deploy` when it is up, or copy {self._save(files)} to "
                f"{self.address} and run `{command}` there",
            ) from error

    async def _start(self, files: Files, environment: str, services: list[str]) -> None:
        def has_version(found: Installed | None) -> bool:
            return found is not None and environment in ("", found.version)

        found = await self.installed()
        if not has_version(found):
            self._save(files)
            tell_start(self.witness, self.folder, environment)
            found = await self._await_person(has_version, "has not been started")
        assert found is not None
        try:
            await self._send(found, files, only_keys=False)
        except NoAnswer as error:
            self._save(files)
            report(f"{self.place} {error.problem}", style="yellow")
            tell_start(self.witness, self.folder, found.version)
            await self._await_person(lambda now: _has(now, files), "has not got its bundle")

    async def _ready(self, files: Files, only: list[str] | None = None) -> None:
        await self._await(lambda found: bool(found and found.ready), STEP_WITHIN, "is not ready")

    async def _leave(self, files: Files) -> None:
        report(f"{self.place}: remove it from {self.address}, by running there:")
        _show(self.witness.remove_command)
        # One lost answer must not pass for its end.
        while await self.installed():
            await self._await_person(lambda found: found is None, "has not been removed")

    def _save(self, files: Files) -> Path:
        bundle.save(path := self.folder.absolute() / f"{self.place}.tar.gz", files)
        return path

    async def _send(self, found: Installed, files: Files, *, only_keys: bool) -> None:
        """Raises NoAnswer if the bus is no way for this bundle."""
        if _has(found, files, only_keys=only_keys):
            return
        sealed = self._sealed(found, files | {CLUSTER: ""} if only_keys else files)
        digest = hashlib.sha256(sealed).hexdigest()
        order = PlaceRequest(place=self.place, install=digest, operator=login())
        deadline = monotonic() + STEP_WITHIN
        # Routes may be down for a moment, because the other places load the same keys.
        while not (reply := await self._ask(PlaceRequest(place=self.place, bundle=sealed), order)):
            if _has(await self.installed(1), files, only_keys=only_keys):
                return
            if monotonic() > deadline:
                raise NoAnswer("does not answer", place=self.place, cure=self.witness.advice)
            await asyncio.sleep(POLL)
        for problem in reply.problems:
            if not _has(await self.installed(), files, only_keys=only_keys):
                raise NoAnswer(f"refuses its bundle: {problem}", place=self.place, cure="")
        await self._await(
            lambda now: _has(now, files, only_keys=only_keys), STEP_WITHIN, "has not loaded it"
        )

    def _sealed(self, found: Installed, files: Files) -> bytes:
        """Any decider could have sent the report, so its certificate must be a listed one."""
        certificate, listed = as_bytes(found.certificates.get("server", "")), pins.read(self.folder)
        with contextlib.suppress(ValueError):
            if listed and pins.pin_of(certificate) in listed.server.get(self.place, []):
                sealed = sealing.seal(bundle.packed(files), certificate)
                if len(sealed) <= MOST_SEALED:
                    return sealed
                raise NoAnswer("needs a bundle too large for the bus", place=self.place, cure="")
        raise NoAnswer("has no certificate that this folder lists", place=self.place, cure="")

    async def _await_person(
        self, wanted: Callable[[Installed | None], bool], problem: str
    ) -> Installed | None:
        report(f"{self.place}: waiting up to {PERSON_WITHIN / 60:.0f} min for that")
        cure = "run this command again, and follow what it prints"
        return await self._await(wanted, PERSON_WITHIN, problem, cure)

    async def _await(
        self, wanted: Callable[[Installed | None], bool], within: float, what: str, cure: str = ""
    ) -> Installed | None:
        deadline = monotonic() + within
        while not wanted(found := await self.installed(1)):
            if monotonic() > deadline:
                cure = cure or f"on {self.address}, see `{self.witness.log_command}`"
                raise HoldfastError(f"{what} after {within:.0f} s", place=self.place, cure=cure)
            await asyncio.sleep(POLL)
        return found


def _has(found: Installed | None, files: Files, *, only_keys: bool = False) -> bool:
    if found is None or found.keys != digest_of_keys(files):
        return False
    return only_keys or found.stamp == manifest_of(files)["stamp"]
