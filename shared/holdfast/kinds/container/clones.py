"""Builds the Engine API requests for a rehearsal's clone of a container. Pure.

A clone gets only the settings that are listed here, so a setting that a later engine adds cannot
give it access to the node.
"""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any

from holdfast.kinds.container import creation
from holdfast.kinds.container.data import mounts_of
from holdfast.kinds.container.models import PROJECT, Config, Container
from holdfast.kinds.container.options import Mount, Port, mount
from holdfast.kinds.container.section import ContainerResource
from holdfast.local.mounts import within

RUN, RESOURCE, ORIGINAL = "holdfast.rehearsal", "holdfast.resource", "holdfast.clone-of"
"""Labels: the run's id on all that it makes; the resource and the original's name on a clone."""
HARMLESS = ("/dev/null", "/dev/zero", "/dev/random", "/dev/urandom")
_CONFIG = ("User", "Env", "WorkingDir", "Healthcheck", "Tty", "OpenStdin")
_HOST_CONFIG = (
    *("CapAdd", "CapDrop", "GroupAdd", "Init", "ReadonlyRootfs", "Sysctls", "Tmpfs", "ShmSize"),
    *("Memory", "MemorySwap", "PidsLimit", "CgroupnsMode"),
)
_CONFINED = frozenset(
    (
        *("AUDIT_WRITE", "CHOWN", "DAC_OVERRIDE", "FOWNER", "FSETID", "KILL", "MKNOD", "SETFCAP"),
        *("SETGID", "SETPCAP", "SETUID", "SYS_CHROOT", "NET_BIND_SERVICE", "NET_RAW"),
        *("NET_ADMIN", "NET_BROADCAST", "IPC_LOCK", "SYS_NICE", "SYS_PTRACE", "SYS_RESOURCE"),
    )
)
"""Docker's default capabilities, and those that services commonly add for their own processes."""
_NAMESPACES = {"PidMode": "process", "IpcMode": "IPC", "UTSMode": "UTS", "UsernsMode": "user"}
_RUNTIMES = ("", "runc", "crun", "oci", "io.containerd.runc.v2")


@dataclass(frozen=True, slots=True, kw_only=True)
class Original:
    """A container as a real start on this node would run it. The dictionaries are the API's."""

    container: Container
    config: Mapping[str, Any]
    host: Mapping[str, Any]
    mounts: list[Mount]
    networks: Mapping[str, Mapping[str, Any]] = field(default_factory=dict)
    """Its endpoints by the network's name; none unless it has a network of its own."""

    @property
    def name(self) -> str:
        """As `docker ps` shows it."""
        return self.container.called

    @property
    def network_mode(self) -> str:
        """`host`, `none`, `container:NAME`, or a network."""
        return str(self.host.get("NetworkMode") or "")

    @property
    def ports(self) -> list[Port]:
        """Those that it publishes at a fixed port of the node."""
        return [
            Port(one.get("HostIp") or "", int(one["HostPort"]), int(inside), protocol or "tcp")
            for key, bindings in (self.host.get("PortBindings") or {}).items()
            for inside, _, protocol in [key.partition("/")]
            for one in bindings or []
            if re.fullmatch("[1-9][0-9]*", one.get("HostPort") or "")
        ]

    def mount_options(self, target: str) -> Mapping[str, Any]:
        """The entry of `--mount` for a path within the container; empty for one of `--volume`."""
        return next((one for one in self.host.get("Mounts") or [] if one["Target"] == target), {})


def existing(container: Container, described: Mapping[str, Any]) -> Original:
    """A container that is on this node, from all that `docker inspect` says."""
    host = described["HostConfig"]
    endpoints = (described.get("NetworkSettings") or {}).get("Networks") or {}
    return Original(
        container=container,
        config={**described["Config"], "Image": container.image},  # the tag may have moved on
        host=host,
        mounts=mounts_of([container]),
        networks=endpoints if _own_network(host.get("NetworkMode") or "") else {},
    )


def configured(config: ContainerResource, secrets: dict[str, str]) -> Original:
    """The container that a start would create from `image`."""
    body, network = creation.body(config, "", secrets), config.network or "bridge"
    return Original(
        container=Container(id="", name=config.name or "", config=Config()),
        config=body,
        host=body["HostConfig"],
        mounts=[mount(text) for text in config.volumes],
        networks={network: {}} if _own_network(network) else {},
    )


def _own_network(mode: str) -> bool:
    return mode not in ("host", "none") and not mode.startswith("container:")


