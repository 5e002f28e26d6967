"""The Engine API's descriptions of containers and images, as far as they are needed. Pure."""

import re
import signal
from typing import Any

import msgspec

_COMPOSE = "com.docker.compose"
PROJECT, SERVICE = "com.docker.compose.project", "com.docker.compose.service"
"""Labels by which Compose marks what it makes."""
KILLED = 128 + signal.SIGKILL
"""The exit code of what did not end when it was asked to."""


class _Model(msgspec.Struct, rename="pascal"):
    """As the API writes it; what is not named here is not read."""


class Health(_Model):
    """What the engine's own health check found."""

    status: str = ""
    failing_streak: int = 0


class State(_Model):
    """What a container does."""

    status: str = ""
    running: bool = False
    paused: bool = False
    restarting: bool = False
    pid: int = 0
    exit_code: int = 0
    oom_killed: bool = msgspec.field(default=False, name="OOMKilled")
    error: str = ""
    started_at: str = ""
    health: Health | None = None


class Healthcheck(_Model):
    """`test` is `["CMD", ...]`, `["CMD-SHELL", "..."]`, `["NONE"]` or empty."""

    test: list[str] | None = None
    timeout: int = 0
    """Nanoseconds. Here and for `retries`, 0 stands for the engine's default."""
    retries: int = 0


class Config(_Model):
    """What it was made with."""

    labels: dict[str, str] | None = None
    healthcheck: Healthcheck | None = None
    volumes: dict[str, Any] | None = None
    stop_timeout: int | None = None
    image: str = ""
    cmd: list[str] | None = None


class RestartPolicy(_Model):
    """What the engine does by itself when it ends."""

    name: str = ""
    maximum_retry_count: int = 0


class Binding(_Model):
    """Where on the node a port is published."""

    host_ip: str = ""
    host_port: str = ""


class Mounted(_Model):
    """A volume, or a path of the node, that it sees."""

    source: str = ""
    destination: str = ""
    name: str = ""
    """Of a volume; empty for a path."""
    writable: bool = msgspec.field(default=True, name="RW")


class Volume(_Model):
    """A volume of the engine."""

    driver: str = "local"
    mountpoint: str = ""
    options: dict[str, str] | None = None


class HostConfig(_Model):
    """What it was given of the node."""

    restart_policy: RestartPolicy = msgspec.field(default_factory=RestartPolicy)
    auto_remove: bool = False
    pid_mode: str = ""
    network_mode: str = ""
    port_bindings: dict[str, list[Binding] | None] | None = None


class Container(_Model):
    """One container, as `docker inspect` shows it."""

    id: str
    name: str = ""
    created: str = "1970-01-01T00:00:00Z"
    state: State = msgspec.field(default_factory=State)
    config: Config = msgspec.field(default_factory=Config)
    host_config: HostConfig = msgspec.field(default_factory=HostConfig)
    mounts: list[Mounted] | None = None
    image: str = ""

    @property
    def run(self) -> str:
        """Tells this start of it from any other."""
        return f"{self.id[:12]} {self.state.started_at}"

    @property
    def called(self) -> str:
        """As people call it."""
        return self.name.lstrip("/") or self.id[:12]

    @property
    def labels(self) -> dict[str, str]:
        """Those that it has."""
        return self.config.labels or {}

    @property
    def up(self) -> bool:
        """Whether anything of it runs, or the engine is about to start it again."""
        return self.state.running or self.state.restarting or self.state.paused or self.stopping

    @property
    def stopping(self) -> bool:
        """Whether podman waits for its end: `Running` is false then, though its processes live."""
        state = self.state
        return not (state.running or state.paused) and state.status in ("stopping", "running")

    @property
    def unhealthy(self) -> bool:
        """What the engine says; a pause or a slow start leaves that word behind, too."""
        return self.up and self.state.health is not None and self.state.health.status == "unhealthy"

    @property
    def one_off(self) -> bool:
        """Whether `compose run` made it. podman-compose marks that only in the name."""
        if "io.podman.compose.project" in self.labels and re.search(r"[_-]tmp\d+$", self.name):
            return True
        return self.labels.get(f"{_COMPOSE}.oneoff") == "True"

    @property
    def made_by_compose(self) -> bool:
        """Whether a label proves it: those of project and service may come from its image."""
        return any(f"{_COMPOSE}.{key}" in self.labels for key in ("oneoff", "container-number"))

    def describe(self) -> str:
        """What it does, for people."""
        if self.up:
            if self.stopping or self.state.paused:
                return "stopping" if self.stopping else "paused"
            health = f", {self.state.health.status}" if self.state.health else ""
            return f"{self.state.status}{health}"
        why = ", killed for lack of memory" if self.state.oom_killed else ""
        # podman says "stopped" for the moment in which it has not cleaned up yet.
        status = "exited" if self.state.status == "stopped" else self.state.status
        return f"{status or 'stopped'} with exit code {self.state.exit_code}{why}"


class Image(_Model):
    """What an image brings along."""

    id: str = ""
    config: Config | None = None


def log_lines(log: bytes) -> list[str]:
    """Of a log as the API sends it: frames with a header of 8 bytes, or plain text. Pure."""
    text = bytearray()
    at = 0
    while at + 8 <= len(log) and log[at] in (0, 1, 2) and log[at + 1 : at + 4] == b"\0\0\0":
        size = int.from_bytes(log[at + 4 : at + 8], "big")
        text += log[at + 8 : at + 8 + size]
        at += 8 + size
    text += log[at:]
    lines = [line.strip() for line in text.decode(errors="replace").splitlines()]
    return [re.sub(r"[^\x20-\x7e\xa0-\uffff]", "", line)[:300] for line in lines if line]
