"""The driver `nas`: an NFS export, mounted on the node that owns the volume and on no other.

The epoch is on the export: `.holdfast/<epoch>` is a symbolic link to its owner's name. No file is
opened or locked, because that would wait for the lease of a dead owner, 90 s on most servers, and
for the grace period of a restarted server. Making a link is atomic on every NFS.

A standby mounts nothing, and only calls the server's procedure NULL (RFC 5531).
"""

import asyncio
import contextlib
import errno
import os
import socket
import struct
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from holdfast.config.volumes import NFS_RECOVERY, NasVolume
from holdfast.kinds.filesystem.kind import HELPERS
from holdfast.kinds.filesystem.section import FilesystemResource
from holdfast.local import action_time, mounts, programs
from holdfast.local.environment import clean_environment
from holdfast.local.program_logs import GRANT, ProgramLog
from holdfast.storage_replication.core.epochs import Mark, refusal
from holdfast.storage_replication.shell.drivers.base import ProbeResult, VolumeProblem

MARKS = ".holdfast"
_NFS = 100003
_ID = 0x486F6C64
_LAST_FRAGMENT = 1 << 31
_CALL = struct.Struct(">6I16x")
"""Id, call, version of RPC, program, its version, procedure; no credentials."""
_REPLY = struct.Struct(">4x3I8xI")
"""Id, reply, accepted; no verifier; success."""
TRIES = 3
"""Of each request, within the volume's `timeout`."""


def claim_mark(root: Path, wanted: Mark, *, marked: bool) -> None:
    """Raise the epoch. `marked`: it was active before. Raises VolumeProblem, OSError."""
    folder = root / MARKS
    if not marked:
        folder.mkdir(exist_ok=True)
    confirm_mark(root, wanted)
    with contextlib.suppress(FileExistsError):
        (folder / str(wanted.epoch)).symlink_to(wanted.node)
    confirm_mark(root, wanted)
    for epoch in _epochs(folder):
        if epoch < wanted.epoch:
            (folder / str(epoch)).unlink(missing_ok=True)


def confirm_mark(root: Path, mine: Mark) -> None:
    """It takes writes, and no other node has claimed it since. Raises VolumeProblem, OSError."""
    folder = root / MARKS
    try:
        os.utime(folder)  # goes to the server, and ends what this node has cached of the folder
    except FileNotFoundError as error:
        raise VolumeProblem(
            f"the export has lost its folder {MARKS}: is the file system mounted on the server? "
            "If this is the right data, make that folder there"
        ) from error
    if problem := refusal(latest_mark(root), mine):
        raise VolumeProblem(problem)


def latest_mark(root: Path) -> Mark:
    """The highest epoch on the export, and its owner. Only reads. Raises OSError."""
    epoch = max(_epochs(root / MARKS), default=0)
    return Mark(epoch=epoch, node=os.readlink(root / MARKS / str(epoch))) if epoch else Mark()


def _epochs(folder: Path) -> list[int]:
    return [int(name) for name in os.listdir(folder) if name.isdecimal()]


def ping(host: str, port: int, version: int, within: float) -> None:
    """Raises VolumeProblem."""
    call = _CALL.pack(_ID, 0, 2, _NFS, version, 0)
    try:
        with socket.create_connection((host, port), within) as server:
            server.sendall((_LAST_FRAGMENT | len(call)).to_bytes(4) + call)
            with server.makefile("rb") as answers:
                reply = answers.read(_REPLY.size)
    except OSError as error:
        reason = error.strerror or error
        raise VolumeProblem(f"the NFS server {host} does not answer: {reason}") from error
    if len(reply) < _REPLY.size or _REPLY.unpack(reply) != (_ID, 1, 0, 0):
        raise VolumeProblem(f"{host} does not offer NFS {version} at port {port}: set `version`")


