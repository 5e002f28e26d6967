"""Whether AppArmor lets QEMU reach the sockets of volumes, for which libvirt writes no rule."""

import asyncio
import contextlib
from pathlib import Path

from holdfast.kinds.vm.virsh import virsh

PROFILES = Path("/etc/apparmor.d")
SOCKETS = "/run/holdfast-"
_COMMON = "abstractions/libvirt-qemu"


async def blocked(uuid: str) -> str:
    """The cure if this node confines its guests and lacks the rule. Raises ActionFailed."""
    if "<model>apparmor</model>" not in await virsh("capabilities", within=None):
        return ""
    return await asyncio.to_thread(without_rule, PROFILES, uuid)


def without_rule(profiles: Path, uuid: str) -> str:
    """The commands that add the rule to the profiles of guests; "" if one names the sockets."""
    common, local, folder = (
        profiles / one for one in (_COMMON, f"local/{_COMMON}", f"{_COMMON}.d")
    )
    own = profiles / f"libvirt/libvirt-{uuid}"
    files = [common, local, own, *folder.glob("*")]
    if any(SOCKETS in line.partition("#")[0] for one in files for line in _text(one).splitlines()):
        return ""
    # Which of the two the common profile includes depends on the distribution.
    file = folder / "holdfast" if f"{_COMMON}.d>" in _text(common) else local
    commands = [f"mkdir -p {file.parent}", f"echo '{SOCKETS}*.sock rw,' >>{file}"]
    if own.exists():  # a QEMU that runs keeps the rules that it started with
        commands.append(f"apparmor_parser --replace {own}")
    return f"AppArmor keeps QEMU from the sockets of volumes: run `{'; '.join(commands)}`"


def _text(file: Path) -> str:
    with contextlib.suppress(OSError):
        return file.read_text(errors="replace")
    return ""
