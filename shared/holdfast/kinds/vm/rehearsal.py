"""Rehearses a domain as a transient clone of the node's own libvirt.

The hook, the footprint and the monitor know a domain by its name, which the clone does not share.
"""

import asyncio
import contextlib
import glob
import re
import signal
from collections.abc import Coroutine
from ipaddress import IPv4Address
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit
from xml.etree import ElementTree

from holdfast import checks
from holdfast.config.ordering import guest_of
from holdfast.kinds.base import ActionFailed, Running, TooSlow, Unable
from holdfast.kinds.rehearsing import Stage
from holdfast.kinds.section import HttpCheck, TcpCheck
from holdfast.kinds.vm import (
    answers,
    apparmor,
    clone_files,
    clone_network,
    definition,
    requirements,
)
from holdfast.kinds.vm import clone as clones
from holdfast.kinds.vm.qemu import PID_FILES, Qemu, find
from holdfast.kinds.vm.section import VmResource
from holdfast.kinds.vm.virsh import Domain, NoAnswer, NotRunning, virsh
from holdfast.local import child_log
from holdfast.local.cgroup import Cgroup
from holdfast.local.stopping import end
from holdfast.parsing.text import printable

ASK_EVERY = 1.0
PATIENCE = 15.0
"""Seconds beyond `start_timeout`, since the clone has low weights. The runner allows more, so that
a start ends by itself and gives its reason."""
QEMU_ITSELF = 256 << 20
"""Bytes that QEMU needs beside the guest's memory."""
LINES, TAIL = 15, 8192
ENDS_WITHIN = 10.0
_TERMINAL_CODES = re.compile(r"\x1b(?:\[[0-9;?=]*[A-Za-z]|c)")
_OF_QEMU = re.compile(r"(?:\S+Z )?(?:qemu[\w-]*|kvm): ", re.IGNORECASE)

_guests: dict[str, Guest] = {}
"""By the name of the clone, from `start` to `remove`."""


async def refusal(config: VmResource) -> str:
    """What the definition has, apart from disks: only `start` knows the group's volumes."""
    try:
        original = await definition.read(Domain(config.domain), "--inactive")
    except ActionFailed:
        return ""  # a real start would fail too, and `start` says so
    for devices in original.iterfind("devices"):
        devices[:] = [one for one in devices if one.tag != "disk"]
    try:
        clones.make(original, "", Path("/"), {})
    except Unable as error:
        return str(error)
    return ""


async def start(config: VmResource, stage: Stage) -> Running:
    """Boot the clone, and wait for the best sign of life that the group has for it."""
    guest = _guests[clones.name(stage.id, config.domain)] = Guest(config, stage)
    try:
        await guest.boot()
    except OSError as error:
        raise Unable(f"its clone cannot be prepared: {error}") from error
    await guest.during(guest.comes_up(), config.start_timeout + PATIENCE)
    return guest.running()


async def explain(config: VmResource, stage: Stage) -> tuple[list[str], str]:
    """The last lines of QEMU and of the guest's console."""
    name = clones.name(stage.id, config.domain)
    guest = _guests.get(name)
    log = await asyncio.to_thread(_last_lines, clone_files.LOGS / f"{name}.log")
    lines = [line for line in log if _OF_QEMU.match(line)][-LINES:]
    compare = (
        f"compare `virsh dumpxml --inactive {config.domain}` on {stage.node} and on the owner, "
        "and correct it with `virsh edit`"
    )
    if guest is None or not guest.resumed:
        return lines, f"install what the definition needs on {stage.node}, or {compare}"
    console = await asyncio.to_thread(guest.console)
    cure = f"{compare}; if the guest needs longer, raise `start_timeout`"
    if not console:
        cure += '; to see its messages, give it <serial type="pty"/> and a serial console'
    return lines + console, cure


def kill(id: str, notes: Path) -> None:
    """Also a QEMU that libvirt is still setting up, and that is not yet in the run's group."""
    for file in PID_FILES.glob(f"{clones.prefix(id)}*.pid"):
        with contextlib.suppress(OSError):
            if qemu := find(file.stem):
                qemu.send(signal.SIGKILL)


