"""What the steps of the build share: the cache, and the running of programs."""

import fcntl
import hashlib
import os
import re
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Iterable
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent
CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "holdfast-packages")
UNUSED_FOR = 7 * 24 * 3600
"""Seconds after which the cache drops a folder that no build has used."""
TIMEOUT = 1200


def cached(kind: str, inputs: Iterable[str | Path], fill: Callable[[Path], object]) -> Path:
    """Return the cache's folder for these texts and files, which `fill` fills if it is new."""
    texts = [one.read_text() if isinstance(one, Path) else one for one in inputs]
    folder = CACHE / f"{kind}-{hashlib.sha256(repr(texts).encode()).hexdigest()[:12]}"
    complete = folder.with_suffix(".complete")
    CACHE.mkdir(parents=True, exist_ok=True)
    with (CACHE / f"{kind}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        for old in CACHE.glob(f"{kind}-*/"):
            marker = old.with_suffix(".complete")
            if not marker.exists() or marker.stat().st_mtime < time.time() - UNUSED_FOR:
                marker.unlink(missing_ok=True)
                shutil.rmtree(old)
        if not complete.exists():
            folder.mkdir()
            fill(folder)
        complete.touch()
    return folder


def run(*argv: str | Path, folder: Path = ROOT, **variables: str | Path) -> str:
    """Return the output of a program. Its failure ends the build."""
    done = subprocess.run(
        argv,
        cwd=folder,
        env=os.environ | {name: str(value) for name, value in variables.items()},
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=TIMEOUT,
    )
    if done.returncode:
        sys.exit(f"`{' '.join(map(str, argv[:6]))}` failed:\n{done.stdout}{done.stderr}")
    return done.stdout


def find_pin(name: str) -> str:
    """Return the line of constraints.txt for a library."""
    text = (ROOT / "constraints.txt").read_text()
    if found := re.search(rf"^{name}==\S+", text, re.MULTILINE):
        return found[0]
    sys.exit(f"the runtime needs {name}: add its version to constraints.txt")
