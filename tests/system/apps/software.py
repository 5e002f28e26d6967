"""What is downloaded or built once and kept between runs: the base system, packages and wheels."""

import contextlib
import fcntl
import hashlib
import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from tests.support import lab
from tests.support.debian import SUITE
from tests.support.documents import ROOT
from tests.system.apps import manual

CACHE = Path(os.environ.get("HOLDFAST_APPS_CACHE", "/var/cache/holdfast-apps"))
KEPT_FOR = 2 * 24 * 3600
"""Seconds. After that the mirror may no longer have the versions that the base system knows."""
DISK = "16G"
SOURCES = "etc/apt/sources.list"
_BASE = (
    "--variant=minbase",
    "--include=systemd-sysv,dbus,libpam-systemd,openssh-server",
    "--skip=cleanup/apt/lists",
)


def base(suite: str = SUITE) -> Path:
    """An ext4 image of a minimal Debian. The folder `root` beside it has the same files."""
    with _made(f"base-{_digest(*_BASE, suite, DISK)}") as (folder, missing):
        if missing:
            root = folder / "root"
            # Its own mounts, so that an interrupted run leaves no /dev in a folder that is deleted.
            unsynced = "--dpkgopt=force-unsafe-io"
            _run("unshare", "--mount", "mmdebstrap", "--quiet", unsynced, *_BASE, suite, root)
            (root / "etc/dpkg/dpkg.cfg.d/99mmdebstrap").unlink()  # a host's dpkg does sync
            _run("chroot", root, "apt-cache", "gencaches")
            options = ("-O", "metadata_csum_seed", "-E", "assume_storage_prezeroed=1")
            _run("mkfs.ext4", "-q", *options, "-d", root, folder / "disk.img", DISK)
    return folder / "disk.img"


def mirrored(image: Path, url: str) -> Path | None:
    """A file of the base system's mirrors, as it was at first; None if there is none."""
    mirrors = re.findall(r"http://\S+", (image.with_name("root") / SOURCES).read_text())
    if not url.startswith(tuple(f"{one.rstrip('/')}/" for one in mirrors)):
        return None
    file = image.with_name("mirror") / _digest(url)
    file.parent.mkdir(exist_ok=True)
    if not file.exists():
        with tempfile.TemporaryDirectory(dir=file.parent) as room:
            download = ("/usr/lib/apt/apt-helper", "-oAPT::Sandbox::User=root", "download-file")
            try:
                _run(*download, url, f"{room}/file")
            except AssertionError:
                return None
            Path(room, "file").rename(file)
    return file


def wheels(target: Path) -> None:
    """Fill the folder `target` as docs/packages.md does, with Holdfast from this checkout."""
    build = manual.command("packages.md", "pip wheel")
    pinned = [(ROOT / name).read_text() for name in ("pyproject.toml", "constraints.txt")]
    shutil.rmtree(target, ignore_errors=True)
    pip = f"{sys.executable} -m pip --quiet"
    with _made(f"wheels-{_digest(build, sys.version, *pinned)}") as (folder, missing):
        if missing:
            into = {"pip": pip, "--wheel-dir wheels": f"--wheel-dir {target}"}
            _run("sh", "-c", manual.command("packages.md", "pip wheel", into))
            shutil.copytree(target, folder / "wheels", ignore=shutil.ignore_patterns("holdfast-*"))
            return
        shutil.copytree(folder / "wheels", target)
    _run("sh", "-c", f"{pip} wheel --no-deps --wheel-dir {target} .")


def other_postgresql() -> Path:
    """The folder of a PostgreSQL 16. Debian 12 has only version 15."""
    with _made("postgresql-16") as (folder, missing):
        if missing:
            create = ("micromamba", "create", "--yes", "--quiet", "--channel", "conda-forge")
            _run(*create, "--prefix", folder / "files", "postgresql=16")
    return folder / "files"


@contextlib.contextmanager
def _made(name: str) -> Iterator[tuple[Path, bool]]:
    """A folder of the cache, and whether the caller must fill it."""
    kind, now = name.partition("-")[0], time.time()
    # A new name for each period: a site that is running keeps the folder that it began with.
    folder = CACHE / f"{name}-{int(now // KEPT_FOR)}"
    with _locked(kind):
        if missing := not (folder / "complete").exists():
            for old in CACHE.glob(f"{kind}-*"):
                if old == folder or old.stat().st_mtime < now - 2 * KEPT_FOR:
                    _run("rm", "-rf", "--one-file-system", old)
            folder.mkdir()
        yield folder, missing
        (folder / "complete").touch()


@contextlib.contextmanager
def _locked(name: str) -> Iterator[None]:
    CACHE.mkdir(parents=True, exist_ok=True)
    with (CACHE / f"{name}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def _digest(*texts: str) -> str:
    return hashlib.sha256("\0".join(texts).encode()).hexdigest()[:12]


def _run(*argv: str | Path) -> None:
    with lab.outside():
        done = subprocess.run(
            argv, cwd=ROOT, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=1200
        )
    assert done.returncode == 0, f"{argv}\n{done.stdout}{done.stderr}"


def deb(folder: Path) -> Path:
    """The package for Debian 12, built from this checkout."""
    argv = [sys.executable, "packaging/builder.py", "--out", folder, "deb12"]
    subprocess.run(argv, cwd=ROOT, check=True, timeout=1200)
    return next(folder.glob("*.deb"))
