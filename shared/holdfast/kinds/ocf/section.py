"""`kind = "ocf"` in the cluster file."""

import json
import sys
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path, PurePosixPath
from typing import Annotated

from msgspec import Meta

from holdfast.kinds import claiming
from holdfast.kinds.command.section import CommandResource
from holdfast.kinds.ocf.run import REASON
from holdfast.kinds.section import Claim, ClaimType, Fault, ResourceSection
from holdfast.local.child_log import last_line_of
from holdfast.sections import Positive

Reader = Callable[[str, str], list[Claim]]
"""Makes the claims of a parameter from its value and its key."""
ROOT = Path("/usr/lib/ocf")
AGENT, PARAMETERS, DEPTH = "HOLDFAST_OCF_AGENT", "HOLDFAST_OCF_PARAMETERS", "HOLDFAST_OCF_DEPTH"
"""What `run.py` finds in its environment: parameters may be secrets, so they are no arguments."""
TIMEOUTS = "HOLDFAST_OCF_TIMEOUTS"
_RUN = str(Path(__file__).with_name("run.py"))


def _named(what: ClaimType, *, provides: bool = False) -> Reader:
    return lambda value, key: [Claim(what, value, key, provides)]


def _provided(value: str, key: str) -> list[Claim]:
    return [claim for one in value.split() for claim in claiming.device(one, key, provides=True)]


def _mapped(value: str, key: str) -> list[Claim]:
    return _provided(value if value.startswith("/") else f"/dev/mapper/{value}", key)


def _definition(value: str, key: str) -> list[Claim]:
    """The domain's name is inside the file; only libvirt's own files are sure to bear it."""
    file = PurePosixPath(claiming.path(value))
    if file.parent == PurePosixPath("/etc/libvirt/qemu"):
        return [Claim("domain", file.stem, key)]
    return [Claim("file", str(file), key)]


_PARAMETERS: dict[str, dict[str, Reader]] = {
    "IPaddr": {"ip": claiming.address},
    "IPaddr2": {"ip": claiming.address},
    "IPv6addr": {"ipv6addr": claiming.address},
    "Filesystem": {"directory": claiming.mountpoint},
    "LVM": {"volgrpname": _named("volume_group", provides=True)},
    "LVM-activate": {"vgname": _named("volume_group", provides=True)},
    "Raid1": {"raiddev": _provided},
    "mdraid": {"md_dev": _provided},
    "crypt": {"encrypted_dev": claiming.device, "crypt_dev": _mapped},
    "VirtualDomain": {"config": _definition},
    "docker": {"name": _named("container")},
    "podman": {"name": _named("container")},
}


def claims_of(agent: str, parameters: Mapping[str, str]) -> list[Claim]:
    """The claims of an agent, which is named without its provider; none of an unknown one."""
    given = {name: value for name, value in parameters.items() if value}
    if agent == "LVM-activate" and {"vgname", "lvname"} <= given.keys():
        return _provided(f"/dev/{given['vgname']}/{given['lvname']}", "parameters.lvname")
    claims = [
        claim
        for name, read in _PARAMETERS.get(agent, {}).items()
        if name in given
        for claim in read(given[name], f"parameters.{name}")
    ]
    if agent == "Filesystem":
        how = given.get("fstype", ""), given.get("options", "")
        claims += claiming.source(given.get("device", ""), "parameters.device", *how)
    return claims


class OcfResource(
    ResourceSection,
    frozen=True,
    kw_only=True,
    forbid_unknown_fields=True,
    tag_field="kind",
    tag="ocf",
):
    """A resource that an installed OCF agent starts, stops and monitors."""

    agent: Annotated[str, Meta(min_length=1, max_length=128)]
    parameters: Annotated[dict[str, str | int | float | bool], Meta(max_length=64)] = {}
    depth: Annotated[int, Meta(ge=0, le=100)] = 0
    interval: Positive = 5.0
    deadline: Positive = 20.0

    @property
    def program(self) -> Path:
        """The agent's file: `nginx` is `ocf:heartbeat:nginx`."""
        *provider, name = self.agent.removeprefix("ocf:").split(":")
        return ROOT / "resource.d" / (provider[0] if provider else "heartbeat") / name

    def commands(self) -> CommandResource:
        """As any other program that starts, stops and looks."""
        run = [sys.executable, "-I", "-S", _RUN]
        timeouts = {
            "start": self.start_timeout,
            "stop": self.stop_timeout,
            "monitor": self.deadline,
        }
        return CommandResource(
            start=[*run, "start"],
            stop=[*run, "stop"],
            probe=[*run, "monitor"],
            interval=self.interval,
            deadline=self.deadline,
            environment={
                AGENT: str(self.program),
                PARAMETERS: json.dumps(self.texts()),
                DEPTH: str(self.depth),
                TIMEOUTS: json.dumps(timeouts),
            },
            after=self.after,
            start_timeout=self.start_timeout,
            stop_timeout=self.stop_timeout,
            checks=self.checks,
            recovery=self.recovery,
        )

    def published(self, output: bytes) -> str:
        """Return the last line that is marked as a reason, as Pacemaker does."""
        marked = [line for line in output.split(b"\n") if line.startswith(REASON)]
        return last_line_of(marked[-1].removeprefix(REASON)) if marked else ""

    def texts(self) -> dict[str, str]:
        """The parameters as agents take them."""
        return {
            name: str(value).lower() if isinstance(value, bool) else str(value)
            for name, value in self.parameters.items()
        }

    def files(self) -> list[str]:
        """The agent."""
        return [str(self.program)]

    def claims(self) -> list[Claim]:
        """What the parameters of a well-known agent name."""
        return claims_of(self.program.name, self.texts())

    def ending(self) -> object:
        """The agent, and with what it is called."""
        return self.agent, self.parameters

    def faults(self) -> Iterator[Fault]:
        """A name that no agent has."""
        parts = self.agent.removeprefix("ocf:").split(":")
        if len(parts) > 2 or not all(parts) or any("/" in part or part == ".." for part in parts):
            cure = "write `ocf:heartbeat:nginx`, `heartbeat:nginx` or `nginx`"
            yield Fault("agent", f"`{self.agent}` is not an agent name", cure)


MEANINGS = {
    "OcfResource": {
        "agent": "e.g. `ocf:heartbeat:nginx`; `nginx` alone means the same",
        "parameters": "as the agent's documentation names them: `holdfast agents NAME`",
        "depth": "how thoroughly it is monitored (`OCF_CHECK_LEVEL`), if the agent has levels",
        "interval": "time between runs of its `monitor`, where there are no `checks`. Like the "
        "three time limits, it defaults to what the agent advertises if that is longer",
        "deadline": "time limit for one run of its `monitor`; three in a row that exceed it are a "
        "failure",
    },
}
