"""Gives a clone its own disks, firmware variables and TPM state, and removes what is left of it.

libvirt changes the owner of each file that a domain names, so a clone names no file of the node.
"""

import asyncio
import contextlib
import json
import os
import shutil
from pathlib import Path
from xml.etree.ElementTree import Element, SubElement

from holdfast.kinds.base import ActionFailed, Unable
from holdfast.kinds.rehearsing import Stage
from holdfast.kinds.vm import clone as clones
from holdfast.kinds.vm import definition, firmware_files, firmware_state
from holdfast.kinds.vm.clone import Clone
from holdfast.kinds.vm.firmware_files import Part
from holdfast.kinds.vm.qemu import PID_FILES
from holdfast.kinds.vm.section import VmResource
from holdfast.local import programs

LOGS = Path("/var/log/libvirt/qemu")
WITHIN = 30.0
MOST_LAYERS = 32
MOST_WRITTEN = 1 << 30
"""Bytes that a guest may write to an image of the node. They go to a deleted file in /var/tmp."""
_SOCKET = "/run/holdfast-{name}.sock"
"""As the manual lets AppArmor allow them."""
_LEFT_BY_LIBVIRT = (
    "/var/log/libvirt/qemu/{name}*",
    "/var/log/swtpm/libvirt/qemu/{name}*",
    "/var/lib/libvirt/qemu/domain-*-{name}*",
    "/var/lib/libvirt/qemu/channel/target/domain-*-{name}*",
    "/var/lib/libvirt/qemu/ram/*-{name}*",
    "/var/lib/libvirt/swtpm/{uuid}*",
    "/etc/apparmor.d/libvirt/libvirt-{uuid}*",
    f"{PID_FILES}/{{name}}*",
    _SOCKET.format(name="{name}*"),
)


async def provide(clone: Clone, original: Element, stage: Stage, config: VmResource) -> None:
    """Complete the clone's definition. Raises Unable, ActionFailed and OSError."""
    await asyncio.to_thread(_copy_files, clone, original, stage)
    if config.state_volume and firmware_state.has_state(original):
        state = firmware_state.FirmwareState(config, stage.node, stage.sockets)
        await _put_state(clone, await state.preview(original, stage.views[config.state_volume]))
    images = _Images(clone, stage)
    for disk in clone.images:
        await images.lead(disk)
    await definition.grant_sockets(clone.definition)


def remove(run: str) -> None:
    """What libvirt keeps of a run's clones, more of it after a power cut. Raises OSError."""
    for pattern in _LEFT_BY_LIBVIRT:
        named = Path(pattern.format(name=clones.prefix(run), uuid=clones.uuid_prefix(run)))
        for path in named.parent.glob(named.name):
            with contextlib.suppress(FileNotFoundError):  # libvirt was faster
                (shutil.rmtree if path.is_dir() else os.unlink)(path)


async def _put_state(clone: Clone, state: dict[Part, bytes]) -> None:
    """After `_copy_files`, which has given the clone a path of its own for the variables."""
    paths = firmware_files.paths(clone.definition)
    for part, content in state.items():
        owner = await definition.qemu_user(clone.definition) if part == "nvram" else 0
        await asyncio.to_thread(firmware_files.put, paths[part], content, owner)


def _copy_files(clone: Clone, original: Element, stage: Stage) -> None:
    for number, one in enumerate(clone.files):
        path = one.text or ""
        if one.tag == "loader" and _only_read(one) and not stage.on_volume(path):
            continue  # libvirt recognises firmware by its path, and leaves the file alone
        one.text = str(stage.folder / f"{one.tag}-{number}")
        try:
            _copy(_found(path, stage), Path(one.text))
        except FileNotFoundError:
            if one.tag != "nvram":  # libvirt makes that from its template
                raise ActionFailed(f"its <{one.tag}> {path} does not exist") from None
    state = firmware_files.TPM_STATES / original.findtext("uuid", "none")
    if original.find("devices/tpm") is not None and state.exists():
        _copy(state, state.with_name(clone.definition.findtext("uuid", "")))


def _only_read(loader: Element) -> bool:
    return loader.get("readonly") == "yes" or loader.get("type", "rom") == "rom"


def _found(path: str, stage: Stage) -> Path:
    """The sandbox lacks the node's network file systems."""
    inside = stage.outside(path)
    return inside if stage.on_volume(path) or inside.exists() else Path(path)


