"""The names, ports and commands of a light witness. Pure.

A light witness is one container, or one service of an ordinary user, on a machine that Holdfast
never logs in to. All its names contain that of the cluster, so one machine can serve several.
"""

import zlib
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import PurePosixPath
from typing import Self

from holdfast.config.model import ClusterFile
from holdfast.config.problem import Problem

PROGRAM = "holdfast.console.light_witness"
IN_CONTAINER = "/var/lib/holdfast"
FOLDERS, UNITS = ".local/state", ".config/systemd/user"
"""Both are in the user's home folder."""
PORTS = 4
_FIRST_PORT, _RANGES = 20_000, 2_500
"""The default ports stay below those that Linux gives to outgoing connections."""


def default_port(cluster: str) -> int:
    """Return the first port of a cluster's light witness, which few other clusters share."""
    return _FIRST_PORT + PORTS * (zlib.crc32(cluster.encode()) % _RANGES)


@dataclass(frozen=True)
class LightWitness:
    """`name` is that of its container and volume, or of its unit and folder."""

    name: str
    place: str
    address: str
    port: int
    in_container: bool

    @classmethod
    def of(cls, cluster: ClusterFile, place: str) -> Self | None:
        """Return None if the place is no light witness."""
        witness = cluster.witnesses.get(place)
        if witness is None or not witness.runs_as:
            return None
        name, port = f"holdfast-{cluster.cluster.name}-{place}", witness.bus.client_port
        return cls(name, place, witness.address, port, witness.runs_as == "container")

    @property
    def identity(self) -> str:
        """This text tells the witness from one that it replaces."""
        return f"{'container' if self.in_container else 'user'} {self.address} {self.port}"

    def start_command(self, version: str) -> str:
        """Return the command that installs the bundle, and starts or upgrades the witness."""
        bundle = f"{self.place}.tar.gz"
        if not self.in_container:
            return f"~/holdfast-{version}/bin/holdfast join {bundle}"
        shared = f"--network host -v {self.name}:{IN_CONTAINER} holdfast:{version} {PROGRAM}"
        limits = "--read-only --tmpfs /tmp --cap-drop ALL --security-opt no-new-privileges"
        return (
            f"docker run --rm -i {shared} install {self.name} < {bundle} && "
            f"docker rm -f {self.name} 2>/dev/null && "
            f"docker run -d --name {self.name} --restart always {limits} {shared} run"
        )

    @property
    def restart_command(self) -> str:
        """This command also starts a witness that was stopped."""
        return f"{'docker' if self.in_container else 'systemctl --user'} restart {self.name}"

    @property
    def log_command(self) -> str:
        """This command shows the ends of its services' logs."""
        if self.in_container:
            return f"docker exec {self.name} sh -c 'tail state/log/*.log'"
        return f"tail ~/{FOLDERS}/{self.name}/state/log/*.log"

    @property
    def remove_command(self) -> str:
        """This command stops the witness for good, and deletes its keys and votes."""
        if self.in_container:
            return f"docker rm -f {self.name} && docker volume rm {self.name}"
        files = f"~/{UNITS}/{self.name}.service ~/{FOLDERS}/{self.name}"
        return f"systemctl --user disable --now {self.name} && rm -r {files}"

    @property
    def advice(self) -> str:
        """This is the cure for a witness that is silent."""
        return (
            f"on {self.address}, run `{self.restart_command}`, and see `{self.log_command}`. If "
            "it is not installed there, `holdfast deploy` prints the command that starts it"
        )


def secret_files(cluster: ClusterFile) -> list[PurePosixPath]:
    """Return the fence devices' secret files, which a light witness has among its keys."""
    devices = (device for node in cluster.nodes.values() for device in node.fence)
    return sorted({PurePosixPath(device.secret_file) for device in devices if device.secret_file})


def problems(cluster: ClusterFile) -> Iterator[Problem]:
    """Yield what a light witness could not do."""
    names = [path.name for path in secret_files(cluster)]
    pages = (cluster.web.places or []) if cluster.web else []
    for place in (name for name, witness in cluster.witnesses.items() if witness.runs_as):
        key = f"witnesses.{place}.runs_as"
        for name in sorted({name for name in names if names.count(name) > 1}):
            problem = f"a light witness finds secret files by name, and several are called `{name}`"
            yield Problem(key=key, problem=problem, cure="give each `secret_file` its own name")
        if place in pages:
            problem = "a light witness serves no web page"
            yield Problem(key=key, problem=problem, cure=f"take `{place}` out of `web.places`")
