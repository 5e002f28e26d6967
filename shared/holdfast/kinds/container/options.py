"""Parses volumes and ports in the syntax of `docker run`. Pure."""

import re
from dataclasses import dataclass
from ipaddress import ip_address

_VOLUME = re.compile(r"[a-zA-Z0-9][a-zA-Z0-9_.-]+")
_PROPAGATIONS = ("rprivate", "private", "rshared", "shared", "rslave", "slave")
_PORT = re.compile(
    r"(?:(?:\[(?P<six>[^\]]+)\]|(?P<four>[0-9.]+)):)?(?P<outside>[0-9]+):(?P<inside>[0-9]+)"
    r"(?:/(?P<protocol>tcp|udp|sctp))?"
)
_PORT_CURE = "write `8080:80`, the port of the node first; `10.0.0.10:5432:5432`; `53:53/udp`"
_MOUNT_CURE = "write `/srv/shop:/data`, `/srv/shop:/data:ro` or `volume:/data`"


class BadOption(Exception):
    """What was written cannot be read so, and the cure."""

    def __init__(self, problem: str, cure: str) -> None:
        super().__init__(f"{problem}; {cure}")
        self.problem, self.cure = problem, cure


@dataclass(frozen=True, slots=True)
class Mount:
    """A folder of the node, or a volume of the engine, within the container."""

    source: str
    target: str
    read_only: bool = False
    propagation: str = ""
    relabel: str = ""
    """For SELinux: `z` shares the files between containers, `Z` keeps them for this one."""

    @property
    def folder(self) -> bool:
        """Whether it is one of the node's."""
        return self.source.startswith("/")


@dataclass(frozen=True, slots=True)
class Port:
    """A port of the node that leads into the container."""

    address: str
    outside: int
    inside: int
    protocol: str


def mount(text: str) -> Mount:
    """`source:target[:options]`. Raises BadWord."""
    parts = text.split(":")
    if len(parts) not in (2, 3):
        raise BadOption(f"`{text}` is no volume", _MOUNT_CURE)
    source, target = parts[:2]
    if not (source.startswith("/") or _VOLUME.fullmatch(source)):
        problem = f"`{source}` is neither an absolute path nor the name of a volume"
        raise BadOption(problem, _MOUNT_CURE)
    if not target.startswith("/") or target == "/":
        problem = f"`{target}` is not a path within the container"
        raise BadOption(problem, _MOUNT_CURE)
    read_only, propagation, relabel = False, "", ""
    for option in parts[2].split(",") if len(parts) == 3 else ():
        if option in ("ro", "rw"):
            read_only = option == "ro"
        elif option in ("z", "Z"):
            relabel = option
        elif option in _PROPAGATIONS and source.startswith("/"):
            propagation = option
        else:
            cure = "use `ro`, `z` or `Z`, or for a folder `rslave` or `rshared`"
            raise BadOption(f"`{text}` has the option `{option}`", cure)
    return Mount(source, target, read_only, propagation, relabel)


def port(text: str) -> Port:
    """`[address:]outside:inside[/protocol]`. Raises BadWord."""
    found = _PORT.fullmatch(text)
    if found is None:
        raise BadOption(f"`{text}` is no port", _PORT_CURE)
    address = found["six"] or found["four"] or ""
    try:
        if address:
            ip_address(address)
    except ValueError as error:
        raise BadOption(f"`{text}`: {error}", _PORT_CURE) from error
    outside, inside = int(found["outside"]), int(found["inside"])
    if not (0 < outside < 65536 and 0 < inside < 65536):
        raise BadOption(f"`{text}`: ports are 1 to 65535", _PORT_CURE)
    return Port(address, outside, inside, found["protocol"] or "tcp")
