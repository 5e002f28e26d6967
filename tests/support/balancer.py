"""The real HAProxy, which probes `group_port` as the manual says, and logs each change."""

import contextlib
import re
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.documents import DOCS, blocks
from tests.support.waiting import wait_for

GROUP_PORT = 8008
_HEAD = """
global
    log stdout format raw local0
defaults
    mode http
    log global
    option log-health-checks
    timeout connect 5s
    timeout client 5s
    timeout server 5s
frontend front
    bind unix@front.sock
    default_backend web
"""


class Balancer:
    """What HAProxy has logged of its one server."""

    def __init__(self, log: Path) -> None:
        self.log = log

    def checks(self) -> list[str]:
        """`succeeded` or `failed`, for each check whose result differed or counted."""
        return re.findall(r"(?m)^Health check for server web/one (\w+)", self.log.read_text())


@contextlib.contextmanager
def balancer(
    folder: Path, group: str, address: str, port: int = GROUP_PORT, namespace: str = ""
) -> Iterator[Balancer]:
    """Running in that network namespace, once its first check of the host has succeeded."""
    if not (program := shutil.which("haproxy") or shutil.which("/usr/sbin/haproxy")):
        pytest.skip("there is no program `haproxy` (Debian: haproxy)")
    (backend,) = (text for text in blocks(DOCS / "subscribe.md", "text") if "httpchk" in text)
    backend = re.sub(r" *server two.*\n?", "", backend).replace("192.0.2.1", address)
    backend = backend.replace("/groups/web", f"/groups/{group}").replace(str(GROUP_PORT), str(port))
    (folder / "haproxy.cfg").write_text(_HEAD + backend + "\n")
    entering = ["ip", "netns", "exec", namespace] if namespace else []
    made = Balancer(folder / "haproxy.log")
    with made.log.open("wb") as log:
        process = subprocess.Popen(
            [*entering, program, "-db", "-f", "haproxy.cfg"], cwd=folder, stdout=log
        )
    try:
        wait_for(lambda: made.checks()[-1:] == ["succeeded"], "HAProxy sees the group", 60)
        yield made
        assert process.poll() is None, "HAProxy has ended"
    finally:
        process.kill()
        process.wait()


@contextlib.contextmanager
def never_dropped(folder: Path, group: str, address: str, namespace: str) -> Iterator[None]:
    """Meanwhile, no check of the group on that host fails."""
    with balancer(folder, group, address, namespace=namespace) as seen:
        before = len(seen.checks())
        yield
        assert "failed" not in seen.checks()[before:], seen.log.read_text()
