"""Keeps libvirt from starting a protected domain on a node that does not own it.

A hook refuses `virsh start`, autostart, restores and incoming migrations unless recovery has put a
permit into /run, which is empty after a boot.
"""

import asyncio
import contextlib
import os
import shlex
import signal
import threading
from pathlib import Path

from holdfast.kinds.base import Unable
from holdfast.kinds.vm.virsh import virsh
from holdfast.local import proctable
from holdfast.local.files import replace_durably

HOOKS = Path("/etc/libvirt/hooks/qemu.d")
MARKS = Path("/run/holdfast/domains")
# Never `reconnect`: libvirt kills a running guest if the hook fails there.
_HOOK = """\
#!/bin/sh
# Made by Holdfast, which runs this domain on one node of the cluster at a time.
# To run it without Holdfast: take it out of the cluster file and delete this file.
[ "$1" = {domain} ] || exit 0
case $2 in prepare | start | started | restore | migrate) ;; *) exit 0 ;; esac
[ -e {permit} ] && exit 0
echo "Holdfast protects $1, and its group does not run here: see holdfast status" >&2
exit 1
"""
_writing = threading.Lock()


class Guard:
    """The hook and the permit of one domain."""

    def __init__(self, domain: str) -> None:
        self._hook = HOOKS / f"holdfast-{domain}"
        self._permit = MARKS / f"{domain}.permit"
        self._loaded = MARKS / f"{domain}.hooked"
        self._text = _HOOK.format(domain=shlex.quote(domain), permit=shlex.quote(str(self._permit)))

    async def install(self) -> None:
        """Write the hook and have libvirt load it. Raises ActionFailed."""
        try:
            await asyncio.to_thread(self._write)
            if not self._loaded.exists():
                # libvirt looks for hooks at its start and on SIGHUP, which it only handles once
                # it answers.
                await virsh("uri")
                os.kill(_daemon(), signal.SIGHUP)
                _touch(self._loaded)
        except OSError as error:
            cure = f"recovery must run as root and be able to write {HOOKS}"
            raise Unable(f"libvirt's hook cannot be installed: {error}; {cure}") from error

    def allow(self) -> None:
        """It may be started here. Raises OSError."""
        _touch(self._permit)

    def forbid(self) -> None:
        """It may not, and a start that is under way fails. Never waits."""
        self._permit.unlink(missing_ok=True)

    def remove(self) -> None:
        """Leave the domain to libvirt again. Raises OSError."""
        for file in (self._hook, self._loaded, self._permit):
            file.unlink(missing_ok=True)

    def _write(self) -> None:
        with _writing:
            if os.access(self._hook, os.X_OK) and self._hook.read_bytes() == self._text.encode():
                return
            self._loaded.unlink(missing_ok=True)
            HOOKS.mkdir(parents=True, exist_ok=True)
            # Executable only once it is whole: a broken hook keeps every domain from starting.
            replace_durably(self._hook, self._text.encode(), mode=0o644)
            with self._hook.open("rb") as file:
                os.fchmod(file.fileno(), 0o755)
                os.fsync(file.fileno())


def _touch(mark: Path) -> None:
    MARKS.mkdir(parents=True, exist_ok=True)
    mark.touch()


def _daemon() -> int:
    for name in ("virtqemud", "libvirtd"):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError, ValueError):
            pid = int(Path(f"/run/{name}.pid").read_text())
            if proctable.name(pid) == name:
                return pid
    raise Unable("libvirt's processes cannot be seen: run recovery on the host, not in a container")
