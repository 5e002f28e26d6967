"""Reads what libvirt, QEMU and a guest's agent answer. Pure; no input makes it raise."""

import re
from collections.abc import Sequence
from enum import Enum, auto
from typing import NamedTuple

import msgspec

MAX_FILE_SYSTEMS = 256
REFUSED = "unable to execute QEMU agent command"
_ALWAYS_FULL = ("squashfs", "erofs", "cramfs", "iso9660", "udf", "cdfs")
_REQUESTS = re.compile(r"block\.\d+\.(?:rd|wr|fl)\.reqs=(\d{1,20})$", re.MULTILINE)
_SENT = re.compile(r"net\.\d+\.tx\.pkts=(\d{1,20})$", re.MULTILINE)
_TIMED_OUT = ("Guest agent is not responding", "guest agent command timed out")
_HOOK_FAILED = "Hook script execution failed"
_OWN_HOOK = re.compile(r"Holdfast protects .+, and its group does not run here")


def without_hook_output(errors: str) -> str:
    """Cut off the output of a user's hook script, which libvirt puts at the end of its error."""
    before, failed, rest = errors.partition(_HOOK_FAILED)
    if not failed or _OWN_HOOK.search(rest.partition("\n")[0]):
        return errors
    return f"{before}a hook script in /etc/libvirt/hooks has failed: see libvirt's log"


class Agent(Enum):
    """The outcome of one question to the guest agent."""

    ANSWERS = auto()
    FROZEN = auto()
    """The agent answers that the file systems are frozen."""
    SILENT = auto()
    """Its channel is open in the guest, and no answer comes."""
    CLOSED = auto()
    """No program in the guest has the channel open. Only a living kernel closes a channel."""
    ABSENT = auto()
    """The domain has no channel for an agent."""
    BUSY = auto()
    """libvirt did not put the question, as while another client's command is under way."""
    UNASKED = auto()


def agent_of_error(error: str) -> Agent:
    """From libvirt's error. A refusal is an answer, whatever the guest has written into it."""
    if REFUSED in error:
        return Agent.ANSWERS
    if "agent is not configured" in error:
        return Agent.ABSENT
    if "agent is not connected" in error:
        return Agent.CLOSED
    silent = error.startswith(_TIMED_OUT) and "due to an error" not in error
    return Agent.SILENT if silent else Agent.BUSY


def returned(answer: str) -> object:
    """The result in an answer of the agent or of QEMU's monitor; None if there is none."""
    try:
        whole = msgspec.json.decode(answer)
    except ValueError, RecursionError, msgspec.DecodeError:
        return None
    return whole.get("return") if isinstance(whole, dict) else None


def number(result: object, key: str) -> int:
    """A count in a result; 0 if there is none."""
    value = result.get(key) if isinstance(result, dict) else None
    return value if isinstance(value, int) and 0 <= value < 1 << 64 else 0


class Counters(NamedTuple):
    """Of all disks and all network interfaces of a guest."""

    requests: int
    """Those that have ended."""
    sent: int


def counters(statistics: str) -> Counters | None:
    """From `virsh domstats --nowait`, which leaves the disks' out while QEMU is occupied."""
    requests = _REQUESTS.findall(statistics)
    if not requests and "block.count=0" not in statistics:
        return None
    return Counters(sum(map(int, requests)), sum(map(int, _SENT.findall(statistics))))


def disk_controllers(answer: str) -> list[str]:
    """The paths of the virtio devices for storage, from `x-query-virtio`."""
    return [
        path
        for one in _objects(answer)
        if one.get("name") in ("virtio-blk", "virtio-scsi")
        and re.fullmatch(r"[\w/.\[\]-]+", path := str(one.get("path")), re.ASCII)
    ]


def served_by_qemu(answer: str) -> bool:
    """From `x-query-virtio-status`: whether the device's queues are QEMU's own, and not vhost's."""
    status = returned(answer)
    return isinstance(status, dict) and status.get("vhost-started") is False


class FileSystem(NamedTuple):
    """In a guest; sizes in bytes."""

    mount: str
    used: int
    total: int


def file_systems(answer: str) -> list[FileSystem]:
    """From `guest-get-fsinfo`: each device once, and none that is full by its nature."""
    found: dict[str, FileSystem] = {}
    for one in _objects(answer)[:MAX_FILE_SYSTEMS]:
        mount, total = one.get("mountpoint"), number(one, "total-bytes")
        if isinstance(mount, str) and total and str(one.get("type")).lower() not in _ALWAYS_FULL:
            system = FileSystem(mount[:200], min(number(one, "used-bytes"), total), total)
            device = str(one.get("name", mount))
            found[device] = min(found.get(device, system), system, key=lambda it: len(it.mount))
    return list(found.values())


def _objects(answer: str) -> Sequence[dict[str, object]]:
    result = returned(answer)
    return [one for one in result if isinstance(one, dict)] if isinstance(result, list) else []
