"""Rehearses a container or a Compose project with clones on the node's engine.

The clones lie in the run's control group, see only the sandbox's files, and are linked only to the
sandbox's network. All that a run makes in the engine bears the run's id as a label.
"""

import asyncio
import contextlib
import os
import re
import shutil
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from holdfast.events.fields import Health
from holdfast.kinds.base import ActionFailed, Running, Unable
from holdfast.kinds.container import clone_network, clones
from holdfast.kinds.container.clone_mounts import mounts_for
from holdfast.kinds.container.clone_network import Link, Subnet
from holdfast.kinds.container.clones import ORIGINAL, RESOURCE, RUN, Original
from holdfast.kinds.container.connection import NoEngine, Refused, Unsure
from holdfast.kinds.container.creation import read_environment
from holdfast.kinds.container.engine import NOT_FOUND, SOCKETS, Engine, find
from holdfast.kinds.container.members import Members, explain_start_failure
from holdfast.kinds.container.models import Container
from holdfast.kinds.container.readiness import bring_up
from holdfast.kinds.container.section import ContainerResource
from holdfast.kinds.container.watch import judge
from holdfast.kinds.rehearsing import Stage
from holdfast.local import cgroup, programs
from holdfast.local.files import replace_durably
from holdfast.local.program_logs import ProgramLog
from holdfast.parsing.text import printable
from holdfast.structs import replace

LOG_LINES = 20
PROGRAM_WITHIN = 10.0
POLL_AGAIN = 0.02
LATE_CREATE = 1.0
"""Seconds in which an engine finishes a create whose caller has gone."""
_TOOLS = "/.holdfast"
_ROUTING = (
    "cd /proc/sys/net/ipv4 && echo 1 >ip_forward && echo 1 >conf/all/route_localnet && ip -batch -"
)


async def refusal(config: ContainerResource) -> str:
    """What would let a clone reach the node. What a real start would lack is left to `start`."""
    try:
        engine = find(config.engine)
        options = (await engine.described("/info")).get("SecurityOptions") or []
        originals = await _originals(config, engine, {})
    except Unsure as error:
        return str(error)
    except ActionFailed:
        return ""
    if {"name=userns", "name=rootless"} & set(options):
        return f"the engine at {engine.socket} runs its containers in a user namespace"
    sockets = [*SOCKETS, engine.socket, await asyncio.to_thread(os.path.realpath, engine.socket)]
    for one in originals:
        if found := list(clones.obstacles(one, sockets)):
            why = f"{one.name} {' and '.join(found)}, so a clone of it could change this node"
            return f"{why}; try the standby with `holdfast switchover`"
        if one.ports and not shutil.which("iptables-restore"):
            return f"the published ports of {one.name} need iptables: install it on this node"
    return ""


async def start(config: ContainerResource, stage: Stage) -> Running:
    """Make the clones, and start them as a real start does the originals."""
    if why := await refusal(config):  # the engine may have been away when it was first asked
        raise Unable(why)
    try:
        engine = find(config.engine)
        if lacking := await Members(config).lacking(engine):
            raise ActionFailed(lacking)
        secrets = await asyncio.to_thread(_secrets, config, stage)
    except Unable as error:  # a real start would fail the same way
        raise ActionFailed(str(error)) from error
    await asyncio.to_thread(_note, engine, stage)
    try:
        made = await _Cloning(engine, stage).make(await _originals(config, engine, secrets))
        # The caller is patient with a slow start, but one that keeps failing gets no extra time.
        project = bool(config.compose)
        started = await bring_up(engine, made, project=project, retry_for=config.start_timeout)
        running = sum(one.up for one in started)
    except Unable:
        raise
    except Unsure as error:
        raise Unable(str(error)) from error
    except ActionFailed as error:
        log = ProgramLog(stage.group, stage.resource)
        reason = str(explain_start_failure(error, config.image, log))
        raise ActionFailed(reason.replace(clones.clone_name(stage.id, ""), "")) from error
    stage.not_tried("the engine's own networks, DNS, published ports and log driver")
    if not config.image:
        stage.not_tried("files that were changed within a container, outside its volumes")
    state = ""

    async def lives() -> bool:
        nonlocal state
        health, state = judge(await _clones(engine, stage), max(running, 1))
        return health is Health.OK

    return Running(stage.id, lives=lives, how=lambda: str(state))


