"""The driver `nas`: an NFS export, mounted on the node that owns it and on no other."""

import asyncio
import errno
import os
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from holdfast.checks import command
from holdfast.config.model import CommandCheck
from holdfast.config.volumes import NFS_RECOVERY, NasVolume
from holdfast.kinds.filesystem.kind import HELPERS
from holdfast.kinds.filesystem.section import FilesystemResource
from holdfast.local import mounts
from holdfast.local.environment import clean_environment
from holdfast.storage_replication.drivers.base import ProbeResult, VolumeProblem
from holdfast.storage_replication.drivers.nas import marks
from holdfast.storage_replication.drivers.nas.ping import ping
from holdfast.storage_replication.epochs import Mark, refusal

TRIES = 3
"""Of each request, within the volume's `timeout`."""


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
            stop_timeout=2 * config.patience,
        ).commands()
        self._mounting = threading.Lock()
        """A mount that comes late must not follow the unmount that was to undo it."""
        self._size = 0

    def activate(self, wanted: Mark, *, marked: bool) -> None:
        """Have the server shut the others out if it can be told to, mount, and raise the epoch."""
        with self._mounting:
            if self._config.grant is not None:
                self._refuse_past(wanted)
                told = {
                    "HOLDFAST_VOLUME": self._volume,
                    "HOLDFAST_EXPORT": self._config.export,
                    "HOLDFAST_NODE": wanted.node,
                    "HOLDFAST_EPOCH": str(wanted.epoch),
                }
                _run("`grant`", self._config.grant, told, self._config.takes / 2)
            _run("mounting", self._mount.start, self._mount.environment, self._config.takes)
        with self._mounted() as root:
            marks.claim(root, wanted, marked=marked)

    def release(self) -> None:
        """On return no write of this node is left that could still reach the server."""
        with self._mounting:
            _run("unmounting", self._mount.stop, self._mount.environment, self._config.takes)

    def probe(self, active: Mark) -> None:
        """By a write to the server."""
        with self._mounted() as root:
            marks.confirm(root, active)
            about = os.statvfs(root)
        self._size = about.f_blocks * about.f_frsize

    def look(self) -> ProbeResult:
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
        mount, within, known = self._mount, self._config.patience, Mark()
        borrowed = self._there() is None
        with suppress(VolumeProblem, OSError):
            if borrowed:
                _run("mounting", mount.start, mount.environment, within)
            with self._mounted() as root:
                known = marks.latest(root)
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
                f"root write to its folder {marks.FOLDER}"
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
        f"timeo={round(config.patience * 10 / TRIES)},retrans={TRIES - 1},retry=0",
        # Else the cache outlives an unmount while another folder of that file system is mounted.
        "nosharecache",
    ]
    if config.version == 3:
        options.append("nolock")  # the server would keep a dead owner's locks until it reboots
    return ",".join([*options, *filter(None, [config.options])])


def _run(what: str, argv: list[str], environment: dict[str, str], within: float) -> None:
    check = CommandCheck(command=argv, deadline=within)
    result = asyncio.run(command.run(check, clean_environment() | environment))
    if not result.ok:
        raise VolumeProblem(f"{what} failed: {result.reason}")
