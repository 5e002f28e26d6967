"""Starts a cluster that a released version stored, with this version's command."""

import contextlib
import os
import re
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from holdfast.ledger.client import ExchangeError, exchange

HOLDFAST = Path(sys.executable).with_name("holdfast")
WITHIN = 120


def holdfast(*words):
    return subprocess.run(
        [HOLDFAST, *words],
        env=os.environ | {"COLUMNS": "200"},
        capture_output=True,
        text=True,
        timeout=WITHIN,
    )


def output(*words):
    done = holdfast(*words)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def eventually(attempt):
    """The result of the first attempt that passes."""
    deadline = time.monotonic() + WITHIN
    while time.monotonic() < deadline:
        with contextlib.suppress(AssertionError, ExchangeError):
            return attempt()
        time.sleep(0.5)
    return attempt()


class Cluster:
    def __init__(self, folder):
        self.folder = folder
        self.state = ("--state", folder / "state")

    def output(self, *words):
        return output(*words, *self.state)

    def switch_off(self):
        """Cut the power of every machine. An orderly stop takes ten seconds, and is not tested."""
        places = [path.name for path in self.folder.glob("state/places/*/")]
        with ThreadPoolExecutor() as pool:
            list(pool.map(lambda place: holdfast("host", "kill", place, *self.state), places))
        holdfast("down", *self.state)

    def ledger(self, method, path, body=None):
        url = re.search(r'url = "(.*)/healthz"', (self.folder / "cluster.toml").read_text())[1]
        status, answer = exchange(url, method, path, body, timeout=10)
        assert status in (200, 201), answer
        return answer

    def entries(self):
        found, after = [], 0
        while page := self.ledger("GET", f"/entries?after={after}&limit=500")["entries"]:
            found, after = found + page, page[-1]["index"]
        return found


@contextlib.contextmanager
def opened(*archives):
    # Not in pytest's folder, whose path is too long for the sockets.
    with tempfile.TemporaryDirectory() as work:
        for archive in archives:
            subprocess.run(["tar", "-xJof", archive, "-C", work], check=True, timeout=WITHIN)
        (folder,) = Path(work).iterdir()
        _relocate(folder)
        cluster = Cluster(folder)
        up = subprocess.Popen([HOLDFAST, "up", "--config", folder / "cluster.toml", *cluster.state])
        try:
            yield cluster
        finally:
            cluster.switch_off()
            up.terminate()
            up.wait(WITHIN)


def _relocate(folder):
    """The cluster was made in another folder, and an unpacked copy of a volume is another file."""
    for file in [*folder.glob("state/places/*/storage_replication/*/backing")]:
        file.unlink()
    for file in filter(Path.is_file, folder.rglob("*")):
        text = file.read_bytes()
        if b"\0" not in text and re.search(b"@(WORK|PYTHON)@", text):
            text = text.replace(b"@WORK@", bytes(folder.parent))
            file.write_bytes(text.replace(b"@PYTHON@", os.fsencode(sys.executable)))
