"""Builds the Engine API request that creates a container from its section."""

import math
import re
from pathlib import Path
from typing import Any

from holdfast.kinds.base import Unable
from holdfast.kinds.container.options import Mount, Port, mount, port
from holdfast.kinds.container.section import ContainerResource

OURS = "holdfast.node"
"""The label of what we made, with the node: only that is ever replaced."""
SECOND = 1_000_000_000
MOST = 256 * 1024
_LINE = re.compile(r"([^\s=#][^=\s]*)=(.*)")


def body(
    config: ContainerResource, node: str, secrets: dict[str, str], *, relabel: bool = True
) -> dict[str, Any]:
    """For `POST /containers/create`; without `relabel`, `:z` and `:Z` are left out. Pure."""
    mounts, ports = [mount(text) for text in config.volumes], [port(text) for text in config.ports]
    binds = [one for one in mounts if relabel and one.relabel]
    made: dict[str, Any] = {
        "Image": config.image,
        "Env": [f"{name}={value}" for name, value in {**config.environment, **secrets}.items()],
        "Labels": {OURS: node},
        "StopTimeout": math.ceil(config.stop_timeout),  # for an engine that ends with its machine
        "ExposedPorts": {_inside(one): {} for one in ports},
        "HostConfig": {
            # Of `Binds` the engine makes what is missing, empty; but only they can be relabelled.
            "Mounts": [_mount(one) for one in mounts if one not in binds],
            "Binds": [_bind(one) for one in binds],
            "PortBindings": _bindings(ports),
            "RestartPolicy": {"Name": "no"},
            "CapAdd": config.capabilities,
            "Devices": [_device(one) for one in config.devices if one.startswith("/")],
            "DeviceCgroupRules": [one for one in config.devices if not one.startswith("/")],
            "SecurityOpt": config.security,
        },
    }
    if config.command is not None:
        made["Cmd"] = config.command
    if config.user:
        made["User"] = config.user
    if config.network:
        made["HostConfig"]["NetworkMode"] = config.network
    if config.health is not None:
        made["Healthcheck"] = {
            "Test": ["CMD", *config.health],
            "Interval": 5 * SECOND,
            "Timeout": 5 * SECOND,
            "Retries": 2,
        }
    return made


def uncovered(config: ContainerResource, declared: dict[str, Any] | None) -> list[str]:
    """Paths in which the image keeps data, and that no volume of the configuration covers. Pure.

    A volume above such a path does not cover it: the engine puts an empty one of its own on top.
    """
    covered = {mount(text).target.rstrip("/") for text in config.volumes}
    return [path for path in declared or {} if path.rstrip("/") not in covered]


def read_environment(file: str | None) -> dict[str, str]:
    """The secrets of `env_file`. Raises Unable, which names none."""
    if file is None:
        return {}
    try:
        with Path(file).open("rb") as opened:
            text = opened.read(MOST + 1)
    except OSError as error:
        cure = "put it on this node, mode 0600"
        raise Unable(f"env_file {file}: {error.strerror}; {cure}") from error
    if len(text) > MOST:
        raise Unable(f"env_file {file} is longer than {MOST} bytes")
    return parse_environment(text.decode("utf-8", errors="replace"), file)


def parse_environment(text: str, file: str) -> dict[str, str]:
    """Lines `NAME=value`, as docker takes them: a value goes to the end of its line. Pure."""
    found = {}
    for number, line in enumerate(text.split("\n"), start=1):
        line = line.removesuffix("\r")
        if not line.strip() or line.lstrip().startswith("#"):
            continue
        matched = _LINE.fullmatch(line.lstrip())
        if matched is None:
            raise Unable(f"env_file {file}, line {number}: write `NAME=value`")
        found[matched[1]] = matched[2]
    return found


def _mount(one: Mount) -> dict[str, Any]:
    made: dict[str, Any] = {
        "Type": "bind" if one.folder else "volume",
        "Source": one.source,
        "Target": one.target,
        "ReadOnly": one.read_only,
    }
    if one.propagation:
        made["BindOptions"] = {"Propagation": one.propagation}
    return made


def _bind(one: Mount) -> str:
    options = ("ro" if one.read_only else "rw", one.relabel, one.propagation)
    return f"{one.source}:{one.target}:{','.join(filter(None, options))}"


def _device(path: str) -> dict[str, str]:
    return {"PathOnHost": path, "PathInContainer": path, "CgroupPermissions": "rwm"}


def _inside(one: Port) -> str:
    return f"{one.inside}/{one.protocol}"


def _bindings(ports: list[Port]) -> dict[str, list[dict[str, str]]]:
    found: dict[str, list[dict[str, str]]] = {}
    for one in ports:
        bound = {"HostIp": one.address, "HostPort": str(one.outside)}
        found.setdefault(_inside(one), []).append(bound)
    return found
