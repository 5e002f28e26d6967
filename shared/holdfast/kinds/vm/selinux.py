"""SELinux labels for the sockets of a live migration. Without SELinux nothing is changed.

A label that cannot be set is no error: the node's policy may allow the socket as it is.
"""

import contextlib
import os
from pathlib import Path

ENABLED = Path("/sys/fs/selinux/enforce")
QEMU_FOLDER = Path("/run/libvirt/qemu")
_LABEL = "security.selinux"


def label_folder(folder: Path) -> None:
    """Let QEMU create a socket in the folder, as it may in libvirt's own."""
    with contextlib.suppress(OSError):
        os.setxattr(folder, _LABEL, os.getxattr(QEMU_FOLDER, _LABEL))


def label_new_sockets() -> None:
    """Let guests connect to the sockets that this thread creates from now on."""
    with contextlib.suppress(OSError):
        if ENABLED.exists():
            label = "system_u:object_r:svirt_socket_t:s0"
            Path("/proc/thread-self/attr/sockcreate").write_text(label)
