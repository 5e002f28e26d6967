"""`holdfast volume attach` and `detach`: a volume as a disk of this host, outside any group."""

from pathlib import Path

import msgspec

from holdfast.client.connection import DEFAULT_CLUSTER, Which, connected
from holdfast.client.terminal import Console, print_json, report
from holdfast.client.volumes import serving
from holdfast.config import ClusterFile
from holdfast.config.volume_check import mounting, volumes_of
from holdfast.kinds.volume.attaching import attach as attaching
from holdfast.kinds.volume.attaching.attachments import AttachError, AttachmentStore
from holdfast.wire.volumes import VolumeStatus


async def attach(
    volume: str,
    /,
    *,
    uri: bool = False,
    at: Path | None = None,
    json: bool = False,
    which: Which = DEFAULT_CLUSTER,
) -> int:
    """Attach a volume as a disk on the host where its group runs, and print its path.

    The disk is a block device if you are root and the host has the nbd driver and nbd-client.
    Otherwise it is a file that FUSE provides. Repeating the command prints the same path. A volume
    that its group mounts or gives to a guest is refused.

    The command exits with 0 if the volume is attached. If the host supports neither method, it
    prints only the URI and exits with 1.

    Parameters
    ----------
    volume
        The volume.
    uri
        Only print the URI at which an NBD client on this host can open the volume.
    at
        The folder for the file and its state. The default is /run/holdfast/volumes for root, and
        $XDG_RUNTIME_DIR/holdfast/volumes for other users.
    json
        Print the outcome as JSON: volume, how (device, file, uri), path and uri.
    """
    target = which.find()
    async with connected(target) as bus:
        found = await serving(bus, volume)
    identity = socket_of(found)
    address = uri_of(found)
    if uri:
        return _print(Outcome(volume=volume, how="uri", uri=address), json=json)
    require_unused(target.cluster, volume)
    store = AttachmentStore(at)
    with store.locked(volume):
        store.announce()
        pulse, before = found.pulse, store.read(volume)
        done = attaching.attach(store, volume, pulse.export, pulse.socket, identity)
    if done is not None:
        outcome = Outcome(volume=volume, how=done.how, path=done.path, uri=address)
        return _print(outcome, json=json, changed=done != before)
    _print(Outcome(volume=volume, how="uri", uri=address), json=json)
    Console(stderr=True, soft_wrap=True).print(
        "[yellow]not attached:[/] this host has neither the nbd driver and nbd-client (root), nor "
        "nbdfuse and /dev/fuse; NBD clients find the volume at the URI"
    )
    return 1


def require_unused(cluster: ClusterFile, volume: str) -> None:
    """Refuse a volume that its group mounts or gives to a guest. Raises AttachError."""
    has_guest = any(
        resource.is_guest
        for name, group in cluster.groups.items()
        if volume in volumes_of(cluster, name)
        for resource in group.resources.values()
    )
    if has_guest or mounting(cluster, volume):
        raise AttachError(
            "its group mounts it or runs a guest on it, and a second writer would damage it",
            place=f"volume {volume}",
            cure=f"use an image from `holdfast volume snapshot create {volume}`",
        )


async def detach(volume: str, /, *, at: Path | None = None, json: bool = False) -> int:
    """Remove the disk that `attach` has created. This works without a cluster.

    The command exits with 0 if the volume is no longer attached, and 2 if the disk is in use.

    Parameters
    ----------
    volume
        The volume.
    at
        The folder that was given to `attach`.
    json
        Print the outcome as JSON: volume, how and path. The path is empty if nothing was attached.
    """
    store = AttachmentStore(at)
    with store.locked(volume):
        known = store.read(volume)
        if known is not None:
            attaching.detach(store, known)
    if json:
        outcome = Outcome(volume=volume, how=known.how, path=known.path) if known else None
        print_json(outcome or Outcome(volume=volume), changed=known is not None)
    elif known is None:
        report(f"{volume} is not attached here")
    else:
        report(f"detached: {known.path}")
    return 0


class Outcome(msgspec.Struct, frozen=True, kw_only=True):
    """What `--json` prints."""

    volume: str
    how: str = ""
    path: str = ""
    uri: str = ""


def _print(outcome: Outcome, *, json: bool, changed: bool = False) -> int:
    if json:
        print_json(outcome, changed=changed)
    else:
        report(outcome.path or outcome.uri)
    return 0


def uri_of(found: VolumeStatus) -> str:
    return attaching.uri_of(found.pulse.export, found.pulse.socket)


def socket_of(found: VolumeStatus) -> str:
    """Which socket its primary has on this host. Raises AttachError: none."""
    volume, node, path = found.pulse.volume, found.node, found.pulse.socket
    if not path:
        raise AttachError(
            f"{node} does not say where it serves it",
            place=f"volume {volume}",
            cure="wait until `holdfast volume status` shows it as the primary, and try again",
        )
    try:
        return attaching.identity(Path(path))
    except PermissionError as error:
        raise AttachError(
            "only the user of its data path may use it",
            place=path,
            cure="be that user, or root",
        ) from error
    except OSError as error:
        raise AttachError(
            f"{node} serves volume {volume}, not this host: {error.strerror}",
            place=path,
            cure=f"run this on {node}, or first move its group here: "
            "`holdfast switchover GROUP --to NODE`",
        ) from error
