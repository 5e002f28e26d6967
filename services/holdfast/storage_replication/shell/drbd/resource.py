"""One DRBD resource of this node, driven through drbd-utils.

Whatever a running volume depends on uses `drbdsetup`, which reads no file: a typo in /etc/drbd.d
stops `drbdadm` for every resource.
"""

import asyncio
import contextlib
import os
import re
import signal
import socket
from asyncio.subprocess import DEVNULL, PIPE, Process
from collections.abc import AsyncIterator, Callable
from pathlib import Path

from holdfast.config.model import ClusterFile
from holdfast.config.volume_check import address_of
from holdfast.config.volumes import DrbdVolume
from holdfast.errors import HoldfastError
from holdfast.kinds.filesystem.programs import PATH
from holdfast.local import programs
from holdfast.local.files import replace_durably
from holdfast.parsing.text import printable
from holdfast.storage_replication.core import drbd_config, drbd_status
from holdfast.storage_replication.core.drbd_status import Status

WITHIN = 25.0
"""Seconds for a command. A promotion waits for the `fence-peer` handler."""
REAPED_WITHIN = 1.0
_ENVIRONMENT = {"PATH": PATH, "LC_ALL": "C"}
_INSTALL = "install drbd-utils, kmod and util-linux"
FILES = Path("/etc/drbd.d")
_LOADED = Path("/proc/drbd")
_NO_ADDRESS = "not found on this host"


class DrbdFailed(HoldfastError):
    """DRBD refused, does not answer, or is not set up as it must be."""


class Unsafe(DrbdFailed):
    """The handler or a setting that the record rests on is missing: the copy is not promoted."""


class NoMetadata(DrbdFailed):
    """The disk has never been a copy of DRBD."""


