"""Asks libvirt on a hypervisor about a guest, over ssh with the options of a fence_virsh device.

fence_virsh calls every state off that it does not know as running, and never looks for saved
memory. Here only known answers count, and every other one is an error.
"""

import asyncio
import contextlib
import os
import re
import shlex
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Literal

from holdfast.fence_agents import program
from holdfast.fence_agents.login import Login
from holdfast.fence_agents.metadata import FenceError
from holdfast.local import programs

_SHELL = "/bin/bash --noprofile --norc"
_WITH_TERMINAL = 'exec 3<>"$0" && exec "$@"'
"""A new session takes the first terminal that it opens: ssh asks for secrets there."""
_ENDED = ("shutdown", "destroyed", "crashed", "failed", "daemon")
"""Reasons for `shut off` which say that the guest's last run ended on that hypervisor."""
_ACTIVE = ("running", "idle", "blocked", "paused", "in shutdown", "crashed", "pmsuspended")
_ANSWER = re.compile(r"(.*?)^holdfast-exit (\d+)$", re.S | re.M)
_KNOWN_ERROR = re.compile(
    "Permission denied|Host key verification failed|Connection (refused|timed out)|No route to host"
)
"""Only these words are quoted: a login script, a proxy or a hook may print anything."""


@dataclass(frozen=True, slots=True)
class Domain:
    """A guest as one hypervisor knows it. `state` is libvirt's, or `absent`."""

    state: str
    reason: str = ""
    managed_save: bool = False

    @property
    def active(self) -> bool:
        """Whether its QEMU exists."""
        return self.state in _ACTIVE

    @property
    def saved_to_file(self) -> bool:
        """Whether it was stopped with a memory image that libvirt cannot discard for it."""
        stopped = not self.active and not self.managed_save
        return stopped and self.reason in ("saved", "from snapshot")


@dataclass(frozen=True, slots=True)
class Verdict:
    """`saved`: not running, but it can go on. `elsewhere`: another hypervisor may run it."""

    guest: Literal["on", "off", "saved", "elsewhere"]
    detail: str


def judge(seen: Sequence[tuple[str, Domain]], *, complete: bool, powered_off: bool) -> Verdict:
    """What the answers of hypervisors, each with its name, prove of one guest.

    `complete`: the cluster file names every hypervisor that may run it. `powered_off`: the machine
    of one more hypervisor is off, and the guest may have ended with that.
    """
    for where, domain in seen:
        if domain.active:
            return Verdict("on", f"it is {domain.state} on {where}")
    for where, domain in seen:
        if domain.managed_save:
            return Verdict("saved", f"it has a managed save on {where}, and can go on from it")
        if domain.saved_to_file:
            cure = "delete that memory image and confirm the node off, or restore it"
            return Verdict("saved", f"its memory was saved to a file on {where}: {cure}")
    reasons = {domain.reason for _, domain in seen}
    # libvirt forgets the reason when its daemon restarts, also that of a migration.
    if powered_off or reasons & {*_ENDED} or (complete and "unknown" in reasons):
        return Verdict("off", "shut off, without saved memory")
    said = ", ".join(dict.fromkeys(f"{one.reason or one.state} on {where}" for where, one in seen))
    cure = "add a fence_virsh device for each hypervisor that may run it"
    if "unknown" in reasons:
        cure += ", or name its only one with `machine`"
    elif not any(reasons):
        cure = f"check `plug`, keep the domain defined, and {cure}"
    return Verdict("elsewhere", f"it may run on another hypervisor ({said}): {cure}")


def parse(state: tuple[int, str], info: tuple[int, str]) -> Domain | None:
    """From exit code and output of `domstate --reason` and of `dominfo`; None if unclear."""
    if all(_absent(*one) for one in (state, info)):
        return Domain("absent")
    first = re.search(r"^([a-z ]+) \(([^()\n]{1,40})\)$", state[1], re.M)
    second = re.search(r"^State: +([a-z ]+)$", info[1], re.M)
    saved = re.search(r"^Managed save: +(yes|no)$", info[1], re.M)
    if state[0] or info[0] or not (first and second and saved):
        return None
    if second[1] in _ACTIVE:
        return Domain(second[1], managed_save=saved[1] == "yes")
    if second[1] != "shut off" or first[1] not in (*_ACTIVE, "shut off"):
        return None
    return Domain(first[1], first[2], managed_save=saved[1] == "yes")


def _absent(code: int, output: str) -> bool:
    errors = [line for line in output.splitlines() if line.startswith("error:")]
    known = ("error: failed to get domain", "error: Domain not found")
    return code == 1 and bool(errors) and all(line.startswith(known) for line in errors)


