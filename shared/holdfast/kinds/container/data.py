"""The folders of the node in which containers keep data."""

import contextlib
import re
from collections.abc import Iterable, Iterator, Sequence
from pathlib import PurePosixPath

from holdfast.kinds.base import ActionFailed, Data
from holdfast.kinds.container.engine import Engine
from holdfast.kinds.container.models import Container
from holdfast.kinds.container.options import BadOption, Mount, mount
from holdfast.local.mounts import is_shared_storage

DOCKER_VOLUMES, PODMAN_VOLUMES = "/var/lib/docker/volumes", "/var/lib/containers/storage/volumes"
_NO_DATA = (
    *("/dev", "/proc", "/sys", "/run", "/var/run", "/etc/localtime", "/etc/timezone"),
    *("/tmp", "/var/tmp", "/var/log", "/var/cache"),  # noqa: S108
)


def mounts_of(containers: Iterable[Container]) -> list[Mount]:
    """The mounts of containers that exist, running or not. Pure."""
    return [
        Mount(one.name or one.source, one.destination, read_only=not one.writable)
        for container in containers
        for one in container.mounts or []
        if one.name or one.source.startswith("/")
    ]


def mounts_in(argv: Sequence[str]) -> Iterator[Mount]:
    """The mounts that the options of a `docker run` or `podman run` name. Pure."""
    for word, following in zip(argv, [*argv[1:], ""], strict=False):
        option, equals, value = word.partition("=")
        value = value if equals else following
        if option in ("-v", "--volume"):
            source, _, rest = value.partition(":")
            target, _, options = rest.partition(":")
            with contextlib.suppress(BadOption):  # an option of the program in the container
                mount(f"{source}:{target}")
                yield Mount(source, target, read_only=bool({"ro", "O"} & {*options.split(",")}))
        elif option == "--mount":
            keys = {part.partition("=")[0]: part.partition("=")[2] for part in value.split(",")}
            source = keys.get("source") or keys.get("src", "")
            read_only = any(keys.get(key) in ("", "1", "true") for key in ("ro", "readonly"))
            if source and keys.get("type", "volume") in ("bind", "volume"):
                yield Mount(source, "", read_only=read_only)


async def written(engine: Engine | None, mounts: Iterable[Mount], *, podman: bool) -> list[Data]:
    """What the mounts let containers write on this node. podman may have no `engine` to ask."""
    found, volumes = [], PODMAN_VOLUMES if podman else DOCKER_VOLUMES
    for source, inside in {one.source: one.target for one in mounts if not one.read_only}.items():
        if not source.startswith("/"):
            if path := await _folder_of(engine, source, volumes):
                name = source[:12] if re.fullmatch("[0-9a-f]{64}", source) else source
                found.append(Data(path, f"the volume {name}", inside))
        elif not any(map(PurePosixPath(source).is_relative_to, _NO_DATA)):
            found.append(Data(source, source, inside))
    return found


async def _folder_of(engine: Engine | None, name: str, volumes: str) -> str:
    """The folder of a volume; empty if the volume is not kept on the node's disks."""
    try:
        volume = await engine.volume(name) if engine else None
    except ActionFailed:
        volume = None
    if volume is None:
        return f"{volumes}/{name}/_data"
    options = volume.options or {}
    kind = options.get("type", "")
    if volume.driver != "local" or kind == "tmpfs" or is_shared_storage(kind):
        return ""
    bound = {"bind", "rbind"} & {*options.get("o", "").split(",")}
    return options.get("device", "") if bound else volume.mountpoint
