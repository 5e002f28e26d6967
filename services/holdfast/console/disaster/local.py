"""What this place knows by itself, for `holdfast status` without a leader and for `rescue`."""

import contextlib
import os
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path

import msgspec

from holdfast.client import cures
from holdfast.client.connection import this_place
from holdfast.client.cures import Cure
from holdfast.clock import monotonic
from holdfast.config.load import load
from holdfast.config.model import ClusterFile
from holdfast.config.volume_check import volumes_of
from holdfast.config.volumes import DrbdVolume, SharedVolume
from holdfast.console.deploy.steps import has_left
from holdfast.console.disaster import sighting
from holdfast.errors import HoldfastError
from holdfast.local.boot import boot_id
from holdfast.local.state_folder import LOCK, locked
from holdfast.rescue import copies, files, sides
from holdfast.rescue.mark import MARK, PROGRESS, SUPERSEDED, Mark, Progress
from holdfast.rescue.notices import Notice
from holdfast.rescue.runtime import last_file
from holdfast.rescue.stops import read_stops
from holdfast.structs import replace
from holdfast.timing import LONGEST_TTL


class _Lease(msgspec.Struct):
    boot: str = ""
    valid_until: float = 0.0


class View(msgspec.Struct, frozen=True, kw_only=True):
    """The fields are keys of `status --json`."""

    cluster: str
    place: str
    missing: list[str]
    rescued: dict[str, str]
    copies: dict[str, str]
    wrong: list[str]
    advice: str
    commands: list[str]
    splits: list[sides.Split] = []
    cures: list[Cure] = []
    stopped: dict[str, str] = {}
    """A sentence for each group that is left out of the advice, since an operator stopped it."""

    def text(self) -> str:
        """For people."""
        lines = [f"cluster {self.cluster}, as {self.place} knows it"]
        lines += [f"! {one}" for one in self.wrong]
        lines += [f"! no answer from {', '.join(self.missing)}"] if self.missing else []
        lines += [f"group {name} is rescued here: {one}" for name, one in self.rescued.items()]
        lines += [f"{sentence}, so it needs no rescue" for sentence in self.stopped.values()]
        lines += [f"volume {name}: {one}" for name, one in self.copies.items()]
        return "\n".join([*lines, self.advice, *(f"    {one}" for one in self.commands)])