async def look(login: Login, guest: str) -> Domain:
    """The guest on that hypervisor. Raises FenceError."""
    state, info = await _virsh(login, guest, "domstate --reason", "dominfo")
    domain = parse(state, info)
    if domain is None:
        said = (state if state[0] else info)[1]
        raise _failed(login, f"virsh gave no state of {guest}", said)
    return domain


async def end(login: Login, guest: str) -> None:
    """Destroy the guest. Only a `look` afterwards tells whether that worked. Raises FenceError."""
    await _virsh(login, guest, "destroy")


async def discard(login: Login, guest: str) -> None:
    """Remove the guest's managed save. Raises FenceError."""
    ((code, output),) = await _virsh(login, guest, "managedsave-remove")
    if code:
        raise _failed(login, f"the managed save of {guest} was not removed", output)


async def _virsh(login: Login, guest: str, *commands: str) -> list[tuple[int, str]]:
    """Exit code and output of each command, all in one session."""
    sudo = login.get("sudo_path", "/usr/bin/sudo") if login.flag("use_sudo", "sudo") else ""
    script = "".join(
        f"LC_ALL=C {sudo} virsh {command} {shlex.quote(guest)} </dev/null 2>&1; "
        "printf '\\nholdfast-exit %s\\n' $?; "
        for command in commands
    )
    output = (await _ssh(login, f"{script}exit\n")).replace("\r", "")
    answers = [(int(code), text) for text, code in _ANSWER.findall(output)]
    if len(answers) != len(commands):
        raise _failed(login, "the hypervisor does not answer", output)
    return answers


def _failed(login: Login, problem: str, output: str) -> FenceError:
    cure = (
        "the device's user must be able to run virsh domstate, dominfo, destroy and "
        "managedsave-remove there; a dead hypervisor needs a level that switches it off"
    )
    if known := _KNOWN_ERROR.search(output):
        problem += f" ({known[0]})"
    return FenceError(f"{problem}: {cure}", place=login.host, cure=cure, output=output)


def ssh_command(login: Login) -> list[str]:
    """The login that fence_virsh would make. Raises ValueError for quotes that do not match."""
    key = login.get("identity_file")
    return [
        *shlex.split(login.get("ssh_path", "/usr/bin/ssh")),
        *(["-6"] if login.flag("inet6_only") else ["-4"] if login.flag("inet4_only") else []),
        *("-p", login.get("ipport", "22"), "-l", login.get("username")),
        *(["-i", key] if key else ["-o", "PubkeyAuthentication=no"]),
        *("-o", f"ConnectTimeout={login.get('login_timeout', '5')}"),
        *("-o", "NumberOfPasswordPrompts=1"),
        login.host,
        *shlex.split(login.get("ssh_options", _SHELL)),
    ]


async def _ssh(login: Login, script: str) -> str:
    """All output of a script that the remote shell reads. Ends as `program.run` does."""
    replies = {b"continue connecting": "yes", b"assword:": await login.password()}
    replies[b"passphrase for key"] = replies[b"assword:"]
    loop = asyncio.get_running_loop()
    with contextlib.ExitStack() as stack:
        try:
            ours, theirs = os.openpty()
            stack.callback(os.close, ours)
            stack.callback(os.close, theirs)
            os.set_blocking(ours, False)
            terminal = ("sh", "-c", _WITH_TERMINAL, os.ttyname(theirs))
            words = [*terminal, *program.time_limit(login.timeout), *ssh_command(login)]
        except (OSError, ValueError) as error:
            cure = "check `ssh_path` and `ssh_options`"
            raise FenceError(f"ssh cannot be run: {error}", place=login.host, cure=cure) from error
        loop.add_reader(ours, _reply, ours, bytearray(), replies)
        stack.callback(loop.remove_reader, ours)
        ended = await programs.run(
            words, login.timeout, given=script.encode(), most=program.MAX_OUTPUT, new_session=True
        )
    if ended.late:
        raise _failed(
            login, f"the hypervisor does not answer within {login.timeout:g} s", ended.text
        )
    if ended.code is None:
        raise _failed(login, f"ssh cannot be run ({ended.how})", "")
    return ended.text


def _reply(terminal: int, asked: bytearray, replies: Mapping[bytes, str]) -> None:
    """Answer what ssh asks on its terminal."""
    with contextlib.suppress(OSError):
        asked[:] = (asked + os.read(terminal, 4096))[-4096:]
        for question, reply in replies.items():
            if question in asked:
                asked.clear()
                os.write(terminal, f"{reply}\n".encode())
