"""What a restore would do, and why it must not. Pure."""

from collections.abc import Iterator
from dataclasses import dataclass

from holdfast.client.arguments import local_time
from holdfast.client.volume_view import size
from holdfast.codes import Code
from holdfast.config.model import ClusterFile
from holdfast.config.volume_check import group_meant, replicated, volumes_of
from holdfast.errors import HoldfastError
from holdfast.local.volume_image.image import Manifest
from holdfast.wire import GroupStatus, StatusReply
from holdfast.wire.restores import RestoredVolume
from holdfast.wire.volumes import VolumePulse


@dataclass(frozen=True, kw_only=True)
class Plan:
    """`copies` are those on `node` that get the manifest's volumes, in its order."""

    group: GroupStatus
    node: str
    manifest: Manifest
    copies: list[VolumePulse]
    untouched: list[str]
    """The group's volumes that the image lacks."""
    away: list[str]
    """Nodes with a copy that is not heard, or is behind."""

    @property
    def unfinished(self) -> bool:
        """Whether an earlier restore has begun and not ended."""
        return any(copy.restore for copy in self.copies)

    def volumes(self) -> list[RestoredVolume]:
        """For the request."""
        return [
            RestoredVolume(volume=copy.volume, size=source.size, epoch=copy.record)
            for copy, source in zip(self.copies, self.manifest.volumes, strict=True)
        ]


def stop_reason(group: GroupStatus) -> str:
    """The reason of the stop is the only note that the group is to run again."""
    if stays_stopped(group):
        return ""
    return f"for a restore; it ran on {node}" if (node := ran_on(group)) else "for a restore"


def stopped_for_a_restore(group: GroupStatus) -> bool:
    """Whether a restore has stopped the group, and nobody has started it since."""
    return group.stopped_by_operator and bool(Code.STOPPED_FOR_RESTORE.phrase.search(group.reason))


def stays_stopped(group: GroupStatus) -> bool:
    """Whether an operator or the cluster file has stopped the group for another reason."""
    return group.stopped_by_operator and not stopped_for_a_restore(group)


def ran_on(group: GroupStatus) -> str | None:
    """Where the group runs, or ran before a restore stopped it."""
    found = Code.STOPPED_FOR_RESTORE.phrase.search(group.reason)
    return group.owner or (found["node"] if found else None)


def restorable(cluster: ClusterFile, name: str) -> tuple[str, list[str]]:
    """The group that a name of a group or a volume means, and the nodes that have a copy of each of
    its replicated volumes. Raises HoldfastError."""
    group, known = group_meant(cluster, name), replicated(cluster)
    volumes = [known[one] for one in volumes_of(cluster, group) if one in known]
    if not volumes:
        cure = "`holdfast volume list` shows the volumes; a new cluster first needs the group"
        raise HoldfastError("it is no group with a replicated volume", place=name, cure=cure)
    return group, [node for node in cluster.nodes if all(node in one.members for one in volumes)]


def make(
    cluster: ClusterFile, status: StatusReply, group: str, node: str, manifest: Manifest
) -> Plan:
    """Raises HoldfastError."""
    names = [name for name in volumes_of(cluster, group) if name in replicated(cluster)]
    found = [one for one in status.volumes if one.pulse.volume in names]
    copies = {one.pulse.volume: one.pulse for one in found if one.node == node and one.heard}
    wanted = [one.name for one in manifest.volumes]
    if len(wanted) == len(names) == 1:
        wanted = names
    if foreign := [name for name in wanted if name not in names]:
        raise HoldfastError(
            f"it has no replicated volume {foreign[0]}, which is in the image of {manifest.group}",
            place=f"group {group}",
            cure=f"give its volumes the names of the image: {', '.join(wanted)}",
        )
    for name in names:
        if name not in copies:
            cure = "see `holdfast volume status`, or name another node with --on"
            raise HoldfastError(f"its copy of volume {name} is not heard", place=node, cure=cure)
        if name not in wanted and (copies[name].restore or copies[name].unrestored):
            raise HoldfastError(
                "it is partly restored, and this image does not have it",
                place=f"volume {name}",
                cure="restore an image that has it first",
            )
    whole = ("in_sync", "following")
    away = {one.node for one in found if not (one.heard and one.pulse.standing in whole)}
    return Plan(
        group=next(one for one in status.groups if one.group == group),
        node=node,
        manifest=manifest,
        copies=[copies[name] for name in wanted],
        untouched=[name for name in volumes_of(cluster, group) if name not in wanted],
        away=sorted(away - {node}),
    )


def lines(plan: Plan, cluster: str, keep: str | None) -> Iterator[str]:
    """The plan for people."""
    manifest, group = plan.manifest, plan.group
    when = local_time(manifest.cut_at.isoformat())
    yield f"The image is sound: group {manifest.group} of cluster {manifest.cluster}, at {when}."
    if manifest.flush_problem:
        yield f"It may lack the last writes before that time: {manifest.flush_problem}."
    if (manifest.cluster, manifest.group) != (cluster, group.group):
        yield f"It is restored into another one: group {group.group} of cluster {cluster}."
    if group.owner:
        yield f"- Group {group.group} is stopped on {group.owner}."
    if keep is not None:
        yield f"- The present state is kept as snapshot {keep}."
    if plan.unfinished:
        yield "- This replaces a restore that has not ended."
    for copy, source in zip(plan.copies, manifest.volumes, strict=True):
        rest = copy.size - source.size
        more = f", and zeroes in the last {size(rest)}" if rest > 0 else ""
        yield f"- {plan.node} writes the image's {size(source.size)} to volume {copy.volume}{more}."
    yield f"- All present content is lost, with everything that was written since {when}."
    for name in plan.untouched:
        yield f"- Volume {name} is not in the image, and keeps its present content."
    for node in plan.away:
        yield f"- The copy on {node} is away or behind. Nothing starts there before its resync."
    if stays_stopped(group):
        yield f"- Group {group.group} stays stopped."
    else:
        yield f"- Group {group.group} is started on {ran_on(group) or 'the best node'}."
