"""Sentences about volumes."""

from holdfast.events import storage
from holdfast.events.sentences.words import number, say, seconds


@say.register
def _(data: storage.VolumeActivated) -> str:
    return (
        f"Volume {data.volume} is usable on {data.node} at epoch {data.epoch} "
        f"({data.driver}, {seconds(data.took)})"
    )


@say.register
def _(data: storage.VolumeReleased) -> str:
    return f"Volume {data.volume} is released on {data.node} (epoch {data.epoch})"


@say.register
def _(data: storage.VolumeRefused) -> str:
    return f"Volume {data.volume} is refused on {data.node} (epoch {data.epoch}): {data.reason}"


@say.register
def _(data: storage.VolumeCreated) -> str:
    copies = ", ".join(data.members)
    return f"Volume {data.volume} is created with {data.size} bytes on {copies}"


@say.register
def _(data: storage.VolumeSetChanged) -> str:
    after = f"in sync: {', '.join(data.in_sync)}"
    if data.following:
        after += f"; following: {', '.join(data.following)}"
    what = {
        "promoted": f"{data.member} is its primary",
        "taken_out": f"{data.member} leaves the set",
        "taken_in": f"{data.member} joins the set",
        "added": f"{data.member} is added",
        "removed": f"{data.member} is removed",
        "resized": f"it has {data.size} bytes",
    }[data.change]
    return f"Volume {data.volume} is recorded at epoch {data.epoch}: {what} ({after})"


@say.register
def _(data: storage.VolumeLossAccepted) -> str:
    return f"Volume {data.volume} is promoted on {data.node} with a loss: {data.loss}"


@say.register
def _(data: storage.VolumeRestoreStarted) -> str:
    image = f"snapshot {data.snapshot}" if data.snapshot else "an exported image"
    return f"Volume {data.volume} is being restored on {data.node} from {image} of {data.cut_at}"


@say.register
def _(data: storage.VolumeRestored) -> str:
    missed = f"; {', '.join(data.unrestored)} must be resynced" if data.unrestored else ""
    return (
        f"Volume {data.volume} is restored on {data.node} "
        f"({data.changed} bytes changed, {seconds(data.took)}){missed}"
    )


@say.register
def _(data: storage.VolumeRestoreFailed) -> str:
    return f"The restore of volume {data.volume} on {data.node} has failed: {data.reason}"


@say.register
def _(data: storage.VolumeMemberLost) -> str:
    return f"Volume {data.volume} loses its copy on {data.member}: {data.reason}"


@say.register
def _(data: storage.VolumeMemberJoined) -> str:
    return f"Volume {data.volume} has all of its data on {data.member} again"


@say.register
def _(data: storage.VolumeFrozen) -> str:
    return f"Writes to volume {data.volume} wait on {data.node} for {', '.join(data.members)}"


@say.register
def _(data: storage.VolumeThawed) -> str:
    return f"Writes to volume {data.volume} resume on {data.node}"


@say.register
def _(data: storage.VolumeResyncStarted) -> str:
    how = ", in place" if data.in_place else ""
    return f"Resync of volume {data.volume} on {data.member}: at most {data.bytes} bytes{how}"


@say.register
def _(data: storage.VolumeResyncFinished) -> str:
    return f"Resync of volume {data.volume} on {data.member} is done: {data.bytes} bytes were sent"


@say.register
def _(data: storage.VolumeDeposed) -> str:
    return (
        f"{data.node} is no longer the primary of volume {data.volume} (epoch {data.epoch}): "
        f"there is one at epoch {data.successor}"
    )


@say.register
def _(data: storage.VolumeDiskFailed) -> str:
    return f"The disk of volume {data.volume} on {data.node} failed: {data.reason}"


@say.register
def _(data: storage.VolumeFallbackLost) -> str:
    return f"Volume {data.volume} on {data.node} can no longer roll back its resync"


@say.register
def _(data: storage.VolumeFellBack) -> str:
    return f"Volume {data.volume} on {data.node} is back at its last consistent state"


@say.register
def _(data: storage.VolumeVerifyCut) -> str:
    return (
        f"The comparison of volume {data.volume} on {data.member} with {data.node} was cut off: "
        f"{data.reason}"
    )


@say.register
def _(data: storage.VolumeRepaired) -> str:
    what, ranges = f"Volume {data.volume}", number(data.ranges, "range")
    copies = ", ".join(data.changed)
    if data.undo and data.problem:
        return f"The repair of volume {data.volume} was not undone: {data.problem}"
    if data.undo:
        kept = f"; {number(data.skipped, 'block')} written since then kept" if data.skipped else ""
        return f"The repair of volume {data.volume} was undone on {copies or 'no copy'}{kept}"
    undo = f"`holdfast volume repair {data.volume} --undo`"
    if data.problem and data.unfinished and data.saved:
        return (
            f"The repair of volume {data.volume} was interrupted: {data.problem}; then run {undo}"
        )
    undoes = f"; {undo} undoes it" if data.saved else ""
    if data.problem:
        return f"{what} was not {'fully ' if copies else ''}repaired: {data.problem}{undoes}"
    if not data.ranges:
        return f"{what} needs no repair: no difference was found"
    source = data.source or ("" if data.saved else data.node)
    origin = f"the copy on {source}" if source else "the majority of its copies"
    return f"{what} on {copies or data.member} was repaired in {ranges} from {origin}{undoes}"


@say.register
def _(data: storage.VolumeVerified) -> str:
    found = number(data.differences, "difference") if data.differences else "no difference"
    if data.ranges:
        found += f" at {_first(data.ranges, data.differences)}"
    if data.unreadable:
        found += f"; {data.node} cannot read {', '.join(data.unreadable)}"
    if data.files:
        found += f"; files: {_first(data.files, len(data.files))}"
    if data.files_note:
        found += f"; {data.files_note}"
    if data.outvoted:
        found += f"; the majority contradicts {', '.join(data.outvoted)}"
    more = "" if data.complete else "; more differences remain: compare again"
    return f"Volume {data.volume} on {data.member} was compared with {data.node}: {found}{more}"


def _first(names: list[str], count: int) -> str:
    return ", ".join(names[:3]) + (", ..." if count > 3 else "")


@say.register
def _(data: storage.VolumeRangeRecovered) -> str:
    more = f" and {number(data.ranges - 1, 'other range')}" if data.ranges > 1 else ""
    return (
        f"The disk of volume {data.volume} on {data.node} could not read {data.length} bytes at "
        f"{data.offset}{more}; they were restored from {data.member}. Check that disk"
    )


@say.register
def _(data: storage.VolumeDataPathEnded) -> str:
    return f"The data path of volume {data.volume} on {data.node} ended: {data.reason}"
