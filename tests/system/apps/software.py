"""What is downloaded or built once and kept between runs: packages and programs."""

import shutil
import sys
from pathlib import Path

from tests.support import runtime
from tests.support.cache import cached, run
from tests.support.debian import DEB
from tests.support.documents import ROOT


def other_postgresql() -> Path:
    """The folder of a PostgreSQL 16. Debian 12 has only version 15."""
    with cached("postgresql", "16") as (folder, missing):
        if missing:
            create = ("micromamba", "create", "--yes", "--quiet", "--channel", "conda-forge")
            run(*create, "--prefix", folder / "files", "postgresql=16")
    return folder / "files"


def deb(folder: Path, archive: Path | None = None) -> Path:
    """Build the package of this checkout, or around another archive, and return it."""
    builder = (sys.executable, "packaging/builder.py", "--archive", archive or runtime.archive())
    run(*builder, "--out", folder, "deb")
    return next(folder.glob("*.deb"))


def deb_of_commit(commit: str) -> Path:
    """The package for the hosts' release of Debian, as the builder of that commit makes it."""
    with cached("deb", commit, DEB) as (folder, missing):
        if missing:
            source = folder / "source"
            run("git", "clone", "--quiet", "--no-checkout", ROOT, source)
            run("git", "checkout", "--quiet", commit, folder=source)
            # The builder imports Holdfast and reads its metadata, which must be the commit's.
            own = ("--quiet", "--no-deps", "--target", source / "installed")
            run(sys.executable, "-m", "pip", "install", *own, source)
            builder = (sys.executable, "packaging/builder.py", "--out", folder, DEB)
            run("env", f"PYTHONPATH={source}/installed", *builder, folder=source)
            shutil.rmtree(source)
    return next(folder.glob("*.deb"))
