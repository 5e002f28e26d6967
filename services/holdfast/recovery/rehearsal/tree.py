"""Builds the sandbox's files: a throw-away overlay on each of the node's own file systems.

Unlike a read-only mount, an overlay also leads to none of the host's Unix sockets.
"""

import contextlib
import os
import re
import shutil
import stat
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path

from holdfast.kinds.filesystem.kind import FSTAB, parse_fstab
from holdfast.local import mounts
from holdfast.local.mounts import Mount, within
from holdfast.local.rehearsing import FOLDER
from holdfast.recovery.rehearsal import kernel
from holdfast.recovery.rehearsal.plan import Cannot, Plan

LARGE_LOG = 1 << 20
_ON_DISKS = ("ext2", "ext3", "ext4", "xfs", "btrfs", "zfs", "f2fs", "jfs")
_LOCAL = (*_ON_DISKS, "tmpfs", "overlay", "squashfs", "erofs")
_OF_THE_KERNEL = ("/proc", "/sys", "/dev", "/run", "/boot", "/efi")
_OF_ENGINES = ("/var/lib/docker", "/var/lib/containers", "/var/lib/kubelet", "/var/lib/lxcfs")
_NOT_IN_RUN = ("systemd", "holdfast", "user", "log", "udev", "credentials", "docker", "containerd")


def chosen(
    table: Sequence[Mount], claimed: Sequence[str], at_boot: Sequence[str], *, scripted: bool
) -> tuple[list[Mount], list[str]]:
    """The mounts that get an overlay, outermost first, and the points of those left out. Pure.

    `at_boot`: the mount points of fstab. A group's file system must never get one, because its
    owner's unmount would then succeed while the overlay keeps it mounted.
    """
    top = {one.point: one for one in table if not mounts.hiding(table, one)}
    of_host = {top[point].device for point in ("/", *at_boot) if point in top}
    pool = top["/"].source.partition("/")[0] if top["/"].type == "zfs" else None
    of_host |= {one.device for one in table if one.source.partition("/")[0] == pool}
    of_groups = {top[point].device for point in claimed if point in top}
    # An engine mounts a clone's volumes outside the run's folder; an overlay would outlive them.
    of_runs = {one.device for one in table if within(one.point, str(FOLDER))} - of_host
    kept, left = [top["/"]], list[str]()
    for point, one in sorted(top.items())[1:]:
        inside = any(within(point, folder) for folder in (*_OF_THE_KERNEL, *claimed, *left))
        of_engine = one.type not in _ON_DISKS and any(within(point, up) for up in _OF_ENGINES)
        if inside or of_engine or one.device in of_runs:
            continue
        doubtful = (
            one.device in of_groups
            or (one.type in _ON_DISKS and one.source.startswith(mounts.OF_VOLUMES))
            or (scripted and one.type != "tmpfs" and not within(point, "/snap"))
        )
        if one.type in _LOCAL and (one.device in of_host or not doubtful):
            kept.append(one)
        else:
            left.append(point)
    return kept, left


def build(plan: Plan) -> list[str]:
    """Mount the root; the mount points that it lacks. Raises Cannot, OSError."""
    plan.folder.mkdir(parents=True)
    plan.folder.parent.chmod(0o711)
    kernel.mount("tmpfs", plan.folder, "tmpfs", kernel.NO_DEVICES, f"mode=711,size={plan.room}")
    kernel.mount("", plan.folder, flags=kernel.PRIVATE)
    plan.root.mkdir()
    (plan.folder / "layers").mkdir(mode=0o700)
    fstab = FSTAB.read_text("utf-8", "replace") if FSTAB.exists() else ""
    at_boot = [os.path.normpath(one.point) for one in parse_fstab(fstab) if one.cure()]
    claimed = [mounts.resolve(point) for point in plan.claimed]
    table, own = mounts.read(), os.path.realpath(sys.prefix)
    at_boot += [one.point for one in table if within(own, one.point)]  # Holdfast runs from them
    kept, left = chosen(table, claimed, at_boot, scripted=plan.scripted)
    for number, one in enumerate(kept):
        try:
            _overlay(plan, one.point, plan.folder / "layers" / str(number))
        except OSError as error:
            if one.point == "/":
                raise Cannot(
                    f"no overlay can be mounted on this node's root ({error.strerror})",
                    "see the kernel's log, and whether `modprobe overlay` succeeds",
                ) from error
            left.append(one.point)
    _new_run(plan)
    for number, path in enumerate([*plan.hidden, "/var/log/journal"]):
        _hide(plan, path, plan.folder / "empty" / str(number))
    _empty_large_logs(plan)
    return left


def written(plan: Plan) -> Iterator[tuple[str, Path]]:
    """The mount point of each overlay, and the folder that has what was written to it."""
    for upper in (plan.folder / "layers").glob("*/upper"):  # none if the point had just gone
        yield os.readlink(upper.with_name("point")), upper


def _overlay(plan: Plan, point: str, layer: Path) -> None:
    target = plan.outside(point)
    if not os.path.isdir(point):  # a single file, as a container's /etc/hosts
        if os.path.isfile(point) and os.path.getsize(point) < LARGE_LOG:
            shutil.copyfile(point, target)
        return
    layer.mkdir()
    (layer / "point").symlink_to(point)
    (layer / "work").mkdir()
    _copy_folder(point, layer / "upper")
    lower = re.sub(r"[\\,:]", r"\\\g<0>", point)
    options = f"lowerdir={lower},upperdir={layer}/upper,workdir={layer}/work,index=off"
    # With metacopy, a change of owner or mode does not copy the file.
    kernel.mount("overlay", target, "overlay", kernel.NO_DEVICES, f"{options},metacopy=on")


def _copy_folder(source: str, target: Path) -> None:
    """Its owner and mode, without content."""
    about = os.stat(source)
    target.mkdir()
    os.chown(target, about.st_uid, about.st_gid)
    target.chmod(stat.S_IMODE(about.st_mode))


def _new_run(plan: Plan) -> None:
    """An empty /run, with the folders that the node's boot has made for its services."""
    new = plan.folder / "run"
    _copy_folder("/run", new)
    points = {one.point for one in mounts.read()} - {"/run/lock"}

    def copy(source: str, target: Path, depth: int) -> None:
        for entry in list(os.scandir(source)):
            if entry.path in points or (depth == 1 and entry.name.startswith(_NOT_IN_RUN)):
                continue
            with contextlib.suppress(FileNotFoundError):
                if entry.is_symlink():
                    (target / entry.name).symlink_to(os.readlink(entry))
                elif entry.is_dir():
                    _copy_folder(entry.path, target / entry.name)
                    if depth < 3:
                        copy(entry.path, target / entry.name, depth + 1)

    copy("/run", new, 1)
    kernel.mount(new, plan.outside("/run"), flags=kernel.BIND)


def _hide(plan: Plan, path: str, empty: Path) -> None:
    target = plan.outside(path)
    if target == plan.root:
        return
    if target.is_dir():
        empty.mkdir(parents=True)
        kernel.mount(empty, target, flags=kernel.BIND)
    elif target.is_file():
        target.unlink()


def _empty_large_logs(plan: Plan) -> None:
    """The first line that is added to a file would copy all of it into memory."""
    for folder, _, names in os.walk(plan.outside("/var/log")):
        for path in (os.path.join(folder, name) for name in names):
            with contextlib.suppress(OSError):
                about = os.lstat(path)
                if stat.S_ISREG(about.st_mode) and about.st_size > LARGE_LOG:
                    os.close(os.open(path, os.O_WRONLY | os.O_TRUNC | os.O_NOFOLLOW))
