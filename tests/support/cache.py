"""Folders that are downloaded or built once, and kept between runs."""

import contextlib
import fcntl
import hashlib
import os
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

from tests.support import lab
from tests.support.documents import ROOT

CACHE = Path(os.environ.get("HOLDFAST_APPS_CACHE", "/var/cache/holdfast-apps"))
KEPT_FOR = 2 * 24 * 3600
"""Seconds. After that the mirror may no longer have the versions that a base system knows."""


@contextlib.contextmanager
def cached(kind: str, *inputs: str) -> Iterator[tuple[Path, bool]]:
    """The folder for these inputs, and whether the caller must fill it. Each kind has a lock."""
    now = time.time()
    # A new name for each period: a site that is running keeps the folder that it began with.
    folder = CACHE / f"{kind}-{digest(*inputs)}-{int(now // KEPT_FOR)}"
    CACHE.mkdir(parents=True, exist_ok=True)
    with (CACHE / f"{kind}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if missing := not (folder / "complete").exists():
            for old in CACHE.glob(f"{kind}-*"):
                if old == folder or old.stat().st_mtime < now - 2 * KEPT_FOR:
                    run("rm", "-rf", "--one-file-system", old)
            folder.mkdir()
        yield folder, missing
        (folder / "complete").touch()


def digest(*texts: str) -> str:
    return hashlib.sha256("\0".join(texts).encode()).hexdigest()[:12]


def run(*argv: str | Path, folder: Path = ROOT) -> str:
    """The output of a build step, which must succeed. It runs where the mirrors can be reached."""
    with lab.outside():
        done = subprocess.run(
            argv, cwd=folder, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=1200
        )
    assert done.returncode == 0, f"{argv}\n{done.stdout}{done.stderr}"
    return done.stdout
