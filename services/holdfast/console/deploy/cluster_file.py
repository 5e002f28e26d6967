"""Makes a cluster file from flags, and edits its places without losing comments. Pure."""

import re
from collections.abc import Sequence
from typing import Any

import tomlkit
from tomlkit.exceptions import ParseError

from holdfast.channels.mail import is_address
from holdfast.config.light_witness import PORTS, default_port
from holdfast.config.load import understood
from holdfast.config.model import Profile
from holdfast.console.deploy.flags import NO_MAILING, NOT_LIGHT, Fencing, Light, Mailing
from holdfast.console.deploy.machine import as_bytes
from holdfast.errors import HoldfastError
from holdfast.parsing.text import decoded_loosely

_HEADER = "# `holdfast config show` prints the configuration in use, with all later changes.\n"
_SECRET = ("passw", "secret", "token", "community", "api_key")
_FENCE = "alpha=fence_ipmilan,ip=10.0.9.1,secret_file=/root/alpha.ipmi"


def new_cluster(
    name: str,
    nodes: Sequence[str],
    witness: str | None,
    fencing: Fencing,
    *,
    lease_only: bool,
    profile: Profile | None,
    mailing: Mailing = NO_MAILING,
    light: Light = NOT_LIGHT,
) -> str:
    """A file without groups. Raises HoldfastError."""
    hosts = [pair(one, "--node") for one in nodes]
    witnesses = [pair(witness, "--witness")] if witness else []
    names = [place for place, _ in hosts + witnesses]
    if len(set(names)) < len(names):
        raise HoldfastError("two places have one name", place="--node", cure="rename one of them")
    if len(names) < 3:
        cure = "give two hosts and a --witness, or three hosts: see `holdfast manual witness`"
        raise HoldfastError("a majority needs three places", place="--node", cure=cure)
    if not (fencing.fence or fencing.watchdog or lease_only):
        raise HoldfastError(
            "nothing could prove that a silent host is off",
            place="--node",
            cure=(
                "give --fence for each host, or --watchdog, or --lease-only: "
                "see `holdfast manual fencing`"
            ),
        )
    votes = 5 if len(names) >= 5 else 3
    voters = [place for place, _ in hosts[: votes - len(witnesses)] + witnesses]
    cluster: dict[str, Any] = {"name": name, "voters": voters}
    if profile is not None:
        cluster["profile"] = profile.value
    if lease_only:
        cluster["fencing"] = "lease-only"
    tree = {"cluster": cluster, "nodes": _nodes(dict(hosts), fencing)}
    if witnesses:
        tree["witnesses"] = {place: {"address": address} for place, address in witnesses}
        _set_kind(tree["witnesses"][names[-1]], name, light)
    elif light != NOT_LIGHT:
        raise HoldfastError("there is no witness", place="--witness-as", cure="give --witness too")
    if mailing != NO_MAILING:
        tree["notifications"] = {"channels": {"mail": _mail(mailing)}}
    return _HEADER + _checked(tree)


def with_node(
    text: str, name: str, address: str, fencing: Fencing, *, distant: bool = False
) -> str:
    """With one more host; unchanged if it has that very one. Raises HoldfastError."""
    tree = _document(text)
    node = _nodes({name: address}, fencing)[name] | ({"distant": True} if distant else {})
    if name not in tree["nodes"]:
        tree["nodes"][name] = node
    elif tree["nodes"][name].unwrap() != node:
        raise HoldfastError("the cluster has such a host", place=name, cure="choose another name")
    return _checked(tree)


def without_node(text: str, name: str) -> str:
    """Without a host or witness, also in groups. Raises HoldfastError if something needs it."""
    tree = _document(text)
    tree["nodes"].pop(name, None)
    tree.get("witnesses", {}).pop(name, None)
    for group in tree.get("groups", {}).values():
        if name in group["nodes"]:
            group["nodes"].remove(name)
    return _checked(tree)


def with_witness_at(text: str, name: str, address: str, light: Light = NOT_LIGHT) -> str:
    """With a witness at that address, new or not. Raises HoldfastError."""
    tree = _document(text)
    if "witnesses" not in tree:
        tree["witnesses"] = {name: {"address": address}}
    elif name not in tree["witnesses"]:
        tree["witnesses"][name] = {"address": address}
    tree["witnesses"][name]["address"] = address
    _set_kind(tree["witnesses"][name], str(tree["cluster"]["name"]), light)
    return _checked(tree)


def _set_kind(witness: dict[str, Any], cluster: str, light: Light) -> None:
    """Change how a witness runs. What the flags do not name stays as it is."""
    was, port = witness.get("runs_as", "system"), light.witness_port
    kind = light.witness_as or was
    if kind == "system":
        if port is not None:
            cure = "give --witness-as container, or --witness-as user"
            raise HoldfastError("is only for a light witness", place="--witness-port", cure=cure)
        for key in ("runs_as", "rescue_port", "bus") if was != kind else ():
            witness.pop(key, None)
        return
    witness["runs_as"] = kind
    if port is None and was != "system":
        return
    port = default_port(cluster) if port is None else port
    if not 1024 <= port <= 65_536 - PORTS:
        cure = f"give one from 1024 to {65_536 - PORTS}"
        raise HoldfastError("is no port for an ordinary user", place="--witness-port", cure=cure)
    bus = tomlkit.inline_table()
    bus.update(client_port=port, route_port=port + 1, monitor_port=port + 3)
    witness.pop("bus", None)
    witness.update(rescue_port=port + 2, bus=bus)