class NasDriver:
    """Mounts and unmounts by the program of the kind `filesystem`, which ends the users first."""

    name = "nas"

    def __init__(self, volume: str, config: NasVolume, *, fenced: bool) -> None:
        """`fenced`: this host has a fence device or a watchdog."""
        self.place, self._volume, self._config = config.path, volume, config
        self._mount = FilesystemResource(
            mountpoint=config.path,
            device=config.export,
            type="nfs",
            options=mount_options(config, fenced=fenced),
            stop_timeout=2 * config.request_timeout,
        ).commands()
        self._mounting = threading.Lock()
        """A mount that comes late must not follow the unmount that was to undo it."""
        self._size = 0

    def activate(self, wanted: Mark, *, marked: bool) -> None:
        """Have the server shut the others out if it can be told to, mount, and raise the epoch."""
        with self._mounting:
            if self._config.grant is not None:
                self._refuse_past(wanted)
                environment = {
                    "HOLDFAST_VOLUME": self._volume,
                    "HOLDFAST_EXPORT": self._config.export,
                    "HOLDFAST_NODE": wanted.node,
                    "HOLDFAST_EPOCH": str(wanted.epoch),
                }
                log, within = ProgramLog(self._volume, GRANT), self._config.takes / 2
                _run("`grant`", self._config.grant, environment, within, log=log)
            _run("mounting", self._mount.start, self._mount.environment, self._config.takes)
        with self._mounted() as root:
            claim_mark(root, wanted, marked=marked)

    def release(self) -> None:
        """On return no write of this node is left that could still reach the server."""
        with self._mounting:
            mount = self._mount
            _run("unmounting", mount.stop, mount.environment, self._config.takes, self.place)

    def probe(self, active: Mark) -> None:
        """By a write to the server."""
        with self._mounted() as root:
            confirm_mark(root, active)
            about = os.statvfs(root)
        self._size = about.f_blocks * about.f_frsize

    def inspect(self) -> ProbeResult:
        """Whether the server answers this node. The size is known where it has been mounted."""
        config = self._config
        if not any(Path(folder, "mount.nfs").exists() for folder in HELPERS):
            raise VolumeProblem("mount.nfs is not installed (Debian: nfs-common)")
        ping(config.server, config.port, int(config.version), config.probe_deadline / 2)
        return ProbeResult(self._size, 0)

    def _refuse_past(self, wanted: Mark) -> None:
        """Keep a late activation from taking the export away from a later owner.

        If the server does not let this node read the mark, `grant` alone can compare the epochs.
        """
        mount, within, known = self._mount, self._config.request_timeout, Mark()
        borrowed = self._there() is None
        with suppress(VolumeProblem, OSError):
            if borrowed:
                _run("mounting", mount.start, mount.environment, within)
            with self._mounted() as root:
                known = latest_mark(root)
        if borrowed and self._there() is not None:
            # That mount has cached the rights that this node had before the grant.
            _run("unmounting", mount.stop, mount.environment, self._config.takes)
        if problem := refusal(known, wanted):
            raise VolumeProblem(problem)

    def _there(self) -> mounts.Mount | None:
        """The mount of the export at its path."""
        there = mounts.at(mounts.read(), mounts.resolve(os.path.normpath(self.place)))
        same = there is not None and there.source.rstrip("/") == self._config.export.rstrip("/")
        return there if same else None

    @contextmanager
    def _mounted(self) -> Iterator[Path]:
        """The export, and never the empty folder below it."""
        export, there = self._config.export, self._there()
        if there is None:
            raise VolumeProblem(f"{export} is not mounted at {self.place}")
        try:
            yield Path(there.point)
        except OSError as error:
            if error.errno not in (errno.ESTALE, errno.EACCES, errno.EPERM, errno.EROFS):
                raise
            raise VolumeProblem(
                f"{export} refuses this node ({error.strerror}): export it to this node, and let "
                f"root write to its folder {MARKS}"
            ) from error


def mount_options(config: NasVolume, *, fenced: bool) -> str:
    """The operator's come last, and so count. Pure.

    A stop can hang on a hard mount, and only a fence ends that. A `timeout` asks for errors.
    """
    chosen = NFS_RECOVERY.intersection((config.options or "").split(","))
    default = "hard" if fenced and config.timeout is None else "soft"
    options = [
        f"vers={config.version:g}",
        f"port={config.port}",
        "proto=tcp6" if ":" in config.server else "proto=tcp",
        *([] if chosen else [default]),
        f"timeo={round(config.request_timeout * 10 / TRIES)},retrans={TRIES - 1},retry=0",
        # Else the cache outlives an unmount while another folder of that file system is mounted.
        "nosharecache",
    ]
    if config.version == 3:
        options.append("nolock")  # the server would keep a dead owner's locks until it reboots
    return ",".join([*options, *filter(None, [config.options])])


def _run(
    what: str,
    argv: list[str],
    environment: dict[str, str],
    within: float,
    *storage: str,
    log: ProgramLog | None = None,
) -> None:
    """Run Holdfast's own program, or with `log` a user's. Raises VolumeProblem."""

    async def run() -> programs.Ended:
        async with action_time.observing(storage), action_time.timeout(within):
            return await programs.run(argv, None, clean_environment() | environment)

    try:
        result = asyncio.run(run())
    except TimeoutError:
        raise VolumeProblem(f"{what} failed: it did not end within {within:g} s") from None
    if not result.ok:
        reason = result.explain(log, what) if log else result.diagnosis
        raise VolumeProblem(f"{what} failed: {reason}")
