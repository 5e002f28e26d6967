"""The judgements and sentences of a rehearsal's result. Pure."""

import re
from collections.abc import Mapping, Sequence

from holdfast import checks
from holdfast.codes import Code, Coded
from holdfast.config.model import Resource, VolumeResource
from holdfast.kinds.filesystem.section import FilesystemResource
from holdfast.kinds.folders.section import FoldersResource
from holdfast.recovery.rehearsal.plan import Cannot
from holdfast.structs import replace
from holdfast.wire.rehearsals import Result

_READ_DATA = "add a check that makes the service read its data, or name such a command with --run"


SAME_DATA = (
    "give the service the same data paths on this node as on the owner. If it names its data after"
    " the host, set the resource's `host_name`, or a fixed name in the service's own settings"
)
_NO_DEVICES = "a sandbox gets no devices, so try the node with a switchover at a quiet hour"
SAME_FILES = (
    "give this node the owner's settings and certificates, which `holdfast group sync` does. Leave "
    "out what needs another machine with `rehearse_without`"
)


class Failed(Exception):
    """The real start would fail too. Its text is in Holdfast's own words, unlike `detail`."""

    def __init__(self, resource: str, reason: str, detail: str = "", cure: str = "") -> None:
        super().__init__(reason)
        self.resource, self.detail, self.cure = resource, detail, cure


class Differs(Failed):
    """The service behaves otherwise than in production, which the sandbox may be the cause of."""


def is_storage(config: Resource) -> bool:
    """Whether the sandbox has it from its start."""
    return isinstance(config, VolumeResource | FilesystemResource | FoldersResource)


def always_untried(resources: Mapping[str, Resource], others: Sequence[str]) -> list[str]:
    """`others`: the groups that this one requires, or runs with."""
    found = ["the real network", "fencing", "the stop of the group"]
    found += [f"the group {name}" for name in others]
    if not any(map(checks.active, resources.values())):
        found.append(Coded("a request to the service: the group has no such check", Code.NO_CHECK))
    return found


def judge_use(used: Mapping[str, bool | None], elsewhere: str, service: str) -> list[str]:
    """What was not tried, if any volume was used. Raises Failed or Cannot otherwise.

    `elsewhere`: the folder of the node that has data like the volume's.
    """
    if any(used.values()):
        return [f"the data on volume {name}" for name, one in used.items() if not one]
    names = " or ".join(f"volume {name}" for name in used)
    if None in used.values():
        raise Cannot(f"{names} has too many files to tell whether one was used", _READ_DATA)
    if elsewhere:
        raise Failed(
            service,
            f"the service starts, but uses nothing on {names}: it writes to {elsewhere}",
            cure="give the service the same data folder on this node as on the owner",
        )
    raise Cannot(f"the service starts, but uses nothing on {names}", _READ_DATA)


def failure(
    error: Failed,
    log: list[str],
    cure: str,
    node: str,
    others: Sequence[str],
    lacking: Sequence[str] = (),
    own: Sequence[str] = (),
    devices: Sequence[str] = (),
) -> Result:
    """A group may have failed only because the sandbox lacks the groups that it depends on, or a
    file system that its messages name. `lacking`: the mount points of those left out. `own`: the
    folders that the group mounts, which the sandbox has even below such a mount point. `devices`:
    those that the messages name, and that only the sandbox lacks."""
    cure = cure or (
        f"correct on {node} what the error and the log name, or compare the service's files with"
        " the owner's. Leave out what needs another machine with `rehearse_without`"
    )
    log = list(dict.fromkeys(log))  # many services log each line to the journal and to a file
    result = Result(outcome="failed", reason=str(error), cure=cure, detail=error.detail, log=log)
    said = "\n".join([error.detail, *log])
    for folder in own:
        said = _path(folder).sub("own", said)
    named = (one for one in lacking if _path(one).search(said))
    absent = [f"the group {one}" for one in others] + [f"the file system at {one}" for one in named]
    if devices and not absent:
        absent, result = [f"the device {devices[0]}"], replace(result, cure=_NO_DEVICES)
    if absent and error.resource and (not error.cure or isinstance(error, Differs)):
        reason = f"{error}, perhaps only because the sandbox lacks {absent[0]}"
        return replace(result, outcome="cannot", reason=reason)
    return result


def _path(folder: str) -> re.Pattern[str]:
    """Matches the folder in a message, alone or as the start of a longer path."""
    return re.compile(rf"(?<![\w/]){re.escape(folder)}(?![\w-])")
