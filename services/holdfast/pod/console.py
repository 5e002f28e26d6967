"""`python -m holdfast.pod console ARGUMENTS`: the command `holdfast`, among the host's files.

The container has the host's tree at /host. The image's programs are mounted over the host's in
this container alone, so every other path means what it means on the host.
"""

import os
import subprocess
import sys
from pathlib import Path
from typing import NoReturn

from holdfast.local import image

HOST = Path("/host")
FOLDER = "HOLDFAST_WORKING_FOLDER"
_SYSTEM = ("usr", "bin", "sbin", "lib", "lib64", "etc/ld.so.cache")
_MOUNT_WITHIN = 30.0


def run(arguments: list[str]) -> NoReturn:
    """Replaces this process."""
    own = [Path(sys.prefix), image.STATE]
    for folder in own:
        _on_host(folder).mkdir(parents=True, exist_ok=True)
    system = [path for name in _SYSTEM if (path := Path("/", name)).exists()]
    for path in [*system, *own]:
        target = _on_host(path)
        if target.exists() and not target.is_symlink():  # /bin may be a link into /usr
            subprocess.run(["mount", "--bind", path, target], check=True, timeout=_MOUNT_WITHIN)
    os.chroot(HOST)
    folder = Path(os.environ.get(FOLDER, "/etc/holdfast"))
    os.chdir(folder if folder.is_dir() else "/")
    program = f"{sys.prefix}/bin/holdfast"
    os.execv(program, [program, *arguments])


def _on_host(path: Path) -> Path:
    return HOST / path.relative_to("/")