async def remove(id: str, notes: Path) -> None:
    """libvirt must have forgotten the clones, or it would write to their logs again."""
    prefix = clones.prefix(id)
    for name in [one for one in _guests if one.startswith(prefix)]:
        await _guests[name].close()
        del _guests[name]
    kill(id, notes)
    with contextlib.suppress(NotRunning, Unable):  # without libvirt, only files are left
        for name in await _domains(prefix):
            with contextlib.suppress(ActionFailed):  # it may have gone meanwhile
                await virsh("destroy", "--domain", name)
        if left := await _domains(prefix):
            raise ActionFailed(f"libvirt still has the domain {left[0]}")
    try:
        await asyncio.to_thread(clone_files.remove, id)
    except OSError as error:
        raise ActionFailed(f"libvirt's files of the rehearsal stay: {error}") from error


def guest(config: VmResource, stage: Stage) -> Guest:
    """The clone that this run has started."""
    return _guests[clones.name(stage.id, config.domain)]


class Guest:
    """One clone."""

    def __init__(self, config: VmResource, stage: Stage) -> None:
        self._config, self._stage = config, stage
        self.domain = Domain(clones.name(stage.id, config.domain))
        self.resumed = False
        self._qemu: Qemu | None = None
        self._creating: asyncio.Task[str] | None = None
        self._links: list[clone_network.Link] = []
        self._servers: list[asyncio.Task[None]] = []
        self._agent = self._disks = False
        self._ended = self._awaited = ""
        self._checked = [
            section
            for name, section in stage.resources.items()
            if stage.resource in (name, guest_of(stage.resources, name)) and checks.active(section)
        ]

    async def boot(self) -> None:
        """Paused until its cards and its process are in the sandbox."""
        stage, label = self._stage, self._config.domain
        try:
            original = await definition.read(Domain(label), "--inactive")
        except Unable as error:  # a real start would fail
            raise ActionFailed(str(error)) from error
        if lacking := await requirements.lacking(original):
            raise ActionFailed(lacking)
        views = {stage.sockets[name]: view for name, view in stage.views.items()}
        # SELinux lets virtlogd write a console only among libvirt's logs. Their folder may be
        # missing until the node has started a guest.
        await asyncio.to_thread(clone_files.LOGS.mkdir, parents=True, exist_ok=True)
        clone = clones.make(original, stage.id, clone_files.LOGS, views)
        self._agent = original.find(f"devices/channel/target[@name='{clones.AGENT}']") is not None
        self._disks = original.find("devices/disk[@device='disk']") is not None
        self._links = await clone_network.plan(clone.cards, self._targets())
        await stage.reserve(1024 * int(original.findtext("memory", "0")) + QEMU_ITSELF)
        await clone_files.provide(clone, original, stage, self._config)
        for what in ("the real UUID, console and screen", *clone.not_tried):
            stage.not_tried(f"{what} of the guest {label}")
        text = ElementTree.tostring(clone.definition)
        await asyncio.to_thread((file := stage.folder / "domain.xml").write_bytes, text)
        # libvirt goes on with a start that was given up, so `close` must see its end.
        self._creating = asyncio.create_task(virsh("create", "--paused", str(file), within=None))
        try:
            await asyncio.shield(self._creating)
        except ActionFailed as error:
            said = str(error).rpartition(f"{file}; ")[2]
            if any(one in said for one in definition.nbd_sockets(clone.definition)):
                await _require_rules(original, clone.definition)
            raise ActionFailed(said) from error
        if (qemu := find(self.domain.name)) is None:
            raise ActionFailed("QEMU has ended at its start")
        self._qemu = qemu
        Cgroup(stage.cgroup.path / "guests").enter(qemu.process.pid)
        Path(f"/proc/{qemu.process.pid}/oom_score_adj").write_text("1000")  # noqa: ASYNC240
        await clone_network.connect(self._links, stage.network)
        self._servers = [
            asyncio.create_task(clone_network.serve_dhcp(link, stage.network, self._leased))
            for link in self._links
        ]
        await virsh("resume", "--domain", self.domain.name, within=None)
        self.resumed = True

    async def comes_up(self) -> None:
        """Wait for its checks, else its agent, else its first use of a disk."""
        if checks.active(self._config):
            ask = self._stage.check
        elif self._checked:
            return  # the services in it have checks
        elif self._agent:
            ask = self._agent_silent
        else:
            label = self._config.domain
            self._stage.not_tried(f"whether the guest {label} boots: it has no check and no agent")
            ask = self._disks_unused
        while awaited := await ask():
            self._awaited = awaited
            await asyncio.sleep(ASK_EVERY)

    async def during[T](self, work: Coroutine[Any, Any, T], within: float) -> T:
        """The result of work that waits for the guest. Raises ActionFailed if the guest fails."""
        working, watching = asyncio.create_task(work), asyncio.create_task(self._watch())
        try:
            both: list[asyncio.Task[Any]] = [working, watching]
            await asyncio.wait(both, timeout=within, return_when="FIRST_COMPLETED")
            if self._ended:
                raise ActionFailed(self._ended)
            if not working.done():
                raise TooSlow(f"not up within {within:g} s: {self._awaited}")
            return working.result()
        except TooSlow as error:
            if self._checked and any(one.asked and not one.lease for one in self._links):
                raise Unable(
                    "the guest asks for its address by DHCP, and its checks do not tell which one "
                    "it should get: write its IPv4 address into a check"
                ) from error
            raise
        finally:
            await end(working, watching)

    def running(self) -> Running:
        """For the runner."""
        return Running(self.domain.name, lives=self._lives, how=lambda: self._ended)

    def console(self) -> list[str]:
        """The last lines of its serial ports."""
        files = sorted(clone_files.LOGS.glob(f"{glob.escape(self.domain.name)}.{clones.CONSOLE}-*"))
        return [line for file in files for line in _last_lines(file)][-LINES:]

    async def close(self) -> None:
        """Raises ActionFailed while libvirt is still starting it."""
        await end(*self._servers)
        if self._creating is not None:
            if (await asyncio.wait([self._creating], timeout=ENDS_WITHIN))[1]:
                raise NoAnswer(f"libvirt has not finished the start of {self.domain.name}")
            self._creating.exception()  # a start that was given up has told nobody

    async def _watch(self) -> None:
        assert self._qemu is not None
        while await self._lives():
            await self._qemu.ends(2 * ASK_EVERY)

    async def _lives(self) -> bool:
        if self._qemu is None or self._qemu.ended:
            self._ended = "its QEMU has ended: the guest has powered off, or QEMU has failed"
        else:
            with contextlib.suppress(ActionFailed):  # guests run without libvirt
                if (state := await self.domain.state()).broken:
                    self._ended = f"the guest has stopped: {state.crash or state}"
        return not self._ended

    async def _agent_silent(self) -> str:
        try:
            await self.domain.do("qemu-agent-command", "--cmd", '{"execute":"guest-ping"}')
        except ActionFailed as error:
            if answers.agent_of_error(str(error)) is not answers.Agent.ANSWERS:
                return "its agent does not answer; a guest without qemu-guest-agent needs a check"
        return ""

    async def _disks_unused(self) -> str:
        found = answers.counters(await self.domain.do("domstats", "--block"))
        return "" if not self._disks or (found and found.requests) else "it has read no disk"

    def _targets(self) -> list[IPv4Address]:
        found = []
        for check in (check for section in self._checked for check in section.checks):
            with contextlib.suppress(ValueError):  # a name, or IPv6
                if isinstance(check, TcpCheck):
                    found.append(IPv4Address(check.host))
                elif isinstance(check, HttpCheck):
                    found.append(IPv4Address(urlsplit(check.url).hostname))
        return [one for one in found if not one.is_loopback]

    def _leased(self, address: IPv4Address) -> None:
        label = self._config.domain
        self._stage.not_tried(f"the real DHCP server: {label} was given {address}, as in its check")


async def _require_rules(original: ElementTree.Element, clone: ElementTree.Element) -> None:
    """An AppArmor rule that only the clone lacks says nothing about a real start."""
    uuid = original.findtext("uuid", "")
    if cure := await apparmor.blocked(uuid, definition.nbd_sockets(original)):
        raise ActionFailed(cure)
    if cure := await apparmor.blocked("", definition.nbd_sockets(clone)):
        raise Unable(cure)


async def _domains(prefix: str) -> list[str]:
    names = map(str.strip, (await virsh("list", "--all", "--name")).splitlines())
    return [name for name in names if name.startswith(prefix)]


def _last_lines(file: Path) -> list[str]:
    text = child_log.tail(file, TAIL).decode(errors="replace")
    return [line for line in map(printable, _TERMINAL_CODES.sub("", text).splitlines()) if line]