def _copy(source: Path, target: Path) -> None:
    """With owner and mode."""
    found = source.stat()
    if source.is_dir():
        target.mkdir(mode=0o700)
        for child in source.iterdir():
            _copy(child, target / child.name)
    else:
        target.touch(mode=0o600)
        shutil.copyfile(source, target)
    os.chown(target, found.st_uid, found.st_gid)
    target.chmod(found.st_mode & 0o777)


class _Images:
    """An image on a volume is used on the view. qemu-nbd serves any other, and drops the writes."""

    def __init__(self, clone: Clone, stage: Stage) -> None:
        self._clone, self._stage = clone, stage
        self._served = 0

    async def lead(self, disk: Element) -> None:
        """Change the disk's source."""
        source, driver = disk.find("source"), disk.find("driver")
        assert source is not None
        path, kind = source.get("file", ""), "raw" if driver is None else driver.get("type", "raw")
        if source.get("startupPolicy") == "optional" and not await self._exists(path):
            source.set("file", str(self._stage.folder / "absent"))
        elif file := await self._on_volume(disk, path, kind, MOST_LAYERS):
            source.set("file", str(file))
        elif source.find("encryption") is not None:
            raise Unable(f"its encrypted image {path} is on no volume of the group")
        else:
            writable = disk.find("readonly") is None
            clones.lead_to_socket(disk, await self._serve(path, kind, writable=writable))
            if driver is not None:
                driver.set("type", "raw")
                driver[:] = []

    async def _exists(self, path: str) -> bool:
        return await asyncio.to_thread(lambda: _found(path, self._stage).exists())

    async def _on_volume(self, layer: Element, path: str, kind: str, layers: int) -> Path | None:
        """The view's image, with a header that names no file of the node; None if it has none.

        The images below it are added to `layer`: AppArmor keeps libvirt's helper from reading most
        headers in the rehearsal's folder, and QEMU may open only what that helper finds.
        """
        if not await self._exists(path):
            raise ActionFailed(f"its image {path} does not exist")
        if not await asyncio.to_thread(self._stage.on_volume, path):
            return None
        file = await asyncio.to_thread(self._stage.outside, path)
        if kind == "raw":
            return file
        info = json.loads(await _run("qemu-img", "info", "--output=json", "-f", kind, str(file)))
        if kind != "qcow2" or "data-file" in info["format-specific"]["data"] or not layers:
            raise Unable(f"its image {path} may lead to other files: only plain qcow2 and raw do")
        below = SubElement(layer, "backingStore")  # an empty one ends the chain
        if backing := info.get("backing-filename"):
            path = os.path.join(os.path.dirname(path), backing)
            kind = info.get("backing-filename-format", "raw")
            if found := await self._on_volume(below, path, kind, layers - 1):
                backing = str(found)
                below.set("type", "file")
                SubElement(below, "source", file=backing)
            else:
                socket = await self._serve(path, kind, writable=False)
                backing, kind = f"nbd+unix:///?socket={socket}", "raw"
                clones.lead_to_socket(below, socket)
            SubElement(below, "format", type=kind)
            await _run("qemu-img", "rebase", "-u", "-f", "qcow2", "-F", kind, "-b", backing, file)
        return file

    async def _serve(self, path: str, kind: str, *, writable: bool) -> str:
        """The socket of a server that is born in the run's control group."""
        file = await asyncio.to_thread(_found, path, self._stage)
        if writable and file == Path(path):
            raise Unable(
                f"its image {path} is on shared storage or holds a volume's copy, so it may be in "
                "use: only a switchover can test this guest"
            )
        # A domain's name may be too long for a socket.
        own = f"{self._clone.definition.findtext('uuid', '')[-8:]}-{self._served}"
        socket = _SOCKET.format(name=clones.prefix(self._stage.id) + own)
        self._served += 1
        group = self._stage.cgroup.path / "guests"
        script = 'mkdir -p "$0" && echo $$ >"$0/cgroup.procs" && exec "$@"'
        server = ("qemu-nbd", "--fork", "--snapshot" if writable else "--read-only")
        limited = ("sh", "-c", script, group, "prlimit", f"--fsize={MOST_WRITTEN}")
        await _run(*limited, *server, "--format", kind, "--socket", socket, file)
        return socket


async def _run(*command: str | Path) -> str:
    ended = await programs.run([str(one) for one in command], WITHIN, merged=False)
    if ended.code == programs.NOT_FOUND:
        raise Unable("its image files need qemu-img and qemu-nbd (Debian: qemu-utils)")
    if not ended.ok:
        raise ActionFailed(f"an image cannot be opened: {ended.diagnosis}")
    return ended.text
