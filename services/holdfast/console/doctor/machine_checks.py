"""The checks of one machine by its facts. Pure."""

import contextlib
import re
from collections.abc import Iterator

from holdfast.config import ClusterFile
from holdfast.config.volumes import ReplicatedVolume, VolumeMember
from holdfast.console.deploy.machine import STATE, STORE
from holdfast.console.doctor.evidence import Evidence, Examined, Verdict
from holdfast.kinds.vm.section import VmResource
from holdfast.kinds.volume.section import VolumeResource
from holdfast.local import reboot
from holdfast.local.facts import FASTER_DISK, GATHER_WITHIN, TOO_SLOW_SYNC, Disk

SLOW_SYNC = 0.1
ROOM = 6 << 30
_LATE = Verdict("skip", f"not found out within {GATHER_WITHIN:.0f} s", "run the doctor again")
_SCANNED_BY_LVM = re.compile(r"/dev/((disk|md|zvol)/(?!by-id/dm-).*|[^/]+)")
"""The names of block devices other than logical volumes."""


def install(evidence: Evidence, place: str, found: Examined) -> Iterator[Verdict]:
    """What `holdfast deploy` needs of a blank machine."""
    if not found.blank:
        return
    if (system := found.facts.system) is None:
        yield _LATE
        return
    problems = []
    if not (system.systemd or evidence.for_containers):
        cure = "use a system with systemd, or make the bundles with `init --compose IMAGE`"
        problems.append(Verdict("warn", "systemd does not run here", cure))
    if system.leftovers:
        text = "it keeps votes and records of an earlier installation"
        problems.append(Verdict("fail", text, f"move {STATE} and {STORE} away"))
    for disk in found.facts.disks or []:
        if not disk.error and disk.free < ROOM:
            text = f"{disk.folder} would have {disk.free / (1 << 30):.1f} GiB"
            problems.append(Verdict("warn", text, f"make room for {ROOM >> 30} GiB"))
    yield from problems or [Verdict("pass", "nothing is seen to hinder an installation")]


def fsync(evidence: Evidence, place: str, found: Examined) -> Iterator[Verdict]:
    """Votes and records wait for the disk, and must outlast a reboot."""
    if found.facts.disks is None:
        text = f"a write to the state folder was not synced within {GATHER_WITHIN:.0f} s"
        yield Verdict("fail", text, "see `dmesg` for a dead disk or a frozen file system")
        return
    lasting = found.blank or bool(found.facts.system and found.facts.system.installed)
    problems = [one for disk in found.facts.disks if (one := _disk(disk, lasting=lasting))]
    yield from problems or [Verdict("pass", f"a write is synced within {SLOW_SYNC * 1000:.0f} ms")]


def _disk(disk: Disk, *, lasting: bool) -> Verdict | None:
    if disk.error:
        cure = "free space there, and see `dmesg` for errors of the disk"
        return Verdict("fail", f"{disk.folder} cannot be written: {disk.error}", cure)
    if lasting and (unfit := reboot.not_lasting(disk.folder, disk.kind)):
        return Verdict("fail", *unfit)
    if disk.sync < SLOW_SYNC:
        return None
    text = f"a sync in {disk.folder} takes {disk.sync * 1000:.0f} ms, and a takeover waits for it"
    return Verdict("warn" if disk.sync < TOO_SLOW_SYNC else "fail", text, FASTER_DISK)


def watchdog(evidence: Evidence, place: str, found: Examined) -> Iterator[Verdict]:
    """Whether the configured watchdog can be used, now and after a reboot."""
    if evidence.cluster is None:
        yield Verdict("skip", "no cluster file names one", "give the file with --config")
        return
    if (node := evidence.cluster.nodes.get(place)) is None:
        return
    if node.watchdog is None:
        yield Verdict("skip", "none is configured")
        return
    device, seen = node.watchdog.device, found.facts.watchdog
    if seen is None:
        yield _LATE
        return
    problems = []
    if not seen.present:
        cure = "load its driver, also at every boot, in /etc/modules-load.d"
        problems.append(Verdict("fail", f"there is no {device}", cure))
    if seen.nowayout:
        text = f"{device} cannot be disarmed"
        problems.append(Verdict("fail", text, "load its driver with nowayout=0"))
    if seen.other_users:
        cure = "stop that daemon; for systemd, set RuntimeWatchdogSec=0 in system.conf"
        problems.append(Verdict("fail", f"{', '.join(seen.other_users)} holds {device}", cure))
    if not seen.loaded_at_boot:
        cure = "echo softdog > /etc/modules-load.d/softdog.conf"
        problems.append(Verdict("warn", "softdog is in no list of modules to load at boot", cure))
    if seen.identity == "Software Watchdog":
        text = f"{device} is softdog, which does not reset a kernel that hangs"
        problems.append(Verdict("warn", text, "use the board's watchdog, or add a fence device"))
    yield from problems or [Verdict("pass", f"{device} is there, and no other program holds it")]