class Resource:
    """Every method raises DrbdFailed."""

    def __init__(self, cluster: ClusterFile, volume: str, config: DrbdVolume, node: str) -> None:
        self.name = config.resource or volume
        self._cluster, self._volume, self._config, self._node = cluster, volume, config, node

    async def status(self) -> Status:
        """As the kernel has it now."""
        if not _has_device(self._config.minor):
            return Status()
        output = await self._run("drbdsetup", "events2", "--now", "--statistics", self.name)
        found = drbd_status.parse(output)
        # Commands go by the device's number: after a typo they would hit another resource.
        return found if found.minor == self._config.minor else Status()

    async def follow(self, on_event: Callable[[str], None]) -> None:
        """Pass on each of its events, for as long as `drbdsetup` tells them."""
        # It must not outlive a service that is killed: the unit lets its children live.
        command = ("setpriv", "--pdeathsig", "KILL", "drbdsetup", "events2", self.name)
        async with self._started(*command) as process:
            assert process.stdout is not None
            async for line in process.stdout:
                on_event(line.decode(errors="replace"))

    async def configure(self) -> None:
        """Load the module, and write the resource's file unless it is the operator's."""
        if not _version():
            await self._run("modprobe", "drbd")
        if self._config.resource is None:
            await self._write_file()

    async def require_file(self) -> None:
        """Check the resource's file. The kernel runs the handler through drbdadm, which reads it.

        Raises Unsafe.
        """
        try:
            dump = await self._run("drbdadm", *drbd_config.dump_arguments(self.name))
        except DrbdFailed as error:
            raise self._failed(error.problem, error.cure, Unsafe) from error
        if demands := drbd_config.demands(dump, self.name, self._config, nine=_nine()):
            raise self._failed(
                f"DRBD's resource {self.name} needs {' and '.join(demands)}",
                f"correct /etc/drbd.d on both nodes, then run `drbdadm adjust {self.name}`",
                Unsafe,
            )

    async def require_settings(self) -> None:
        """What the record rests on must hold in the kernel, whatever the files say by now."""
        shown = await self._show()
        wanted = {
            "fencing": drbd_config.fencing_policy(self._config),
            "protocol": self._config.protocol,
        }
        for key, value in re.findall(r"^\s*(fencing|protocol)\s+([\w-]+);", shown, re.MULTILINE):
            if value != wanted[key]:
                raise self._failed(
                    f"DRBD runs {self.name} with `{key} {value}`, not `{wanted[key]}`",
                    f"run `drbdadm adjust {self.name}`",
                    Unsafe,
                )

    async def require_failover(self) -> None:
        """The kernel must be able to promote this copy after its peer is lost."""
        if obstacle := drbd_config.failover_obstacle(await self._show(), _helper()):
            problem, cure = obstacle
            raise self._failed(f"a failover to {self._node} would fail: {problem}", cure)

    async def adjust(self) -> None:
        """Bring the resource up as its file says.

        drbdadm refuses that while the local address is gone, as on a direct cable to a host that
        is off. The disk is then attached without a connection, and the error is still raised.
        """
        try:
            await self._run("drbdadm", "adjust", self.name)
        except DrbdFailed as error:
            if _NO_ADDRESS in error.problem:
                await self._attach()
            raise

    async def connect(self, *, discard: bool = False) -> None:
        """`discard`: after a split brain, the peer's data replaces what was written here."""
        if discard and (await self.status()).connection != "StandAlone":
            await self._run("drbdadm", "disconnect", self.name)
        if _nine() and "connection {" not in await self._show():
            # After `_attach`, DRBD 9 does not know the peer. This defines and connects it.
            await self._run("drbdadm", "adjust", "--skip-disk", self.name)
            return
        await self._run(
            "drbdadm", "connect", *(["--discard-my-data"] if discard else []), self.name
        )

    async def promote(self, *, force: bool = False) -> None:
        """`force`: although DRBD knows that this copy is not the latest."""
        await self._run("drbdsetup", "primary", self._target(), *(["--force"] if force else []))

    async def demote(self) -> None:
        """Refused while the device is open."""
        await self._run("drbdsetup", "secondary", self._target())

    async def thaw(self) -> None:
        """Let frozen reads and writes go on."""
        await self._run("drbdsetup", "resume-io", self._config.minor)

    async def detach(self) -> None:
        """Let go of the disk, without waiting for anything."""
        await self._run("drbdsetup", "detach", self._config.minor, "--force")

    async def down(self) -> None:
        """Take it out of the kernel."""
        await self._run("drbdsetup", "down", self.name)

    async def resize(self) -> None:
        """Grow the device to what both disks have room for."""
        await self._run("drbdadm", "resize", self.name)

    async def backing(self) -> str:
        """The disk below it."""
        return (await self._run("drbdadm", "sh-ll-dev", self.name)).strip()

    async def make_metadata(self) -> None:
        """Whatever its disk holds is lost."""
        await self._run("wipefs", "--all", "--", await self.backing())
        await self._run("drbdadm", "create-md", "--force", self.name)

    async def _attach(self) -> None:
        if _nine():
            await self._run("drbdadm", "adjust", "--skip-net", self.name)
            return
        if not _has_device(self._config.minor):
            await self._run("drbdadm", "new-resource", self.name)
            await self._run("drbdadm", "new-minor", self.name)
        if not (await self.status()).attached:
            await self._run("drbdadm", "attach", self.name)

    async def _show(self) -> str:
        return await self._run("drbdsetup", "show", "--show-defaults", self.name)

    async def _write_file(self) -> None:
        """Taken back if DRBD refuses it: that would stop `drbdadm` for all resources."""
        path = FILES / f"holdfast-{self.name}.res"
        try:
            text = await asyncio.wait_for(asyncio.to_thread(self._text), WITHIN)
            before = path.read_bytes() if path.exists() else b""
            if before == text:
                return
            replace_durably(path, text, mode=0o644)
            try:
                await self._run("drbdadm", "sh-nop")
            except DrbdFailed:
                replace_durably(path, before, mode=0o644)
                raise
        except OSError as error:
            raise self._failed(
                f"{path} cannot be written: {error}",
                "install drbd-utils, and check that the nodes' addresses resolve",
            ) from error

    def _text(self) -> bytes:
        hosts = []
        for node, member in sorted(self._config.members.items()):
            address = address_of(self._cluster, node, member)
            hosts.append(
                drbd_config.Host(
                    # DRBD finds its own section by the host name, which need not be the node's.
                    name=os.uname().nodename if node == self._node else f"peer-{node}",
                    disk=member.path or "",
                    address=str(socket.getaddrinfo(address, None)[0][4][0]),
                    port=member.port or 0,
                )
            )
        return drbd_config.render(self.name, self._config, hosts, nine=_nine()).encode()

    def _target(self) -> str:
        return self.name if _nine() else self._config.minor

    async def _run(self, *command: str) -> str:
        """What it prints. That may hold DRBD's shared secret, so errors quote stderr alone."""
        words = " ".join(command)
        ended = await programs.run(command, WITHIN, _ENVIRONMENT, merged=False)
        if ended.ok:
            return ended.text
        if ended.late:
            raise self._failed(f"`{words}` hangs for {WITHIN:g} s", "see `dmesg`")
        if ended.code in (None, programs.NOT_FOUND):
            raise self._failed(f"{command[0]} cannot be run: {ended.diagnosis}", _INSTALL)
        output = printable(ended.errors.decode(errors="replace"))
        if re.search("No valid meta.data", output):
            raise NoMetadata(
                "its disk has no DRBD metadata",
                place=f"volume {self._volume}",
                cure=f"a new volume: `holdfast volume create {self._volume}`; a new disk: "
                f"`holdfast volume members add {self._volume} {self._node}`",
            )
        cure = "see /etc/drbd.d and `dmesg`"
        if _NO_ADDRESS in output:
            cure = "check the link to the peer, and keep the address while the link is down"
        raise self._failed(f"`{words}`: {output}", cure)

    @contextlib.asynccontextmanager
    async def _started(self, *command: str) -> AsyncIterator[Process]:
        try:
            process = await asyncio.create_subprocess_exec(
                *command,
                stdin=DEVNULL,
                stdout=PIPE,
                stderr=DEVNULL,
                env=_ENVIRONMENT,
                process_group=0,
            )
        except OSError as error:
            problem = f"{command[0]} cannot be run: {error.strerror}"
            raise self._failed(problem, _INSTALL) from error
        try:
            yield process
        finally:
            if process.returncode is None:
                with contextlib.suppress(ProcessLookupError, TimeoutError):
                    os.killpg(process.pid, signal.SIGKILL)
                    await asyncio.wait_for(process.wait(), REAPED_WITHIN)

    def _failed(self, problem: str, cure: str, kind: type[DrbdFailed] = DrbdFailed) -> DrbdFailed:
        return kind(problem, place=f"volume {self._volume}", cure=cure)


def _has_device(minor: str) -> bool:
    return Path(f"/sys/block/drbd{minor}").exists()


def _version() -> str:
    """Of the kernel's module; "": it is not loaded."""
    try:
        return _LOADED.read_text().removeprefix("version: ")
    except FileNotFoundError:
        return ""


def _helper() -> str:
    """The program through which the kernel runs handlers."""
    try:
        return Path(drbd_config.HELPER).read_text(errors="replace").strip()
    except OSError:
        return "drbdadm"


def _nine() -> bool:
    return not _version().startswith("8.")
