"""Moves the disks of a running guest to other storage: QEMU copies each, and then switches to it.

A copy goes on when the command ends, and is taken up again. Up to its switch, the old side of a
disk has all the data. libvirt knows whether the switch was made, but not after a loss of power: so
a mark is stored for each disk before its switch, and removed once the definition is stored.
"""

import asyncio
import contextlib
import math
import os
import tempfile
from collections.abc import Iterator, Mapping
from datetime import datetime
from pathlib import Path

import msgspec

from holdfast.clock import monotonic
from holdfast.console.deploy.machine import STATE
from holdfast.console.progress import Progress
from holdfast.console.protect.changing import AGAIN
from holdfast.console.protect.guest.disks import Destination, Disk, Side, disks_of, redirected
from holdfast.errors import HoldfastError
from holdfast.kinds.base import ActionFailed
from holdfast.kinds.vm import definition, qemu
from holdfast.kinds.vm.virsh import Domain, virsh
from holdfast.local import aside
from holdfast.local.boot import boot_id
from holdfast.local.files import replace_durably, sync_folder
from holdfast.structs import replace

MARKS = STATE / "protect"
DEFINITIONS = Path("/etc/libvirt/qemu")
POLL = 0.5
ANSWER_WITHIN = 120.0
STALLED_AFTER = 900.0
"""Seconds in which a copy must gain on the guest."""
CLEARED_WITHIN = 4 * 3600.0
"""Seconds before a copy begins: QEMU first clears its destination, which takes minutes a TiB."""


class Mark(msgspec.Struct, frozen=True, kw_only=True):
    """A disk whose copy has begun."""

    destination: Destination
    original: str
    """The file that is set aside after the switch; empty for a device or a volume."""
    switching_since: str = ""
    """Wall time, for people. Empty: the switch has not begun."""
    run: str = ""
    """The QEMU that was told to switch. While it runs, it shows the outcome."""


@contextlib.contextmanager
def about(domain: str) -> Iterator[None]:
    """Failures of libvirt and of files, as errors of the command."""
    try:
        yield
    except (ActionFailed, OSError, msgspec.DecodeError) as error:
        cure = f"correct that, and {AGAIN}"
        raise HoldfastError(str(error), place=f"guest {domain}", cure=cure) from error


async def host_path(disk: Disk) -> str:
    """The file or device of a disk that is on the host. Raises ActionFailed."""
    if disk.type != "volume":
        return disk.path
    pool, _, volume = disk.path.partition("/")
    return (await virsh("vol-path", "--pool", pool, "--vol", volume)).strip()


