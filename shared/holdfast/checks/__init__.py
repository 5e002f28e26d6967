"""Active checks: one request to a running resource, with a deadline.

The monitor asks them again and again, recovery after a start and before a restart: both must mean
the same by "it answers". A check never raises for what it finds: a refused connection is a result.
"""

import math

from holdfast.checks import command, databases, handshake, http, tcp
from holdfast.checks.command import Setting
from holdfast.checks.result import CheckResult
from holdfast.config.model import Check, CommandCheck, HttpCheck, ProcessCheck, Resource, TcpCheck
from holdfast.kinds.section import HandshakeCheck
from holdfast.local.environment import clean_environment

__all__ = ["ActiveCheck", "CheckResult", "Setting", "active", "kind", "run"]

ActiveCheck = TcpCheck | HandshakeCheck | HttpCheck | CommandCheck | databases.DatabaseCheck
"""Every check but `process`, which is watched and not asked."""


def kind(check: Check) -> str:
    """The check's `kind` in the cluster file."""
    return str(check.__struct_config__.tag)


def active(resource: Resource) -> dict[str, ActiveCheck]:
    """The active checks of a resource, by the probe name that their signals have."""
    return {
        f"{kind(check)}-{number}": check
        for number, check in enumerate(resource.checks, start=1)
        if not isinstance(check, ProcessCheck)
    }


async def run(
    check: ActiveCheck, setting: Setting | None = None, prepare_within: float = math.inf
) -> CheckResult:
    """Run one check; cancelling leaves nothing behind.

    Looking up a name and reading CAs do not use up the server's time. Each has the check's deadline
    for itself, or `prepare_within` seconds if that is less.
    """
    prepare_within = min(prepare_within, check.deadline)
    if isinstance(check, databases.DatabaseCheck):
        return await databases.run(check, prepare_within, setting.log if setting else None)
    match check:
        case HandshakeCheck():
            return await handshake.run(check, prepare_within)
        case TcpCheck():
            return await tcp.run(check, prepare_within)
        case HttpCheck():
            return await http.run(check, prepare_within)
        case CommandCheck():
            setting = setting or Setting(clean_environment())
            return command.judged(check, await command.run(check, setting))
