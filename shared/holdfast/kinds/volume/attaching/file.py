"""A volume as a FUSE file, for a kernel without nbd, and for users who are not root.

The data path serves the file itself. nbdfuse does that for a view.
"""

import contextlib
import os
import resource
import select
import shutil
import socket
import subprocess
import time
from pathlib import Path

from msgspec.structs import replace

from holdfast.clock import monotonic
from holdfast.kinds.volume.attaching.attachments import AttachError, Attachment
from holdfast.kinds.volume.attaching.in_use import in_use, users
from holdfast.local import absent, block_device, child_log, pidfds, proctable, programs, unix_path
from holdfast.local.files import private
from holdfast.nbd_protocol import FUSE_SOCKET

WITHIN = 20.0
"""Seconds to begin, and to end: what was written is written out then."""
POLL = 0.05


def possible() -> bool:
    """Whether this host has what it needs."""
    return os.access("/dev/fuse", os.R_OK | os.W_OK) and all(
        shutil.which(tool) for tool in ("nbdfuse", "fusermount3")
    )


def alive(attachment: Attachment) -> bool:
    """Whether it is there, and its server behind it."""
    try:
        os.statvfs(attachment.path)  # which the kernel never answers from a cache
        return _mounted(Path(attachment.path)) and (attachment.direct or _runs(attachment))
    except OSError:  # its server died: the mount answers nothing
        return False


def hand_over(attachment: Attachment, export: str, served_at: str) -> Attachment | None:
    """Mount the file, and let the data path at that socket serve it. None: that did not work, and
    nothing is left of it. Raises AttachError."""
    done = replace(attachment, direct=True)
    with contextlib.suppress(OSError), contextlib.ExitStack() as stack:
        data_path = stack.enter_context(socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM))
        data_path.settimeout(WITHIN)
        data_path.connect(stack.enter_context(unix_path.address(Path(served_at + FUSE_SOCKET))))
        for fd in _mount(Path(attachment.path)):
            stack.callback(os.close, fd)
            socket.send_fds(data_path, [export.encode()], [fd])
    if alive(done):
        return done
    detach(done)
    return None


def _mount(path: Path) -> list[int]:
    """The descriptor of a new FUSE mount, as libfuse gets it from fusermount3. Raises OSError."""
    path.touch(mode=0o600)
    ours, theirs = socket.socketpair()
    with ours, theirs:
        command = ["fusermount3", "-o", "fsname=holdfast,subtype=holdfast", "--", str(path)]
        environment = os.environ | {"_FUSE_COMMFD": str(theirs.fileno())}
        programs.run_blocking(command, WITHIN, environment, pass_fds=[theirs.fileno()])
        ours.setblocking(False)
        return socket.recv_fds(ours, 1, 1)[1]


def attach(attachment: Attachment) -> Attachment:
    """Show the volume as the file, by nbdfuse. Raises AttachError; then nothing is left of it."""
    path = Path(attachment.path)
    path.touch(mode=0o600)
    log = _log(path)
    with open(log, "wb", opener=private) as output, block_device.inherit_io_flusher():
        process = subprocess.Popen(
            # One connection keeps a scan in order, and one process serves all of them anyway.
            ["nbdfuse", "-C", "1", str(path), attachment.uri],
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            process_group=0,
            restore_signals=False,  # SIGXFSZ stays ignored, so a full log does not end nbdfuse
        )
    try:
        _limit_log(process.pid)
        _until_mounted(path, process, log)
        done = replace(attachment, pid=process.pid, ticks=proctable.start_ticks(process.pid))
    except BaseException:
        process.terminate()
        process.wait(WITHIN)
        _remove(path)
        raise
    process.returncode = 0  # it outlives this command, and is not waited for
    return done


def detach(attachment: Attachment) -> None:
    """Raises AttachError: it is in use, and stays as it is."""
    path = Path(attachment.path)
    # The kernel judges and acts in one: a file that is open or a loop device's is not unmounted.
    if _shown(path):
        ended = programs.run_blocking(["fusermount3", "-u", str(path)], WITHIN)
        if not ended.ok:
            raise in_use(path, "; ".join(users(path)) or ended.diagnosis)
    path.unlink(missing_ok=True)  # takes away the copies of the mount in other namespaces
    _wait_until_gone(attachment)
    _remove(path)


def _log(path: Path) -> Path:
    return path.with_name(f".{path.name}.log")


def _limit_log(pid: int) -> None:
    """nbdfuse logs each failed request. The log is the only regular file that it writes."""
    with contextlib.suppress(OSError):  # it has ended already, or has a lower limit
        resource.prlimit(pid, resource.RLIMIT_FSIZE, (child_log.MAX_BYTES, child_log.MAX_BYTES))


def _remove(path: Path) -> None:
    path.unlink(missing_ok=True)
    _log(path).unlink(missing_ok=True)


def _until_mounted(path: Path, process: subprocess.Popen[bytes], log: Path) -> None:
    deadline = monotonic() + WITHIN
    while not _mounted(path):
        if process.poll() is not None or monotonic() > deadline:
            output = log.read_text(errors="replace").strip().splitlines()
            raise AttachError(
                f"nbdfuse does not start: {output[-1] if output else 'it says nothing'}",
                place=str(path),
                cure="may this user mount? else use the URI that `--uri` prints",
            )
        time.sleep(POLL)


def _mounted(path: Path) -> bool:
    """Raises OSError if nobody is behind it."""
    return absent.exists(path) and path.stat().st_dev != path.parent.stat().st_dev


def _shown(path: Path) -> bool:
    try:
        return _mounted(path)
    except OSError:
        return True


def _runs(attachment: Attachment) -> bool:
    try:
        return proctable.start_ticks(attachment.pid) == attachment.ticks
    except FileNotFoundError, ProcessLookupError:
        return False


def _wait_until_gone(attachment: Attachment) -> None:
    """What it has not written yet is written before it ends."""
    try:
        process = pidfds.of(attachment.pid) if attachment.pid else -1
    except ProcessLookupError:
        return
    try:
        if process < 0 or not _runs(attachment):
            return
        waiting = select.poll()
        waiting.register(process, select.POLLIN)
        if not waiting.poll(WITHIN * 1000):
            raise AttachError(
                f"unmounted, but nbdfuse (process {attachment.pid}) does not end",
                place=attachment.path,
                cure="is the volume served? look again, then detach again",
            )
    finally:
        if process >= 0:
            os.close(process)
