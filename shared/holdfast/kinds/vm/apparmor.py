"""Whether AppArmor lets QEMU reach the sockets of volumes, for which libvirt writes no rule."""

import asyncio
import contextlib
import os
import re
import shlex
from collections.abc import Collection, Iterable
from pathlib import Path

from holdfast.kinds.vm.virsh import virsh

PROFILES = Path("/etc/apparmor.d")
FEATURES = Path("/sys/kernel/security/apparmor/features")
SOCKETS = "/run/holdfast-"
ALL_SOCKETS = f"{SOCKETS}*.sock"
_COMMON = "abstractions/libvirt-qemu"
_WRITABLE = re.compile(r'^\s*(?:(?:audit|allow|owner|file) +)*"?([/@][^\s"]+)"?\s+\w*w', re.M)
_GLOBS = {"**": ".*", "*": "[^/]*", "?": "[^/]", "{": "(", ",": "|", "}": ")", ".": r"\."}


async def blocked(uuid: str, sockets: Collection[str] = (ALL_SOCKETS,)) -> str:
    """The cure if this node keeps the guest from one of the sockets. Raises ActionFailed."""
    # Only a kernel with this feature checks a `connect`: Ubuntu's has it, and Debian 13's does not.
    if not await asyncio.to_thread(lambda: any(FEATURES.glob("network*/af_unix"))):
        return ""
    if "<model>apparmor</model>" not in await virsh("capabilities", within=None):
        return ""
    return await asyncio.to_thread(without_rule, PROFILES, uuid, sockets)


def without_rule(profiles: Path, uuid: str, sockets: Collection[str] = (ALL_SOCKETS,)) -> str:
    """The commands that add rules to the profiles of guests; "" if all sockets are allowed."""
    common, local, folder = (
        profiles / one for one in (_COMMON, f"local/{_COMMON}", f"{_COMMON}.d")
    )
    own = profiles / f"libvirt/libvirt-{uuid}"
    text = "\n".join(map(_text, [common, local, own, *folder.glob("*")]))
    if not (rules := missing_rules(_WRITABLE.findall(text), sockets)):
        return ""
    # Which of the two the common profile includes depends on the distribution.
    file = folder / "holdfast" if f"{_COMMON}.d>" in _text(common) else local
    commands = [f"mkdir -p {file.parent}", *(f"echo {shlex.quote(one)} >>{file}" for one in rules)]
    if own.exists():  # a QEMU that runs keeps the rules that it started with
        commands.append(f"apparmor_parser --replace {own}")
    return f"AppArmor keeps QEMU from the sockets of its disks: run `{'; '.join(commands)}`"


def missing_rules(allowed: Collection[str], sockets: Iterable[str]) -> list[str]:
    """Rules for the sockets that no allowed pattern matches."""
    denied = (one for one in sockets if not any(_matches(pattern, one) for pattern in allowed))
    return sorted({f"{with_views(one)} rw," for one in denied})


def with_views(socket: str) -> str:
    """A pattern for the sockets of a volume and of all its views, given one of them."""
    if _matches(ALL_SOCKETS, socket):
        return ALL_SOCKETS
    return "*".join(os.path.splitext(re.sub(r"\.view-\w+|\*", "", socket)))


def _matches(pattern: str, path: str) -> bool:
    pattern = pattern.replace("@{run}", "/run")
    with contextlib.suppress(re.error):
        return bool(re.fullmatch(re.sub(r"\*\*|[*?{,}.]", lambda m: _GLOBS[m[0]], pattern), path))
    return False


def _text(file: Path) -> str:
    with contextlib.suppress(OSError):
        return file.read_text(errors="replace")
    return ""
