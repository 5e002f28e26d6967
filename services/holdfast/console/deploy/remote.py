"""Runs the installer's steps on another machine, with the user's own ssh and its settings.

A step runs in a release of Holdfast there. A machine without a fitting release first gets one,
which no service uses until a later step says so.
"""

import asyncio
import contextlib
import shlex
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass, field
from importlib.metadata import version
from typing import BinaryIO

from holdfast.client.terminal import warn
from holdfast.console.deploy import unpacking
from holdfast.console.deploy.archives import NAME_IT, Archive, Package, Source, numbers
from holdfast.console.deploy.machine import INSTALL_WITHIN, RELEASES, STEP_WITHIN, Failed
from holdfast.errors import HoldfastError, Repair
from holdfast.local import step_runner

WITHIN, SURVEY_WITHIN = INSTALL_WITHIN + 3 * STEP_WITHIN, STEP_WITHIN
INSTALLER = "holdfast.console.deploy"
_OPTIONS = ("-T", "-oBatchMode=yes", "-oConnectTimeout=30", "-oServerAliveInterval=15")


class NoAnswer(HoldfastError):
    """The machine was not reached, or it is not known how the step ended."""

    repairs = (Repair.MACHINE, Repair.NETWORK)


class NoRelease(HoldfastError):
    """The machine has no release that runs steps, and this command has no archive to send."""


@dataclass
class Remote:
    """The machine of a place. Any user but root goes through sudo. Raises HoldfastError."""

    place: str
    address: str
    user: str
    source: Source = field(default_factory=Source, kw_only=True, compare=False)
    _system: unpacking.System | None = field(default=None, init=False, compare=False)

    async def run[**P, R](self, step: Callable[P, R], *args: P.args, **kwargs: P.kwargs) -> R:
        """Run one of the steps that `__main__.py` lists. Keys travel on standard input only."""
        async with self.started(INSTALLER) as runner:
            return await runner.run(WITHIN, step, *args, **kwargs)

    @contextlib.asynccontextmanager
    async def started(self, program: str) -> AsyncIterator[step_runner.Runner]:
        """Start a module of Holdfast that serves steps."""
        argv = self._command(await self.python(), "-I", "-m", program)
        async with step_runner.started(argv, self.place, self.no_answer) as runner:
            yield runner

    async def python(self) -> str:
        """Return the Python for steps: one of this command's version, if that can be had."""
        system, ours = await self.survey(), version("holdfast")
        fitting = [name for name in system.releases if name.startswith(f"{ours}-")]
        packages = (self.source.default, self.source.own)
        package = next((one for one in packages if one and one.version == ours), None)
        if package and (
            package is self.source.named or not fitting or _is_unpacked(package, system)
        ):
            release = await self.install(package)
        elif fitting or system.releases:
            release = max(fitting or system.releases, key=numbers)
        elif self.source.default:
            release = await self.install(self.source.default)
        else:
            raise NoRelease(f"has no release of Holdfast {ours}", place=self.place, cure=NAME_IT)
        return f"{RELEASES / release}/bin/python"

    async def survey(self) -> unpacking.System:
        """Return what the machine offers to a release. It is asked only once."""
        if self._system is None:
            try:
                async with asyncio.timeout(SURVEY_WITHIN):
                    failed, output = await self.shell(unpacking.survey_script())
            except TimeoutError:
                failed, output = True, f"none within {SURVEY_WITHIN:.0f} s"
            with contextlib.suppress(ValueError):
                self._system = None if failed else unpacking.parse_survey(output)
            if self._system is None:
                raise self.no_answer(output)
        return self._system

    async def install(self, package: Package, *, keep_all: bool = False) -> str:
        """Unpack a release beside those that are there, if need be, and return its name.

        With `keep_all` it keeps the archives for all processors, to install any other machine.
        """
        system = await self.survey()
        try:
            archive = unpacking.archive_for(system, package)
            if (release := archive.release) not in system.releases:
                unpacking.require_means(system, archive.size * unpacking.GROWTH)
                warn(f"{self.place}: unpacking {RELEASES / release}, which starts nothing", "")
                await self._upload(archive, unpacking.unpack_command(archive))
                system.room -= archive.size * unpacking.GROWTH
                system.releases[release] = {archive.path.name}
            for other in package.archives.values() if keep_all else ():
                if other.path.name not in system.releases[release]:
                    unpacking.require_means(system, other.size)
                    await self._upload(other, unpacking.keep_command(other, release))
                    system.releases[release].add(other.path.name)
        except Failed as error:
            raise error.at(self.place) from error
        return release

    async def _upload(self, archive: Archive, command: str) -> None:
        cure = "correct that, and run the command again"
        try:
            with archive.path.open("rb") as file:
                code, output = await self._ssh(self._command("sh", "-c", command), file)
        except OSError as error:
            raise Failed(f"{archive.path} cannot be read: {error.strerror}", cure) from error
        if code == 255:  # of ssh itself
            raise self.no_answer(output)
        if code:
            raise Failed(f"{archive.path.name} is not installed: {output.strip()[-1000:]}", cure)

    async def shell(self, script: str) -> tuple[bool, str]:
        """Return whether a script for `sh` has failed, and its output. It needs no release."""
        request = f"PATH=$PATH:/usr/sbin:/sbin\n({script}\n) </dev/null 2>&1 && printf '\\0'\n"
        _, output = await self._ssh(self._command("sh"), request.encode())
        return "\0" not in output, output.replace("\0", "")

    def no_answer(self, reason: str) -> NoAnswer:
        """Return the error for a machine that does not answer."""
        login = shlex.join(["ssh", f"{self.user}@{self.address}", *self._sudo, "true"])
        problem = f"no answer over ssh: {reason.strip()[-1000:]}"
        return NoAnswer(problem, place=self.place, cure=f"`{login}` must work without a prompt")

    @property
    def _sudo(self) -> tuple[str, ...]:
        return () if self.user == "root" else ("sudo", "-n")

    def _command(self, *words: str) -> tuple[str, ...]:
        command = shlex.join([*self._sudo, *words])
        return ("ssh", *_OPTIONS, "-l", self.user, "--", self.address, command)

    async def _ssh(self, argv: tuple[str, ...], given: bytes | BinaryIO) -> tuple[int, str]:
        pipe = asyncio.subprocess.PIPE
        stdin, request = (pipe, given) if isinstance(given, bytes) else (given, None)
        try:
            ssh = await asyncio.create_subprocess_exec(*argv, stdin=stdin, stdout=pipe, stderr=pipe)
        except OSError as error:
            raise self.no_answer(str(error)) from error
        try:
            output, complaint = await asyncio.wait_for(ssh.communicate(request), WITHIN)
        except TimeoutError:
            raise self.no_answer(f"none within {WITHIN:.0f} s") from None
        finally:
            with contextlib.suppress(ProcessLookupError):
                ssh.kill()
            code = await ssh.wait()
        return code, (output + complaint).decode(errors="replace")


def _is_unpacked(package: Package, system: unpacking.System) -> bool:
    return any(archive.release in system.releases for archive in package.archives.values())