async def explain(config: ContainerResource, stage: Stage) -> tuple[list[str], str]:
    """The logs of the clones that failed, or of all if none is known to have."""
    lines = []
    with contextlib.suppress(ActionFailed):
        engine = find(config.engine)
        found = await _clones(engine, stage)
        failed = [one for one in found if not one.up and one.state.exit_code]
        started = [one for one in found if one.state.status != "created"]
        for one in (shown := failed or started):
            output = await engine.output(one.id, max(LOG_LINES // len(shown), 3))
            output.append(f"({printable(one.state.error) or one.describe()})")
            lines += [f"{one.called}: {line}" for line in output]
    if config.compose:
        what = "the Compose file, its .env and the images"
        then = f"; after a change, run `docker compose -f {config.compose} up --no-start` there"
    elif config.image:
        what = f"the image {config.image}{f' and {config.env_file}' if config.env_file else ''}"
        then = ""
    else:
        what, then = f"`docker inspect {config.name}`", "; after a change, create it again there"
    return lines, f"compare {what} on {stage.node} with the node that runs {stage.group}{then}"


def kill(id: str, notes: Path) -> None:
    """Nothing to do: no clone starts unless its holder was seen in the run's control group."""


async def remove(id: str, notes: Path) -> None:
    """Remove the run's containers and volumes from each engine that it has used."""
    for socket in await asyncio.to_thread(_noted, notes):
        engine = Engine(socket)
        await engine.discard(f"{RUN}={id}")
        await asyncio.sleep(LATE_CREATE)
        await engine.discard(f"{RUN}={id}")


def _note(engine: Engine, stage: Stage) -> None:
    replace_durably(stage.notes / f"{stage.resource}.engine", engine.socket.encode())


def _noted(notes: Path) -> set[str]:
    return {file.read_text() for file in notes.glob("*.engine")}


def _secrets(config: ContainerResource, stage: Stage) -> dict[str, str]:
    file = config.env_file
    return read_environment(str(stage.outside(file)) if file and stage.on_volume(file) else file)


async def _originals(
    config: ContainerResource, engine: Engine, secrets: dict[str, str]
) -> list[Original]:
    if config.image:
        return [clones.configured(config, secrets)]
    return [
        clones.existing(one, await engine.described(f"/containers/{one.id}/json"))
        for one in await Members(config).services(engine)
    ]


async def _clones(engine: Engine, stage: Stage) -> list[Container]:
    """Those of the resource, under the names of their originals."""
    found = await engine.labelled(f"{RUN}={stage.id}")
    return [
        replace(one, name=one.labels[ORIGINAL])
        for one in found
        if one.labels.get(RESOURCE) == stage.resource
    ]


class _Cloning:
    """Creates the clones of one resource, each in a network namespace that is ready."""

    def __init__(self, engine: Engine, stage: Stage) -> None:
        self._engine, self._stage = engine, stage
        self._group: list[Original] = []
        self._links: dict[str, Link] = {}
        self._base: dict[str, Any] = {}
        self._podman = False

    async def make(self, originals: list[Original]) -> list[Container]:
        """The clones with the labels of their originals, which give the starting order."""
        engine, stage = self._engine, self._stage
        self._podman = await engine.is_podman()
        # podman takes a slice only with the driver `systemd`, and both take nothing else with it.
        parent = f"/{stage.cgroup.path.relative_to(cgroup.top() or '/')}/containers"
        if (await engine.described("/info")).get("CgroupDriver") == "systemd":
            parent = stage.cgroup.path.name
        self._base = clones.common(stage.id, parent)
        await self._plan_network(originals)
        try:
            mounts = await mounts_for(originals, engine, stage, podman=self._podman)
            for one in originals:
                if self._network_owner(one).name == one.name:
                    await self._hold_network(one)
            return [await self._clone(one, mounts[one.name]) for one in originals]
        except Refused as error:  # which says nothing about a real start
            reason = error.explain(ProgramLog(stage.group, stage.resource))
            raise Unable(f"no clone can be made: {reason}") from error

    async def _plan_network(self, own: list[Original]) -> None:
        """Every resource of the group comes to the same addresses, and so knows the others'."""
        for config in self._stage.resources.values():
            if isinstance(config, ContainerResource):
                with contextlib.suppress(Unable, NoEngine):  # its own start says so
                    if find(config.engine).socket == self._engine.socket:
                        self._group += await _originals(config, self._engine, {})
        subnets = {}
        for one in self._group:
            for name, endpoint in one.networks.items():
                try:
                    subnets[name] = await self._subnet(name, endpoint.get("NetworkID") or name)
                except ActionFailed:
                    if one.name in (mine.name for mine in own):
                        raise
        self._links = clone_network.links(self._group, subnets)
        for one in own:
            if any(":" in port.address.strip(":") for port in one.ports):
                raise Unable(
                    f"{one.name} publishes a port at an IPv6 address, and clones have none"
                )

    async def _subnet(self, name: str, network: str) -> Subnet:
        try:
            described = await self._engine.described(f"/networks/{network}")
        except Refused as error:
            if error.status != NOT_FOUND:
                raise
            cure = f"`docker network create {name}`, and create the containers again"
            raise ActionFailed(f"the network {name} is not on this node: {cure}") from error
        if (found := clone_network.subnet(described)) is None:
            raise Unable(f"the network {name} is not a bridge with IPv4 addresses")
        return found

    def _network_owner(self, original: Original) -> Original:
        """The container whose network namespace it has."""
        mode, _, other = original.network_mode.partition(":")
        if mode != "container":
            return original
        for one in self._group:
            if other in (one.name, one.container.id):
                return one
        raise Unable(f"{original.name} shares the network of a container outside its group")

    async def _hold_network(self, original: Original) -> None:
        stage, name = self._stage, clones.holder_name(self._stage.id, original.name)
        command, mounts = await asyncio.to_thread(_holding, original, stage)
        await self._engine.create(name, clones.holder(original, self._base, command, mounts))
        await self._engine.start(name)
        if original.network_mode == "host":
            while not _same_file(await self._namespace(name), stage.network):  # noqa: ASYNC110
                await asyncio.sleep(POLL_AGAIN)
            return
        # The pid is looked up again, so the descriptor is known not to be another process's.
        descriptor = os.open(await self._namespace(name), os.O_RDONLY | os.O_CLOEXEC)
        try:
            await self._namespace(name)
            if link := self._links.get(original.name):
                namespace = f"/proc/{os.getpid()}/fd/{descriptor}"
                outer = clone_network.sandbox_side(link, namespace)
                await _run_in(stage.network, ["sh", "-c", _ROUTING], outer)
                await _run_in(namespace, ["ip", "-batch", "-"], clone_network.clone_side(link))
                if original.ports:
                    restore = ["iptables-restore", "--wait", "--noflush"]
                    await _run_in(stage.network, restore, clone_network.forwarding(link))
        finally:
            os.close(descriptor)

    async def _namespace(self, holder: str) -> str:
        """The path of a holder's network namespace. Raises Unable unless a kill would reach it."""
        found = await self._engine.container(holder)
        if found is None or not found.up:
            said = "".join(await self._engine.output(holder, 1))  # it runs no program of a user
            raise Unable(f"the container that holds a clone's network has ended: {said}")
        if found.state.pid not in self._stage.cgroup.pids():
            raise Unable("the engine does not put containers into the rehearsal's control group")
        return f"/proc/{found.state.pid}/ns/net"

    async def _clone(self, original: Original, mounts: list[dict[str, Any]]) -> Container:
        stage, owner = self._stage, self._network_owner(original)
        hosts = clone_network.hosts(self._links.get(owner.name), owner, self._links)
        files = {"/etc/resolv.conf": "nameserver 127.0.0.11\n", "/etc/hosts": hosts}
        for target in files.keys() - {one["Target"] for one in mounts}:
            file = stage.folder / f"{original.name}.{Path(target).name}"
            if target == "/etc/hosts" and owner.network_mode == "host":
                files[target] += await asyncio.to_thread(_hosts_of_sandbox, stage)
            file.write_text(files[target])
            file.chmod(0o644)
            mounts.append(clones.bind(file, target, read_only=False))
        body = clones.clone(original, self._base, clones.holder_name(stage.id, owner.name), mounts)
        body["Labels"][RESOURCE] = stage.resource
        if self._podman:  # docker takes the holder's, and refuses another
            body["Hostname"] = original.config.get("Hostname") or ""
        name = clones.clone_name(stage.id, original.name)
        await self._engine.create(name, body)
        return Container(id=name, name=original.name, config=original.container.config)


def _holding(original: Original, stage: Stage) -> tuple[list[str], list[dict[str, Any]]]:
    """A holder's command and mounts: the node's `sleep`, since an image may have no program."""
    maps = Path("/proc/self/maps").read_text()
    loader = re.search(r" (/usr/\S+/ld[-0-9]\S*\.so\S*)$", maps, re.MULTILINE)
    libraries = re.search(r" (/usr/\S+)/libc[.-]", maps)
    if loader is None or libraries is None:
        raise Unable("this node's C library does not lie in /usr")
    run = [_TOOLS + loader[1], "--library-path", _TOOLS + libraries[1]]
    command = [*run, f"{_TOOLS}/usr/bin/sleep", "infinity"]
    mounts = [clones.bind(stage.outside("/usr"), f"{_TOOLS}/usr")]
    if original.network_mode == "host":
        command = [*run, f"{_TOOLS}/usr/bin/nsenter", f"--net={_TOOLS}/net", *command]
        mounts.append(clones.bind(stage.network, f"{_TOOLS}/net", read_only=False))
    return command, mounts


def _hosts_of_sandbox(stage: Stage) -> str:
    return stage.outside("/etc/hosts").read_text(errors="replace")


def _same_file(one: str, other: Path) -> bool:
    with contextlib.suppress(FileNotFoundError):  # the holder has ended, which is seen next
        return os.path.samefile(one, other)
    return False


async def _run_in(namespace: Path | str, command: list[str], lines: Iterable[str]) -> None:
    given = "".join(f"{line}\n" for line in lines).encode()
    done = await programs.run(
        ["nsenter", f"--net={namespace}", *command], PROGRAM_WITHIN, given=given
    )
    if not done.ok:
        raise Unable(f"the network of a clone cannot be set up: {done.text.strip() or done.how}")
