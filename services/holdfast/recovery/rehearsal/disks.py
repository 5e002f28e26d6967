"""Mounts a group's file systems and folders from their views into the sandbox's tree, and removes
the whole tree. The sandbox itself has no block device."""

import contextlib
import os
from pathlib import Path

from holdfast.kinds.filesystem import content, disk, mounting, needs
from holdfast.kinds.filesystem.programs import last, run
from holdfast.kinds.filesystem.task import Problem
from holdfast.kinds.filesystem.task import Task as Filesystem
from holdfast.kinds.folders import idmap, ids, moving, points
from holdfast.kinds.folders.task import Task as Folders
from holdfast.kinds.volume.attaching import attach
from holdfast.kinds.volume.attaching.attachments import AttachmentStore
from holdfast.local import mounts
from holdfast.recovery.rehearsal import kernel
from holdfast.recovery.rehearsal.plan import Cannot, Mounted, Plan

TYPES = ("ext2", "ext3", "ext4", "xfs")
"""Those of which a copy is known not to disturb the mount of its original."""
_WITHOUT_ACCESS_TIMES = ("ro", "noatime", "relatime", "nostrictatime")


def attach_all(plan: Plan) -> dict[str, str]:
    """The block device of each view that has a file system. Raises Cannot, AttachError, OSError."""
    store, found = _store(plan), {}
    for volume in sorted(plan.views.keys() - plan.sockets.keys()):
        view, lacking = plan.views[volume], needs.for_attaching()
        with store.locked(volume):
            known = attach.attach(store, volume, view.export, view.socket, "")
        if known is None:
            raise Cannot(f"this node cannot attach a volume as a device: {lacking}")
        found[volume] = known.path
        if known.how == "file":
            code, output = run("losetup", "--find", "--show", "--direct-io=on", known.path)
            if code:
                raise Cannot("no loop device is available", "see `losetup --all`", last(output))
            found[volume] = last(output)
    return found


def mount(plan: Plan, one: Mounted, devices: dict[str, str]) -> None:
    """Raises Problem where the real start would fail too; also Cannot and OSError."""
    if one.folders:
        _folders(plan, one.folders)
    elif task := one.filesystem:
        point = plan.outside(task.mountpoint)
        point.mkdir(parents=True, exist_ok=True)
        if task.volume:
            _volume(task, devices[task.volume], point)
        else:
            kernel.mount(plan.outside(task.device), point, flags=kernel.BIND)
        for lock in task.locks:
            folder, name = os.path.split(f"{task.mountpoint}/{lock}")
            with contextlib.suppress(FileNotFoundError, NotADirectoryError, IsADirectoryError):
                (plan.outside(folder) / name).unlink()


def offer_sockets(plan: Plan) -> None:
    """Put each view's socket where the group's programs expect the volume's. Raises OSError."""
    for volume, usual in plan.sockets.items():
        target = plan.outside(usual)
        target.parent.mkdir(parents=True, exist_ok=True)
        target.unlink(missing_ok=True)
        target.touch()
        kernel.mount(plan.views[volume].socket, target, flags=kernel.BIND)


def remove(plan: Plan) -> None:
    """Repeatable, from any state of the build. Raises Problem, AttachError, OSError."""
    while mounts.at(mounts.read(), str(plan.root)):
        kernel.detach(plan.root)
    with contextlib.suppress(FileNotFoundError):
        plan.root.rmdir()  # also unmounts the copies in namespaces that were made meanwhile
    store = _store(plan)
    for note in store.folder.glob(".*.json"):
        if known := store.read(note.name[1:].removesuffix(".json")):
            disk.release_loops(known.path)
            attach.detach(store, known)
    if mounts.at(mounts.read(), str(plan.folder)):
        kernel.detach(plan.folder)
    with contextlib.suppress(FileNotFoundError):
        plan.folder.rmdir()


def mount_options(configured: str, type: str) -> str:
    """The options for a view, from those of the real mount. Pure.

    Access times tell whether the service uses the volume. Without `nouuid`, the kernel would refuse
    to mount the real XFS beside its copy. A view may be closed while it is mounted, so neither the
    options nor the superblock may ask for `errors=panic`.
    """
    own = ["strictatime", "nodev", "nouuid" if type == "xfs" else "errors=remount-ro"]
    kept = (one for one in configured.split(",") if one not in ("", *_WITHOUT_ACCESS_TIMES))
    return ",".join([*(one for one in kept if not one.startswith("errors=")), *own])


def _store(plan: Plan) -> AttachmentStore:
    return AttachmentStore(plan.folder / "devices")


def _volume(task: Filesystem, device: str, point: Path) -> None:
    found = content.kind_of(device)
    if not found:
        raise Cannot(f"{task.name} has no file system yet", "start the group once")
    if task.type not in ("", "auto", found):
        raise Problem(f"{task.name} holds {found}, not `{task.type}`: correct `type`")
    if found not in TYPES:
        raise Cannot(f"{task.name} holds {found}, and only ext4 and XFS can be rehearsed")
    if found != "xfs":  # its repair needs a mount first, and is left out
        mounting.check_before_mount(task, found, device, lambda: None)
    options = mount_options(task.options, found)
    code, output = run("mount", "-n", "-t", found, "-o", options, device, str(point))
    if code:
        raise Problem(f"{task.name} cannot be mounted: {output}")


def _folders(plan: Plan, task: Folders) -> None:
    if not plan.outside(f"{task.store}/{moving.RECORD}").exists():
        raise Cannot(
            f"{task.store} does not have the data", "finish `holdfast protect --move-data`"
        )
    translation = ids.translation(task)
    for path in task.paths:
        source = str(plan.outside(task.stored(path)))
        points.make(point := str(plan.outside(path)))
        if translation.needed:
            idmap.bind(task, translation, source, point)
        else:
            kernel.mount(source, point, flags=kernel.BIND)
