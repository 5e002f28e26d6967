"""Enters the host's mount namespace: a mount in a service's own namespace is invisible outside."""

import os
import sys
from pathlib import Path

from holdfast.kinds.filesystem.task import SOCKET, Problem
from holdfast.local import image


def enter() -> None:
    """Be where process 1 is. Only for a process with one thread. Raises Problem."""
    if os.geteuid() != 0:
        raise Problem("only root may mount: run recovery as root")
    try:
        host = os.open("/proc/1/ns/mnt", os.O_RDONLY | os.O_CLOEXEC)
    except PermissionError:
        return  # a container, in which process 1 is nobody's business
    try:
        if os.path.samestat(os.fstat(host), os.stat("/proc/self/ns/mnt")):
            return
        root = os.open("/", os.O_PATH | os.O_CLOEXEC) if image.HOST_PROGRAMS.is_dir() else None
        os.setns(host, os.CLONE_NEWNS)
    except OSError as error:
        raise Problem(
            f"the host's mounts cannot be changed from here ({error.strerror}): take "
            "ProtectSystem= and the like out of the unit holdfast@recovery"
        ) from error
    finally:
        os.close(host)
    os.chdir("/")
    if root is not None:
        _reach_image(root)


def _reach_image(root: int) -> None:
    """Take modules, and programs that the host lacks, from the image. Find the volume's socket."""
    _import_through(f"/proc/self/fd/{root}")
    os.environ["PATH"] += f":/proc/{os.getpid()}/fd/{root}{image.HOST_PROGRAMS}"
    if (socket := Path(os.environ.get(SOCKET, ""))).is_relative_to(image.STATE):
        os.environ[SOCKET] = str(image.STATE_ON_HOST / socket.relative_to(image.STATE))


def _import_through(root: str) -> None:
    """Make later imports search below `root`, since the host does not have this Python.

    They cannot be avoided: the standard library imports many modules only at their first use.
    """
    packages = (vars(module).get("__path__") for module in list(sys.modules.values()) if module)
    # The path of a namespace package is no list, and follows sys.path by itself.
    for folders in (sys.path, *(path for path in packages if isinstance(path, list))):
        folders[:] = [root + folder for folder in folders if folder.startswith("/")]
