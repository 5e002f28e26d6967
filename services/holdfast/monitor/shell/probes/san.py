"""The probe `san`: settings of iSCSI and multipath that would defeat a move off a lost disk."""

import contextlib
import os
import re
from collections.abc import Iterator
from functools import partial
from pathlib import Path

from holdfast.config.model import ClusterFile
from holdfast.config.volumes import SanVolume
from holdfast.events.fields import Health, Layer
from holdfast.findings.finding import Finding
from holdfast.local import programs
from holdfast.local.environment import clean_environment
from holdfast.local.threads import SharedCall
from holdfast.monitor.shell.probes.base import host_subject
from holdfast.monitor.shell.probes.inspecting import InspectingProbe
from holdfast.probes import ProbeName

EVERY, DEADLINE, ASK_WITHIN = 30.0, 60.0, 10.0
LONGEST_WAIT = 60
"""Seconds for which I/O may wait for a lost disk. It is a file system's default `stop_timeout`."""
MOST_RETRIES = LONGEST_WAIT // 5
"""multipathd checks a path every five seconds by default."""
_BLOCKS = Path("/sys/class/block")
_BLOCKED = "so its group could not stop after losing the disk"


def probes(node: str, cluster: ClusterFile) -> list[InspectingProbe]:
    """Return the node's probe, if the cluster has SAN volumes."""
    volumes = cluster.volumes.items()
    if not (devices := {name: one.device for name, one in volumes if isinstance(one, SanVolume)}):
        return []
    # In a lower layer the finding would speak against the node for all its groups.
    subject = host_subject(node, ProbeName.SAN, Layer.APPLICATION)
    call = partial(SharedCall(partial(inspect, devices)), DEADLINE)
    return [InspectingProbe(subject=subject, inspect=call, interval=EVERY, deadline=DEADLINE)]


def inspect(devices: dict[str, str]) -> list[Finding]:
    """Return a finding for each volume whose device this node has. Blocks."""
    disks = {name: _BLOCKS / Path(os.path.realpath(one)).name for name, one in devices.items()}
    disks = {name: disk for name, disk in disks.items() if disk.is_dir()}
    of_maps = _multipath_problems() if any((one / "dm").is_dir() for one in disks.values()) else {}
    found = []
    for name, disk in disks.items():
        problems = dict.fromkeys([*of_maps.get(disk.name, ()), *_iscsi_problems(disk)])
        reason = f"volume {name}: {'; '.join(problems) or 'its settings are in order'}"
        state = Health.DEGRADED if problems else Health.OK
        found.append(Finding(object=name, state=state, reason=reason))
    return found


def _iscsi_problems(disk: Path) -> Iterator[str]:
    for path in disk, *disk.glob("slaves/*"):
        for session in (one for one in path.resolve().parts if re.fullmatch(r"session\d+", one)):
            with contextlib.suppress(OSError, ValueError):  # it has logged out meanwhile
                setting = Path("/sys/class/iscsi_session", session, "recovery_tmo")
                if not 0 <= int(setting.read_text()) <= LONGEST_WAIT:
                    yield (
                        f"iSCSI holds I/O for more than {LONGEST_WAIT} s, {_BLOCKED}: set "
                        "`node.session.timeo.replacement_timeout = 15` with iscsiadm, and log in "
                        "again"
                    )


def _multipath_problems() -> dict[str, list[str]]:
    """Return the problems of each map, such as `dm-0`.

    Only multipathd knows them: the kernel shows a limited wait as `queue_if_no_path`, too.
    """
    found = {}
    cure = "in /etc/multipath.conf, and run `multipathd reconfigure`"
    settings = _multipathd("show", "config")
    keyless = bool(settings) and not re.search(r'(?m)^\s*reservation_key "?file', settings)
    maps = _multipathd("show", "maps", "raw", "format", "%d|%Q|%f")
    for name, queueing, features in re.findall(r"(?m)^(dm-\d+)\|(.*)\|(.*)$", maps):
        found[name] = problems = list[str]()
        if _waits_too_long(queueing, features):
            problems.append(f"multipath queues I/O, {_BLOCKED}: set `no_path_retry 5` {cure}")
        if keyless:
            problems.append(f"writes over a new path can fail: set `reservation_key file` {cure}")
    return found


def _waits_too_long(queueing: str, features: str) -> bool:
    """`queueing` is `on`, `off`, `-` if unset, `N chk`, or `N sec` while no path is left."""
    match queueing.split():
        case ["-"]:
            return "queue_if_no_path" in features
        case [count, unit] if count.isdecimal():
            return int(count) > (MOST_RETRIES if unit == "chk" else LONGEST_WAIT)
        case words:
            return words == ["on"]


def _multipathd(*words: str) -> str:
    """Return its answer, or "" if it gives none."""
    ended = programs.run_blocking(["multipathd", *words], ASK_WITHIN, clean_environment())
    return ended.text if ended.ok else ""
