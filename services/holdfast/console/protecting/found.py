"""A service as it was found running on this host."""

from dataclasses import dataclass
from typing import NamedTuple

from holdfast.kinds.container.section import ContainerResource
from holdfast.kinds.systemd.section import SystemdResource

ANY = ("0.0.0.0", "::")


class Listener(NamedTuple):
    """A port that it serves."""

    port: int
    protocol: str
    host: str

    def __str__(self) -> str:
        host = f"[{self.host}]" if ":" in self.host else self.host
        return f"{host}:{self.port}/{self.protocol}"


@dataclass(frozen=True, kw_only=True)
class Found:
    """`running` names this run of it, as `Adoptable.running` does."""

    title: str
    name: str
    service: SystemdResource | ContainerResource
    running: list[str]
    listeners: list[Listener]
    written: list[str]
    """Paths where it keeps data."""
    read: list[str]
    """Paths that it needs and does not change."""
    data_unknown: bool = False
    """It runs a container whose mounts no engine has told."""