@dataclass(frozen=True, kw_only=True)
class Here:
    """This machine's place. Every method raises HoldfastError."""

    cluster: ClusterFile
    place: str
    state: Path
    secrets: Path

    def has_left(self) -> bool:
        """Whether a rescue, here or elsewhere, has taken the place out of its cluster."""
        return has_left(self.state)

    def progress(self, mark: Mark) -> Progress | None:
        """What a recovery that runs now has done about that mark."""
        found = files.load(self.state / PROGRESS, Progress)
        current = found is not None and (found.mark, found.boot) == (mark.id, boot_id())
        return found if current and locked(self.state / "recovery" / LOCK) else None

    def copy(self, volume: str) -> copies.Copy | None:
        """Of a replicated volume."""
        return copies.read(self.state / "storage_replication" / volume)

    def currency(self, volume: str) -> str:
        """How current the volume is here."""
        config = self.cluster.volumes[volume]
        if isinstance(config, SharedVolume):
            return "it is shared storage, which has every write"
        if isinstance(config, DrbdVolume):
            return "this copy lacks what was written after DRBD lost its peer: see `drbdadm status`"
        return currency(self.copy(volume), boot_id())

    async def view(self, problem: str) -> View:
        """`problem`: why no leader was heard."""
        mark = files.load(self.state / MARK, Mark)
        notice = files.load(self.state / SUPERSEDED, Notice)
        up, progress = await sighting.with_bus(self.cluster), self.progress(mark) if mark else None
        rescued = dict.fromkeys(mark.running() if mark else (), "recovery does not run")
        if progress is not None:
            for name in rescued:
                known = (progress.phases.get(name), progress.problems.get(name))
                rescued[name] = ", ".join(filter(None, known))
        groups = [
            name
            for name, one in self.cluster.groups.items()
            if one.enabled and self.place in one.nodes and name not in rescued
        ]
        stops = read_stops(self.state)
        stopped = {name: stops.describe(name) for name in groups if name in stops.reasons}
        groups = [name for name in groups if name not in stopped]
        commands, splits = [f"holdfast rescue {name}" for name in groups], []
        if notice or (mark and mark.rescues):
            accounts = await sides.gather(self.cluster, self.place, self.state, notice)
            splits = sides.splits(self.cluster, accounts)
        if mark:
            problem = "this place has left its cluster: nothing is replicated, or fails over"
            problem = (
                "a rebuild has stopped its groups, and has not ended" if mark.ending else problem
            )
            advice, commands = "To go on, run:", [*commands, "holdfast rebuild"]
        elif notice:
            problem = f"{notice.sentence()}, so this place starts and fences nothing"
            advice = f"Run this on {notice.node}; or, if that is done, `holdfast replace`:"
            commands = ["holdfast rebuild"]
        elif (left := self._promised()) > LONGEST_TTL:
            problem = (
                f"announced work: the groups here run on for {left / 60:.0f} min without votes"
            )
            advice, commands, groups = "Bring a majority of the voters back before then.", [], []
        else:
            advice = "Bring a majority of the voters back. If they are lost for good, run"
            advice += ":" if commands else " `holdfast rescue` on a host, or `holdfast rebuild`."
        if splits:
            choices = sides.choices(splits)
            first, second = choices
            advice = f"Choose a side. The first keeps {first}'s data, and the second {second}'s:"
            commands, groups = list(choices.values()), []
        missing = [one for one in self.cluster.places() if one not in (*up, self.place)]
        silent = [replace(cures.of_silence(name), command="") for name in missing]
        return View(
            cluster=self.cluster.cluster.name,
            place=self.place,
            missing=missing,
            rescued=rescued,
            copies={v: self.currency(v) for one in groups for v in volumes_of(self.cluster, one)},
            wrong=[problem, *sides.describe(splits)],
            advice=advice,
            commands=commands,
            splits=splits,
            stopped=stopped,
            cures=[*silent, *(Cure(command=line) for line in commands if not splits)],
        )

    def _promised(self) -> float:
        """The seconds for which this host's lease still lasts."""
        with contextlib.suppress(HoldfastError):
            lease = files.load(self.state / "recovery/lease.json", _Lease)
            if lease is not None and lease.boot == boot_id():
                return lease.valid_until - monotonic()
        return 0.0


def find() -> Here | None:
    """None unless this is a place whose files this user may read."""
    if (found := this_place()) and os.access(found["STATE"], os.W_OK):
        state, secrets = Path(found["STATE"]), Path(found["SECRETS"])
        with contextlib.suppress(HoldfastError):
            cluster = load(last_file(state, Path(found["CONFIG"])))
            return Here(cluster=cluster, place=found["PLACE"], state=state, secrets=secrets)
    return None


def currency(copy: copies.Copy | None, boot: str = "") -> str:
    """What a replicated copy has, and what may be lost with it. `boot`: its host's. Pure."""
    if copy is None:
        return "there is no copy, or the files beside its data are lost"
    if copy.obstacle():
        return f"this copy cannot be used: {copy.obstacle()}"
    known, unless = copy.known, "so it has every write unless another host went on without it"
    if copy.stale:
        return "this copy was restored or changed by hand, so it is not known what it lacks"
    if copy.primary == copy.member:
        return f"this copy was the primary, {unless}"
    if known.in_sync:
        return f"this copy was in sync when it last heard the cluster, {unless}"
    since = known.complete_at.get(copy.member) or known.behind_since
    text = "it is not known which writes this copy lacks"
    if since:
        at = datetime.fromisoformat(since).astimezone().isoformat(" ", "seconds")
        text = f"this copy has every write up to {at}, and later ones may be lost"
    if copy.resyncing:
        return f"{text}; a rescue first undoes its unfinished resync"
    if not copy.intact or not (copy.clean or boot in ("", copy.boot)):
        return f"{text}; its host has lost power, so check the data afterwards"
    return text
