"""A volume as a block device: the kernel's nbd driver, by nbd-client. Root only."""

import errno
import os
import re
import shutil
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from msgspec.structs import replace

from holdfast.kinds.volume.attaching import scheduler
from holdfast.kinds.volume.attaching.attachments import AttachError, Attachment
from holdfast.kinds.volume.attaching.in_use import in_use, users
from holdfast.local import programs
from holdfast.local.absent import may_be_absent

WITHIN = 20.0
"""Seconds for one run of nbd-client."""
POLL_AGAIN = 0.02
BLOCKS = Path("/sys/block")
ENFORCE = Path("/sys/fs/selinux/enforce")
_SENDS_AS_KERNEL = (6, 18)
"""From this Linux on, SELinux no longer checks the socket against the process that does the I/O.
Some older kernels have that fix too, but their version does not tell."""


def possible() -> bool:
    """Whether this host has what it needs; the driver is loaded if it can be."""
    if os.geteuid() != 0 or shutil.which("nbd-client") is None:
        return False
    if not _devices() and shutil.which("modprobe"):
        programs.run_blocking(["modprobe", "--quiet", "nbd"], WITHIN)
    return bool(_devices())


def reliable() -> bool:
    """Whether a device is `possible`, and the programs that use it cannot disconnect it.

    That takes a queue without a scheduler, and no SELinux that may deny them the device's socket.
    """
    return possible() and scheduler.settable(_devices()[0]) and not _selinux_may_deny()


def _selinux_may_deny() -> bool:
    version = tuple(map(int, re.findall(r"\d+", os.uname().release)[:2]))
    with may_be_absent():
        return version < _SENDS_AS_KERNEL and ENFORCE.read_text().strip() == "1"
    return False


def exhausted() -> bool:
    """Whether every device of the driver is in use."""
    return all(map(_client, _devices()))


def free() -> Path:
    """A device that nobody uses. Raises AttachError."""
    for name in _devices():
        if not _client(name):
            return Path("/dev") / name
    raise AttachError(
        "every device of the nbd driver is in use",
        place="/dev/nbd*",
        cure="detach one, or load the module with a larger `nbds_max`",
    )


def taken(path: Path) -> bool:
    """Whether somebody has connected it."""
    return bool(_client(path.name))


def alive(attachment: Attachment) -> bool:
    """Whether the device is connected, and by the one who was told to."""
    return bool(attachment.pid) and _client(Path(attachment.path).name) == attachment.pid


def attach(attachment: Attachment, socket: str) -> Attachment:
    """Connect the device, and set up its queue. Raises AttachError."""
    path = Path(attachment.path)
    # Without netlink nbd-client stays, and fails the requests in flight when the connection ends.
    # The kernel alone lets them wait for ever, and whoever made them cannot be killed.
    command = ["nbd-client", "-nonetlink", "-unix", socket, str(path), "-name", attachment.volume]
    _run(command, path)
    # The kernel names the client before it sets the size, and a device without one looks blank.
    _wait(lambda: taken(path) and _sectors(path.name) > 0, path, "connected")
    scheduler.set_up(path.name)
    return replace(attachment, pid=_client(path.name))


def detach(attachment: Attachment) -> None:
    """Disconnect the device. Raises AttachError if it is in use, and then changes nothing."""
    path = Path(attachment.path)
    client = _client(path.name)
    if not client or client != attachment.pid:
        return  # others disconnected it, and may have given it away again
    if found := users(path, but="nbd-client"):
        raise in_use(path, "; ".join(found))
    try:
        # Held while it is disconnected: nobody mounts it meanwhile.
        held = os.open(path, os.O_RDONLY | os.O_EXCL | os.O_CLOEXEC)
    except OSError as error:
        if error.errno == errno.EBUSY:
            raise in_use(path, "the kernel says so") from error
        held = -1  # it answers nothing any more
    try:
        _run(["nbd-client", "-d", str(path)], path)
    finally:
        if held >= 0:
            os.close(held)
    _wait(lambda: not alive(attachment), path, "disconnected")
    if not taken(path):  # its next user would inherit the short queue
        scheduler.limit_requests(path.name, *scheduler.USUAL_QUEUE)


def _wait(done: Callable[[], bool], path: Path, what: str) -> None:
    """nbd-client finishes in the background."""
    deadline = time.monotonic() + WITHIN
    while not done():
        if time.monotonic() > deadline:
            problem = f"it is not {what} after {WITHIN:g} s"
            raise AttachError(problem, place=str(path), cure="see the kernel's log")
        time.sleep(POLL_AGAIN)


def _devices() -> list[str]:
    """Without partitions, the lowest first. A container sees devices in /sys that it lacks."""
    names = [path.name for path in BLOCKS.glob("nbd*") if re.fullmatch(r"nbd\d+", path.name)]
    present = [name for name in names if os.access(f"/dev/{name}", os.W_OK)]
    return sorted(present, key=lambda name: int(name[3:]))


def _client(name: str) -> int:
    """The process that connected it; 0: nobody. Raises OSError."""
    with may_be_absent(), suppress(ValueError):
        return int((BLOCKS / name / "pid").read_text())
    return 0


def _sectors(name: str) -> int:
    return int((BLOCKS / name / "size").read_text())


def _run(command: list[str], path: Path) -> None:
    ended = programs.run_blocking(command, WITHIN)
    if not ended.ok:
        raise AttachError(
            f"nbd-client: {ended.diagnosis}",
            place=str(path),
            cure="see the kernel's log; the URI that `--uri` prints works without the driver",
        )
