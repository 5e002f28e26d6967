"""What is downloaded or built once and kept between runs: the base system, packages and wheels."""

import re
import shlex
import shutil
import sys
import tempfile
from pathlib import Path

from tests.support.cache import cached, digest, run
from tests.support.debian import DEB, SUITE, WHOLE
from tests.support.documents import ROOT
from tests.support.wheels import of_checkout
from tests.system.apps import manual

DISK = "16G"
SOURCES = "etc/apt/sources.list"
_BASE = (
    "--variant=minbase",
    "--include=systemd-sysv,dbus,libpam-systemd,openssh-server",
    "--skip=cleanup/apt/lists",
)


def base(suite: str = SUITE) -> Path:
    """An ext4 image of a minimal Debian. The folder `root` beside it has the same files."""
    with cached("base", *_BASE, suite, DISK) as (folder, missing):
        if missing:
            root = folder / "root"
            # Its own mounts, so that an interrupted run leaves no /dev in a folder that is deleted.
            unsynced = "--dpkgopt=force-unsafe-io"
            run("unshare", "--mount", "mmdebstrap", "--quiet", unsynced, *_BASE, suite, root)
            (root / "etc/dpkg/dpkg.cfg.d/99mmdebstrap").unlink()  # a host's dpkg does sync
            run("chroot", root, "apt-cache", "gencaches")
            options = ("-O", "metadata_csum_seed", "-E", "assume_storage_prezeroed=1")
            run("mkfs.ext4", "-q", *options, "-d", root, folder / "disk.img", DISK)
    return folder / "disk.img"


def mirrored(image: Path, url: str) -> Path | None:
    """A file of the base system's mirrors, as it was at first; None if there is none."""
    mirrors = re.findall(r"http://\S+", (image.with_name("root") / SOURCES).read_text())
    if not url.startswith(tuple(f"{one.rstrip('/')}/" for one in mirrors)):
        return None
    file = image.with_name("mirror") / digest(url)
    file.parent.mkdir(exist_ok=True)
    if not file.exists():
        with tempfile.TemporaryDirectory(dir=file.parent) as room:
            download = ("/usr/lib/apt/apt-helper", "-oAPT::Sandbox::User=root", "download-file")
            try:
                run(*download, url, f"{room}/file")
            except AssertionError:
                return None
            Path(room, "file").rename(file)
    return file


def wheels(target: Path) -> None:
    """Fill the folder `target` as docs/packages.md does, with Holdfast from this checkout."""
    if WHOLE:  # their Python may be another than ours, and a package has the wheels for all
        with tempfile.TemporaryDirectory() as room:
            run("dpkg-deb", "--extract", deb(Path(room)), room)
            shutil.rmtree(target, ignore_errors=True)
            shutil.move(Path(room, "usr/lib/holdfast/wheels"), target)
        return
    only_arguments = {"pip wheel": "", "--wheel-dir wheels": ""}
    of_checkout(target, *shlex.split(manual.command("packages.md", "pip wheel", only_arguments)))


def other_postgresql() -> Path:
    """The folder of a PostgreSQL 16. Debian 12 has only version 15."""
    with cached("postgresql", "16") as (folder, missing):
        if missing:
            create = ("micromamba", "create", "--yes", "--quiet", "--channel", "conda-forge")
            run(*create, "--prefix", folder / "files", "postgresql=16")
    return folder / "files"


def deb(folder: Path) -> Path:
    """The package for the hosts' release of Debian, built from this checkout."""
    run(sys.executable, "packaging/builder.py", "--out", folder, DEB)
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
