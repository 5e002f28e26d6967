"""Keeps libvirt from starting a protected domain on a node that does not own it.

A hook refuses `virsh start`, autostart, restores and incoming migrations unless recovery has put a
permit into /run, which is empty after a boot. The permit for an arrival holds the id of a move, and
admits only a domain whose XML has that id: the source puts it there, and `virsh start` lacks it.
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
from holdfast.local import absent, proctable
from holdfast.local.files import replace_atomically, replace_durably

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
[ "$2" != restore ] && grep -qsFf {arrival} && exit 0
echo "Holdfast protects $1, and its group does not run here: see holdfast status" >&2
exit 1
"""
_RETIRED = """\
#!/bin/sh
# Made by `holdfast unprotect`, which gave this domain to another host.
[ "$1" = {domain} ] || exit 0
case $2 in prepare | start | started | restore | migrate) ;; *) exit 0 ;; esac
echo "Holdfast gave $1 to another host, where it may run. To run it here, delete $0" >&2
exit 1
"""
_writing = threading.Lock()


class Guard:
    """The hook and the permit of one domain."""

    def __init__(self, domain: str) -> None:
        self._domain, self._hook = domain, HOOKS / f"holdfast-{domain}"
        self._permit = MARKS / f"{domain}.permit"
        self._loaded = MARKS / f"{domain}.hooked"
        self._arrival = MARKS / f"{domain}.arrival"
        words = {"domain": domain, "permit": self._permit, "arrival": self._arrival}
        self._text = _HOOK.format_map({key: shlex.quote(str(one)) for key, one in words.items()})

    async def install(self) -> None:
        """Write the hook and have libvirt load it. Raises ActionFailed."""
        try:
            await asyncio.to_thread(self._write, self._text)
            if not self._loaded.exists():
                # libvirt looks for hooks at its start and on SIGHUP, which it only handles once
                # it answers.
                await virsh("uri")
                os.kill(_daemon(), signal.SIGHUP)
                write_mark(self._loaded)
        except OSError as error:
            cure = f"recovery must run as root and be able to write {HOOKS}"
            raise Unable(f"libvirt's hook cannot be installed: {error}; {cure}") from error

    def allow(self) -> None:
        """It may be started here. Raises OSError."""
        write_mark(self._permit)

    def forbid(self) -> None:
        """It may not, and a start that is under way fails. Never waits."""
        self._permit.unlink(missing_ok=True)
        with contextlib.suppress(FileNotFoundError):
            os.truncate(self._arrival, 0)

    def expect(self, move: str) -> None:
        """Only that move may bring it. Raises OSError."""
        write_mark(self._arrival, move)

    def expected(self) -> str | None:
        """The move of an arrival; "" if that is forbidden and may have left a QEMU; else None."""
        return _read(self._arrival)

    def adopt(self, move: str) -> bool:
        """Make the arrival of that move the guest that may run here; whether it is that now."""
        if self.expected() == move:
            self._arrival.rename(self._permit)
        return _read(self._permit) == move

    def forget_arrival(self) -> None:
        """Nothing of an arrival is left."""
        self._arrival.unlink(missing_ok=True)

    def remove(self) -> None:
        """Leave the domain to libvirt again. Raises OSError."""
        for file in (self._hook, self._loaded, self._permit):
            file.unlink(missing_ok=True)

    def retire(self) -> None:
        """Keep refusing a domain that now belongs to another host. Raises OSError."""
        self.forbid()
        if absent.exists(self._hook):
            self._write(_RETIRED.format(domain=shlex.quote(self._domain)))

    def _write(self, text: str) -> None:
        with _writing:
            if os.access(self._hook, os.X_OK) and self._hook.read_bytes() == text.encode():
                return
            self._loaded.unlink(missing_ok=True)
            HOOKS.mkdir(parents=True, exist_ok=True)
            # Executable only once it is whole: a broken hook keeps every domain from starting.
            replace_durably(self._hook, text.encode(), mode=0o644)
            with self._hook.open("rb") as file:
                os.fchmod(file.fileno(), 0o755)
                os.fsync(file.fileno())


def write_mark(mark: Path, text: str = "") -> None:
    """Replace a file in MARKS. Raises OSError."""
    MARKS.mkdir(parents=True, exist_ok=True)
    replace_atomically(mark, text.encode())


def _read(mark: Path) -> str | None:
    try:
        return mark.read_text()
    except FileNotFoundError:
        return None


def _daemon() -> int:
    for name in ("virtqemud", "libvirtd"):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError, ValueError):
            pid = int(Path(f"/run/{name}.pid").read_text())
            if proctable.name(pid) == name:
                return pid
    raise Unable("libvirt's processes cannot be seen: run recovery on the host, not in a container")