def fence_agents(evidence: Evidence, place: str, found: Examined) -> Iterator[Verdict]:
    """Every voter may have to fence."""
    cluster, system = evidence.cluster, found.facts.system
    if cluster is None or place not in cluster.cluster.all_voters():
        return
    if not any(node.fence for node in cluster.nodes.values()):
        yield Verdict("skip", "no fence device is configured")
    elif system is None:
        yield _LATE
    elif evidence.for_containers or system.installed == "compose":
        yield Verdict("skip", "they belong into the containers", "run the doctor without --host")
    elif system.absent or found.devices:
        cure = "put agents (Debian: fence-agents) and their secret files on every voter"
        yield from (Verdict("fail", f"{one} is missing", cure) for one in system.absent)
        for one in found.devices:
            if not (system.absent and one.key.endswith(".secret_file")):
                yield Verdict("fail", f"{one.key}: {one.problem}", one.cure)
    else:
        yield Verdict("pass", "every agent and secret file is there")


def boot(evidence: Evidence, place: str, found: Examined) -> Iterator[Verdict]:
    """Whether the place comes back after a reboot."""
    system, units = found.facts.system, found.facts.units
    if system is None or units is None:
        yield _LATE
        return
    if not system.installed:
        why = "nothing is installed yet" if found.blank else "systemd does not start this place"
        yield Verdict("skip", why)
        return
    wanted = ["docker"]
    if system.installed == "compose" and units.get("docker", "") in ("", "not-found"):
        yield Verdict("skip", "the container engine has no unit `docker`")
        return
    if system.installed == "systemd":
        is_host = evidence.cluster is not None and place in evidence.cluster.nodes
        wanted = reboot.needed_units(host=is_host)
    if off := reboot.not_enabled(wanted, units):
        yield Verdict("fail", *off)
    else:
        yield Verdict("pass", "its units are enabled")


def security(evidence: Evidence, place: str, found: Examined) -> Iterator[Verdict]:
    """SELinux and AppArmor, for which Holdfast ships no policy."""
    if (seen := found.facts.security) is None:
        yield _LATE
        return
    problems = []
    if seen.selinux == "enforcing":
        cure = "move each group once, then look for denials with `ausearch -m avc`"
        problems.append(Verdict("warn", "SELinux enforces, and Holdfast has no policy", cure))
    for profile in seen.profiles:
        cure = f"run a failover under `aa-complain {profile}`, and allow what it logs"
        problems.append(Verdict("warn", f"AppArmor enforces the profile {profile}", cure))
    if seen.denial:
        cure = f"allow it with {'audit2allow' if seen.selinux else 'aa-logprof'}, on every place"
        problems.append(Verdict("warn", f"denied within the last day: {seen.denial}", cure))
    yield from problems or [Verdict("pass", "neither SELinux nor AppArmor is seen to interfere")]


def lvm(evidence: Evidence, place: str, found: Examined) -> Iterator[Verdict]:
    """udev activates a guest's LVM on the disk of a copy, which locks the data path out."""
    copies = _guest_copies(evidence.cluster, place) if evidence.cluster else ()
    if not (paths := [copy.path for copy in copies if _SCANNED_BY_LVM.fullmatch(copy.path)]):
        return
    if (system := found.facts.system) is None or (settings := system.lvm_devices_section) is None:
        yield _LATE
        return
    if not settings or "use_devicesfile=1" in settings:
        return
    for path in paths:
        is_link = path.startswith(("/dev/disk/", "/dev/zvol/"))
        infix = "-part" if is_link else "p" * path[-1].isdigit()
        rejected = _filtered(settings, path) == _filtered(settings, f"{path}{infix}1") == "r"
        # A disk has several names, and LVM takes the disk if a pattern accepts any of them.
        if rejected and _filtered(settings, "/dev/disk/by-id/another-name") != "a":
            yield Verdict("pass", "LVM's filter rejects the disk of a guest's copy")
            continue
        text = f"this host would activate a guest's LVM on {path}, and lock the volume's copy out"
        cure = (
            f'put `"r|^{path}({infix}[0-9]+)?$|"` first in `global_filter` of /etc/lvm/lvm.conf, '
            "remove any `a|.*|` there, then run `update-initramfs -u` or `dracut -f`"
        )
        yield Verdict("warn", text, cure)


def _filtered(settings: str, path: str) -> str:
    """Whether LVM's `global_filter` accepts the name ("a"), rejects it ("r"), or neither."""
    patterns = settings.partition("global_filter=")[2].partition("\n")[0]
    with contextlib.suppress(re.error):
        for action, pattern in re.findall(r'"([ar]).([^"]*)[^"]"', patterns):
            if re.search(pattern, path):
                return str(action)
    return ""


def _guest_copies(cluster: ClusterFile, place: str) -> Iterator[VolumeMember]:
    for group in cluster.groups.values():
        resources = group.resources.values()
        if any(isinstance(one, VmResource) for one in resources):
            used = [cluster.volumes[r.volume] for r in resources if isinstance(r, VolumeResource)]
            for volume in used:
                member = volume.members.get(place) if isinstance(volume, ReplicatedVolume) else None
                if member:
                    yield member
