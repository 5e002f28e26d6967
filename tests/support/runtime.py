"""The runtime archive of this checkout, and the Python that it is made of.

The first call on a machine downloads and compiles for some minutes. After an edit, only the layer
with Holdfast is built again.

An unpacked archive has a pyvenv.cfg, which isolates its Python. So that file does not tell it from
an environment that pip has built; share/holdfast/runtime.tsv does.
"""

import functools
import hashlib
import os
import sys
from pathlib import Path

from tests.support.cache import cached, run
from tests.support.documents import ROOT

_INPUTS = ("services", "shared", "docs", "packaging", "*.md", "*.toml", "constraints.txt")


@functools.cache
def archive(processor: str = os.uname().machine, checkout: Path = ROOT) -> Path:
    """Return the file holdfast-VERSION-PROCESSOR.tar.gz. Other tests share it."""
    with cached(f"runtime-{processor}", digest_sources(checkout)) as (folder, missing):
        if missing:
            builder = checkout / "packaging/runtime.py"
            run(sys.executable, builder, "--out", folder, "--for", processor)
    [found] = folder.glob("holdfast-*.tar.gz")
    return found


def bare_python() -> Path:
    """Return a folder whose `bin/python3.15` has venv and pip. A copy of it runs anywhere."""
    return Path(run(sys.executable, ROOT / "packaging/interpreter.py").strip())


def digest_sources(checkout: Path = ROOT) -> str:
    """Return a digest of the files that the archive and the packages are built from."""
    digest = hashlib.sha256()
    for name in _INPUTS:
        for path in sorted([*checkout.glob(name), *checkout.glob(f"{name}/**/*")]):
            if path.is_file() and "__pycache__" not in path.parts:
                digest.update(f"{path.relative_to(checkout)}\0".encode() + path.read_bytes())
    return digest.hexdigest()
