"""The sandbox's own systemd, which has the node's units but boots only its journal and D-Bus."""

import asyncio
import contextlib
import os
import resource
import shutil
from pathlib import Path

import msgspec

from holdfast.local import programs
lazy from holdfast.kinds.base import ActionFailed
lazy from holdfast.kinds.systemd import family
lazy from holdfast.kinds.systemd.manager import manager

TARGET = "holdfast-rehearsal.target"
ARGUMENTS = ["systemd", "--system", f"--unit={TARGET}", "--log-target=journal", "--show-status=no"]
RUNTIME = Path("/run/systemd/system")
_FOLDERS = ("/etc", "/run", "/usr/local/lib", "/usr/lib", "/lib")
_OF_THE_BOOT = (
    *("sysinit", "basic", "sockets", "timers", "paths", "local-fs", "remote-fs", "swap"),
    *("network", "network-pre", "network-online", "time-sync", "time-set", "cryptsetup"),
    *("multi-user", "graphical", "default", "getty"),
)
_GENERATORS = ("fstab", "cryptsetup", "veritysetup", "integritysetup", "gpt-auto", "getty", "ssh")
_WAIT_ONLINE = (
    *("systemd-networkd-wait-online", "systemd-networkd-wait-online@"),
    *("NetworkManager-wait-online", "ifupdown-wait-online"),
)
"""The sandbox's network is up without a manager. A mask would fail the units that require these."""
_SUCCEEDS = "[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=\nExecStart=/bin/true\n"
_FILES = {
    **{f"system/{name}.service": _SUCCEEDS for name in _WAIT_ONLINE},
    # netplan and operators set another command in drop-ins.
    **{f"system/{name}.service.d/zz-holdfast.conf": _SUCCEEDS for name in _WAIT_ONLINE},
    f"system/{TARGET}": "[Unit]\nDefaultDependencies=no\n"
    + "".join(
        f"{key}=systemd-journald.service systemd-journald-dev-log.socket dbus.socket dbus.service\n"
        for key in ("Wants", "After")
    ),
    "journald.conf.d/zz-holdfast.conf": "[Journal]\nStorage=volatile\nRuntimeMaxUse=16M\n"
    "ReadKMsg=no\nForwardToSyslog=no\nMaxLevelStore=info\n",
}
_NOTICE = 5
ASK_AGAIN = 0.05


def program() -> str:
    """systemd's path."""
    return path if os.path.exists(path := "/usr/lib/systemd/systemd") else "/lib/systemd/systemd"


def prepare() -> None:
    """Inside, before systemd starts: take all that a boot would start out of its targets."""
    for folder in _FOLDERS:
        for target in _OF_THE_BOOT:
            for relation in ("wants", "requires"):
                path = f"{folder}/systemd/system/{target}.target.{relation}"
                shutil.rmtree(path, ignore_errors=True)
    masks = RUNTIME.with_name("system-generators")
    masks.mkdir(parents=True)
    for name in "netplan", *(f"systemd-{one}-generator" for one in _GENERATORS):
        (masks / name).symlink_to(os.devnull)
    # Recovery has the node's default limit. systemd would pass on its own, which is raised.
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    limit = {"system.conf.d/00-holdfast.conf": f"[Manager]\nDefaultLimitNOFILE={soft}:{hard}\n"}
    for name, text in (_FILES | limit).items():
        (file := RUNTIME.parent / name).parent.mkdir(exist_ok=True)
        file.write_text(text)


async def booted() -> None:
    """Return when systemd answers on D-Bus. The caller limits the time."""
    while True:
        with contextlib.suppress(ActionFailed):
            async with manager() as systemd:
                if (await systemd.unit(TARGET)).up:
                    return
        await asyncio.sleep(ASK_AGAIN)


async def invocations(name: str) -> dict[str, str]:
    """Which start runs of each unit that must be up. Raises ActionFailed if one is not."""
    async with manager() as systemd:
        needed = family.essential(await family.read(systemd, name))
    if down := next((one for one in needed if not one.up), None):
        raise ActionFailed(f"{down.name} is {down.describe()}")
    return {one.name: one.invocation for one in needed}


async def journal(since: float, within: float) -> list[str]:
    """What the sandbox's services have logged since a wall time, with systemd's own complaints."""
    await programs.run(["journalctl", "--sync"], within / 2)
    command = ["journalctl", "--quiet", "--all", "--output=json", "--lines=300"]
    command.append(f"--since=@{since:.6f}")
    found = []
    for line in (await programs.run(command, within / 2, merged=False)).output.splitlines():
        entry = msgspec.json.decode(line)
        text, unit = entry.get("MESSAGE"), str(entry.get("_SYSTEMD_UNIT"))
        routine = entry.get("_PID") == "1" and int(entry.get("PRIORITY", 0)) > _NOTICE
        if not routine and not unit.startswith(("systemd-journald.", "dbus")):
            found.append(bytes(text).decode(errors="replace") if isinstance(text, list) else text)
    return [line for text in found if text for line in text.splitlines()]
