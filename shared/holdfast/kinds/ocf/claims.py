"""What the well-known agents of resource-agents claim, by their parameters. Pure."""

from collections.abc import Callable, Mapping
from pathlib import PurePosixPath

from holdfast.kinds import claiming
from holdfast.kinds.section import Claim, ClaimType

Reader = Callable[[str, str], list[Claim]]
"""Makes the claims of a parameter from its value and its key."""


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
