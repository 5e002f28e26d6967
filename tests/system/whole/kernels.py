"""The user-mode Linux of each Debian release, unpacked so that it runs on this machine."""

from dataclasses import dataclass
from pathlib import Path

from tests.support.cache import cached, run

_EXTRACT = ("mmdebstrap", "--quiet", "--variant=extract", "--include=user-mode-linux")


@dataclass(frozen=True)
class Kernel:
    program: Path
    """The script that starts the kernel. Paths on its command line must be absolute."""
    modules: Path
    """The folder of the kernel's modules, whose name is the kernel's version."""


def kernel(suite: str) -> Kernel:
    """The kernel of the release `suite`, such as `trixie`. It needs mmdebstrap and patchelf."""
    with cached("kernel", suite, *_EXTRACT) as (folder, missing):
        root, program = folder / "root", folder / "linux.uml"
        if missing:
            run(*_EXTRACT, suite, root)
            libraries = next(root.glob("**/x86_64-linux-gnu/libc.so.6")).parent
            # The kernel executes itself anew, so it must name its release's loader itself. Its
            # layout has room for a short path only, which is therefore relative.
            (folder / "ld.so").symlink_to(libraries / "ld-linux-x86-64.so.2")
            run("patchelf", "--set-interpreter", "./ld.so", root / "usr/bin/linux.uml")
            start = f'LD_LIBRARY_PATH={libraries} exec {root}/usr/bin/linux.uml "$@"'
            program.write_text(f"#!/bin/sh\ncd {folder}\n{start}\n")
            program.chmod(0o755)
    return Kernel(program, next(root.glob("usr/lib/uml/modules/*")))