def with_machines(text: str, addresses: dict[str, str], fence: Sequence[str]) -> str:
    """The file with other addresses and fence devices for its places. Raises HoldfastError."""
    if not (addresses or fence):
        return text
    tree = _document(text)
    for name, address in addresses.items():
        places = {**tree["nodes"], **tree.get("witnesses", {})}
        if name not in places:
            cure = f"one of: {', '.join(places)}"
            raise HoldfastError("there is no such place", place=name, cure=cure)
        places[name]["address"] = address
    for name, node in _nodes(dict.fromkeys(tree["nodes"], ""), Fencing(fence=tuple(fence))).items():
        if "fence" in node:
            # A table of its own would be misplaced if the node is written with dotted keys.
            devices = tomlkit.array()
            devices.extend(node["fence"])
            tree["nodes"][name]["fence"] = devices
    return _checked(tree)


def with_disabled(text: str, groups: Sequence[str]) -> str:
    """With `enabled = false` in these groups. Raises HoldfastError."""
    if not groups:
        return text
    tree = _document(text)
    for name in groups:
        tree["groups"][name]["enabled"] = False
    return _checked(tree)


def with_voters(text: str, voters: list[str], next_voters: Sequence[str] = ()) -> str:
    """With that list, and the one that it changes to. Raises HoldfastError."""
    tree = _document(text)
    tree["cluster"]["voters"] = voters
    tree["cluster"].pop("next_voters", None)
    if next_voters:
        tree["cluster"]["next_voters"] = list(next_voters)
    return _checked(tree)


def pair(given: str, flag: str, example: str = "alpha=10.0.0.1") -> tuple[str, str]:
    """Both sides of `name=value`. Raises HoldfastError."""
    name, _, value = (part.strip() for part in given.partition("="))
    if not name or not value or not given.isprintable():
        raise HoldfastError(f"{name!r} is not name=value", place=flag, cure=f"write {example}")
    return name, value


def _nodes(addresses: dict[str, str], fencing: Fencing) -> dict[str, dict[str, Any]]:
    nodes: dict[str, dict[str, Any]] = {name: {"address": at} for name, at in addresses.items()}
    if fencing.never_paused:
        for node in nodes.values():
            node["never_paused"] = True
    for given in fencing.fence:
        name, device = pair(given, "--fence", _FENCE)
        if name not in nodes:
            cure = f"one of: {', '.join(nodes)}"
            raise HoldfastError(f"there is no host {name}", place="--fence", cure=cure)
        nodes[name].setdefault("fence", []).append(_device(device))
    if fencing.watchdog:
        for node in nodes.values():
            node["watchdog"] = {"device": "/dev/watchdog"}
    return nodes


def _device(given: str) -> dict[str, Any]:
    agent, *options = given.split(",")
    device: dict[str, Any] = {"agent": agent.strip()}
    for key, value in (pair(one, "--fence", _FENCE) for one in options):
        if key in ("plug", "secret_file"):
            device[key] = value
        elif key == "accept_unproven_off":
            if value not in ("true", "false"):
                raise HoldfastError(
                    "is not true or false", place=f"--fence {key}", cure="write true or false"
                )
            device[key] = value == "true"
        elif any(word in key.lower() for word in _SECRET) and not key.endswith("_script"):
            raise HoldfastError(
                "other users can read a command line",
                place=f"--fence {key}",
                cure=f"write {key}=... into a file on every voter, and give secret_file=PATH",
            )
        else:
            device.setdefault("options", tomlkit.inline_table())[key] = value
    return device


def _mail(mailing: Mailing) -> dict[str, Any]:
    if not mailing.mail or not all(map(is_address, mailing.mail)):
        cure = "write --mail ops@example.org, once for each recipient"
        raise HoldfastError("needs one mail address", place="--mail", cure=cure)
    server = "localhost" if mailing.mail_server is None else mailing.mail_server
    found = re.fullmatch(r"(?:([\w.-]+)|\[([\w:.]+)\])(?::([0-9]{1,5}))?", server)
    if found is None:
        cure = "write smtp.example.org, or smtp.example.org:587"
        raise HoldfastError("is not HOST or HOST:PORT", place="--mail-server", cure=cure)
    channel: dict[str, Any] = {"kind": "mail", "to": list(mailing.mail)}
    channel["server"] = found[1] or found[2]
    if found[3]:
        channel["port"] = int(found[3])
    if mailing.mail_user is not None:
        channel |= {"user": mailing.mail_user, "password_file": "mail"}
    return channel


def _document(text: str) -> Any:
    place = "the cluster file in use"
    try:
        return tomlkit.parse(decoded_loosely(as_bytes(text), place)[0])
    except ParseError as error:
        cure = "write that line as strict TOML, with plain quotes: holdfast config edit"
        raise HoldfastError(f"cannot be edited: {error}", place=place, cure=cure) from error


def _checked(tree: Any) -> str:
    text = tomlkit.dumps(tree)
    understood(as_bytes(text), "the new cluster file", new=True)
    return text