class Switch:
    """For one domain. `newer` is the operator's answer to `questions`.

    All methods raise what `about` translates.
    """

    def __init__(self, domain: str, newer: Side | None = None) -> None:
        self.domain, self._newer = Domain(domain), newer
        self._folder = MARKS / domain

    async def disks(self) -> dict[str, Disk]:
        """As the guest runs, or else as it would start."""
        return disks_of(await definition.read(self.domain))

    def marks(self) -> dict[str, Mark]:
        """By target."""
        files = sorted(self._folder.glob("*.json"))
        return {one.stem: msgspec.json.decode(one.read_bytes(), type=Mark) for one in files}

    async def questions(self) -> list[str]:
        """A sentence for each disk of which only the operator can say where its data is."""
        disks, run, found = await self.disks(), self._run(), []
        for target, mark in self.marks().items():
            known = target not in disks or disks[target].path == mark.destination.path
            if known or not mark.switching_since or mark.run == run:
                continue
            if self._newer is None:
                found.append(_question(target, mark, runs=bool(run)))
            elif self._newer == mark.destination.side and run:
                found.append(f"the guest runs on the other side of {target}: shut it down first")
        return found

    async def settle(self) -> None:
        """Finish or forget each switch that was interrupted."""
        for question in await self.questions():
            raise ActionFailed(question)
        for target, mark in self.marks().items():
            if not mark.switching_since:
                continue
            disk = await self._after_switch(target)
            chosen = not self._run() and self._newer == mark.destination.side
            if disk is not None and (disk.path == mark.destination.path or chosen):
                await self._finish(target, mark)
            else:
                self._store(target, replace(mark, switching_since=""))

    async def copy(self, wanted: Mapping[str, Destination]) -> None:
        """Return when each copy has caught up. QEMU keeps it so from then on. After `settle`."""
        await self._give_up_others(wanted)
        disks = await self._unmoved(wanted)
        for target, disk in disks.items():
            if disk.job != wanted[target].path:
                await self._begin(disk, wanted[target])
        least, deadline = math.inf, monotonic() + CLEARED_WITHIN
        with Progress(f"copying {', '.join(disks)}") as progress:
            while not all(one.job_state == "yes" for one in await self._copying(wanted)):
                jobs = [await self._progress(target) for target in disks]
                done, total = map(sum, zip(*jobs, strict=True))
                progress.update(done, total)
                # Of a job that has not begun, libvirt says that it has done 0 of 1 bytes.
                if all(cur or end > 1 for cur, end in jobs) and total - done < least:
                    least, deadline = total - done, monotonic() + STALLED_AFTER
                if monotonic() > deadline:
                    raise ActionFailed(
                        f"the copy has not gained on the guest for {STALLED_AFTER / 60:.0f} min: "
                        "choose a quieter hour, or slow its writes with `virsh blkdeviotune`"
                    )
                await asyncio.sleep(POLL)

    async def switch(self, wanted: Mapping[str, Destination]) -> None:
        """Have the guest use the copies. Nothing may start it meanwhile."""
        for disk in await self._copying(wanted):
            mark, now = self.marks()[disk.target], datetime.now().astimezone()
            mark = replace(mark, switching_since=now.isoformat(" ", "seconds"), run=self._run())
            self._store(disk.target, mark)
            await self._job(disk.target, "--pivot")
            after = (await self.disks())[disk.target]
            if after.path != mark.destination.path:
                raise ActionFailed(f"{disk.target} has not switched to {mark.destination.path}")
            await self._finish(disk.target, mark)

    async def stop_autostart(self) -> None:
        """Also for the boot after a loss of power."""
        await self.domain.do("autostart", "--disable")
        with contextlib.suppress(FileNotFoundError):
            sync_folder(DEFINITIONS / "autostart")

    async def _give_up_others(self, wanted: Mapping[str, Destination]) -> None:
        """End the copies in the other direction."""
        disks = await self.disks()
        for target, mark in self.marks().items():
            if wanted.get(target) != mark.destination:
                if target in disks and disks[target].job == mark.destination.path:
                    await self._job(target, "--abort")
                self._forget(target)

    def _run(self) -> str:
        """Names the guest's QEMU; empty if there is none."""
        found = qemu.find(self.domain.name)
        return f"{boot_id()} {found.process}" if found else ""

    async def _job(self, target: str, option: str) -> str:
        return await self.domain.do("blockjob", "--path", target, option, within=ANSWER_WITHIN)

    async def _unmoved(self, wanted: Mapping[str, Destination]) -> dict[str, Disk]:
        disks = await self.disks()
        if gone := wanted.keys() - disks.keys():
            raise ActionFailed(f"it has no disk {min(gone)} any more")
        return {one: disks[one] for one in wanted if disks[one].path != wanted[one].path}

    async def _copying(self, wanted: Mapping[str, Destination]) -> list[Disk]:
        disks = await self._unmoved(wanted)
        for target, disk in disks.items():
            if disk.job != wanted[target].path:
                raise ActionFailed(
                    f"the copy of {target} has ended, and its data is still in {disk.path}: see "
                    "`holdfast volume status`, the free space, and whether the guest runs"
                )
        return list(disks.values())

    async def _begin(self, disk: Disk, destination: Destination) -> None:
        options = ["--path", disk.target, "--transient-job"]
        if destination.export:
            await definition.grant_sockets(await definition.read(self.domain), destination.path)
            options.append("--reuse-external")
        await asyncio.to_thread(self._mark, disk.target, await host_path(disk), destination)
        try:
            with _file_of(destination.xml()) as xml:
                await self.domain.do("blockcopy", *options, "--xml", xml, within=ANSWER_WITHIN)
        except ActionFailed as error:
            if "Permission denied" not in str(error):
                raise
            hint = "AppArmor or SELinux may forbid it: see `holdfast manual protect-guest`"
            raise ActionFailed(f"{error}; {hint}") from error

    async def _progress(self, target: str) -> tuple[int, int]:
        said = await self._job(target, "--raw")
        values = dict(line.strip().partition("=")[::2] for line in said.splitlines())
        return int(values.get("cur", 0)), int(values.get("end", 0))

    async def _after_switch(self, target: str) -> Disk | None:
        """libvirt goes on with a switch whose command was killed."""
        deadline = monotonic() + ANSWER_WITHIN
        while (disk := (await self.disks()).get(target)) and disk.job_state == "pivot":
            if monotonic() > deadline:
                raise ActionFailed(f"the switch of {target} does not end: see `virsh blockjob`")
            await asyncio.sleep(POLL)
        return disk

    async def _finish(self, target: str, mark: Mark) -> None:
        """libvirt changes the definition too, but not durably, and not for a volume of a pool."""
        stored = await self.domain.do("dumpxml", "--inactive", "--security-info")
        with _file_of(redirected(stored, {target: mark.destination})) as xml:
            await virsh("define", "--file", xml, within=ANSWER_WITHIN)
        await asyncio.to_thread(self._retire, target, mark.original)

    def _mark(self, target: str, source: str, destination: Destination) -> None:
        """The mark says that an image is this command's own, and may be made anew."""
        if not destination.export and target in self.marks():
            Path(destination.path).unlink(missing_ok=True)
        elif not destination.export and os.path.lexists(destination.path):
            raise ActionFailed(f"{destination.path} exists")
        original = source if os.path.isfile(source) else ""
        self._store(target, Mark(destination=destination, original=original))

    def _retire(self, target: str, original: str) -> None:
        """Set the image aside, so that no older definition starts on outdated data."""
        sync_folder(DEFINITIONS)
        if os.path.exists(original):
            aside.put(original, original, aside.KEPT)
        self._forget(target)

    def _store(self, target: str, mark: Mark) -> None:
        self._folder.mkdir(parents=True, exist_ok=True)
        for folder in self._folder.parents[:2]:
            sync_folder(folder)
        replace_durably(self._folder / f"{target}.json", msgspec.json.encode(mark))

    def _forget(self, target: str) -> None:
        (self._folder / f"{target}.json").unlink()
        sync_folder(self._folder)


def _question(target: str, mark: Mark, *, runs: bool) -> str:
    new = mark.destination.side
    old = "image" if new == "volume" else "volume"
    since = f" It has been started on the {old} since." if runs else ""
    return (
        f"the guest ended after {target} began to switch from the {old} to the {new}, at "
        f"{mark.switching_since}, and libvirt has not stored the outcome.{since} The {old} is "
        f"sound, and lacks at most what was written between that time and that end: give --newer "
        f"{old}. Give --newer {new} only if you know that the switch was completed"
    )


@contextlib.contextmanager
def _file_of(xml: str) -> Iterator[str]:
    """Only root may read it: a definition may hold passwords."""
    with tempfile.NamedTemporaryFile("w", encoding="utf-8", suffix=".xml") as file:
        file.write(xml)
        file.flush()
        yield file.name
