"""Writes the scripts of `image.HOST_PROGRAMS`. The Dockerfile runs this module once.

A file system is mounted in the host's mount namespace, where the image is reachable only through
/proc. So each script starts the image's dynamic loader, which takes the image's libraries.
"""

import os
import shutil
import sys
import sysconfig
from pathlib import Path

from holdfast.local.image import HOST_PROGRAMS

PROGRAMS = (
    *("nbdfuse", "nbdinfo", "nbd-client", "fusermount3", "losetup", "blkid", "rsync"),
    *("mkfs.ext4", "fsck.ext4", "resize2fs"),
)
_SCRIPT = """\
#!/bin/sh
root=${{0%{folder}/*}}
exec "$root{loader}" --inhibit-cache --library-path "$root{libraries}" \\
    --argv0 {name} "$root{program}" "$@"
"""


def main() -> None:
    """Fails if the image lacks one of the programs."""
    libraries = Path("/usr/lib", sysconfig.get_config_var("MULTIARCH"))
    loader = next(libraries.glob("ld-linux*.so.*")).resolve()
    links = HOST_PROGRAMS / "loaders"
    links.mkdir(parents=True)
    for name in PROGRAMS:
        program = shutil.which(name) or sys.exit(f"{name} is not installed")
        # The kernel names a process after the link, and Holdfast knows nbdfuse by its name.
        (links / name).symlink_to(os.path.relpath(loader, links))
        script = _SCRIPT.format(
            folder=HOST_PROGRAMS,
            loader=links / name,
            libraries=libraries,
            name=name,
            program=os.path.realpath(program),
        )
        (HOST_PROGRAMS / name).write_text(script, encoding="utf-8")
        (HOST_PROGRAMS / name).chmod(0o755)


if __name__ == "__main__":
    main()