def obstacles(original: Original, sockets: list[str]) -> Iterator[str]:
    """What would let a clone reach the node, as in `is privileged`. `sockets`: the engines'."""
    host = original.host
    if host.get("Privileged"):
        yield "is privileged"
    for capability in host.get("CapAdd") or []:
        if capability.upper().removeprefix("CAP_") not in _CONFINED:
            yield f"has the capability {capability}"
    if any(host.get(key) for key in ("Devices", "DeviceCgroupRules", "DeviceRequests")):
        yield "uses devices of the node"
    for key, namespace in _NAMESPACES.items():
        if (host.get(key) or "private") not in ("private", "shareable", "none"):
            owner = "the node" if host[key] == "host" else "another container"
            yield f"shares the {namespace} namespace of {owner}"
    if (host.get("Runtime") or "") not in _RUNTIMES:
        yield f"uses the runtime {host['Runtime']}"
    for source in (one.source for one in original.mounts if one.folder):
        if any(within(socket, source) for socket in sockets):
            yield f"reaches the engine's socket through {source}"
        elif source not in HARMLESS and any(within(source, k) for k in ("/dev", "/proc", "/sys")):
            yield f"mounts the node's {source}"


def prefix(run: str) -> str:
    """How the names of all that a run makes in the engine begin."""
    return f"holdfast-rehearsal-{run}-"


def clone_name(run: str, original: str) -> str:
    """Sorts before `holder_name`: podman keeps a container while another one has its network."""
    return f"{prefix(run)}clone-{original}"


def holder_name(run: str, original: str) -> str:
    """The container that holds the network namespace of a clone."""
    return f"{prefix(run)}network-{original}"


def common(run: str, cgroup: str) -> dict[str, Any]:
    """The request that every container of a run begins with."""
    return {
        # An image that Compose has built bears the project's label, by which the guard would go.
        "Labels": {RUN: run, PROJECT: prefix(run).rstrip("-")},
        "HostConfig": {
            "CgroupParent": cgroup,
            "OomScoreAdj": 1000,
            "RestartPolicy": {"Name": "no"},
            "LogConfig": {"Type": "json-file", "Config": {"max-size": "1m"}},  # others may send
            "SecurityOpt": ["label=disable"],  # relabelling would copy every file to the overlay
        },
    }


def clone(
    original: Original, base: Mapping[str, Any], holder: str, mounts: list[dict[str, Any]]
) -> dict[str, Any]:
    """For `POST /containers/create`: the original in the network of `holder`, with `mounts`."""
    config, host = original.config, original.host
    made = {key: config[key] for key in ("Image", "Cmd", *_CONFIG) if config.get(key)}
    if original.container.id:
        # In one piece, or the image's would replace an entry point or command that was emptied.
        made["Entrypoint"] = [*(config.get("Entrypoint") or []), *made.pop("Cmd", [])]
    security = [one for one in host.get("SecurityOpt") or [] if not one.startswith("label")]
    return {
        **made,
        "Labels": {**base["Labels"], ORIGINAL: original.name},
        "HostConfig": {
            **{key: host[key] for key in _HOST_CONFIG if host.get(key)},
            **base["HostConfig"],
            "SecurityOpt": [*security, *base["HostConfig"]["SecurityOpt"]],
            "Ulimits": [  # podman lists `RLIMIT_NOFILE`, and takes only `nofile`
                {**one, "Name": one["Name"].removeprefix("RLIMIT_").lower()}
                for one in host.get("Ulimits") or []
            ],
            "NetworkMode": f"container:{holder}",
            "Mounts": [*mounts, *(m for m in host.get("Mounts") or [] if m["Type"] == "tmpfs")],
        },
    }


def holder(
    original: Original, base: Mapping[str, Any], command: list[str], mounts: list[dict[str, Any]]
) -> dict[str, Any]:
    """For `POST /containers/create`: runs `command` in a namespace without a network.

    The engine offers no moment between making a container's namespace and running its program, in
    which an interface could be added. The holder needs nothing of the image that it is made from.
    """
    enters = original.network_mode == "host"
    return {
        "Image": original.config["Image"],
        "Entrypoint": command,
        "Hostname": original.config.get("Hostname") or "",
        "User": "0:0",
        "Env": ["LD_PRELOAD="],
        "Healthcheck": {"Test": ["NONE"]},
        "Labels": base["Labels"],
        "HostConfig": {
            **base["HostConfig"],
            "NetworkMode": "none",
            "Init": False,
            "CapAdd": ["SYS_ADMIN"] if enters else [],
            "Mounts": mounts,
        },
    }


def bind(source: object, target: str, *, read_only: bool = True) -> dict[str, Any]:
    """An entry of `Mounts` for a path of the node."""
    return {"Type": "bind", "Source": str(source), "Target": target, "ReadOnly": read_only}
