"""Runs the command of `routed_by`, which claims an address at the provider or asks who has it."""

import sys
from collections.abc import Sequence
from typing import Literal

from holdfast.kinds.address.routing import NEEDED, Holder
from holdfast.local import programs
from holdfast.local.environment import clean_environment
from holdfast.local.program_logs import ProgramLog

CHECK_WITHIN = 25.0
_SHIPPED = (sys.executable, "-I", "-m", "holdfast.kinds.address.provider")
_MOST_OUTPUT = 4096


class NoAnswer(Exception):
    """The command could not tell who has the address, or could not claim it."""


async def check(
    routed_by: Sequence[str], ip: str, node: str, log: ProgramLog | None = None
) -> tuple[Holder, str]:
    """Return where the address is routed, and who has it if that may be told. Raises NoAnswer."""
    ended = await _run(routed_by, "check", ip, node, CHECK_WITHIN)
    if ended.code not in tuple(Holder):
        raise NoAnswer(_explain(routed_by, "check", ended, log))
    if routed_by[0] in NEEDED:
        return Holder(ended.code), ended.last_line
    if log is not None and ended.code == Holder.ELSEWHERE:
        log.keep("routed_by check: the address is routed to another machine", ended.errors)
    return Holder(ended.code), ""


async def claim(
    routed_by: Sequence[str], ip: str, node: str, within: float, log: ProgramLog | None = None
) -> None:
    """Have the address routed to this node. Raises NoAnswer."""
    ended = await _run(routed_by, "claim", ip, node, within)
    if not ended.ok:
        raise NoAnswer(_explain(routed_by, "claim", ended, log))


def _explain(
    routed_by: Sequence[str], verb: str, ended: programs.Ended, log: ProgramLog | None
) -> str:
    """Quote only a command that Holdfast ships."""
    return ended.diagnosis if routed_by[0] in NEEDED else ended.explain(log, f"routed_by {verb}")


async def _run(
    routed_by: Sequence[str], verb: Literal["check", "claim"], ip: str, node: str, within: float
) -> programs.Ended:
    # If recovery dies, timeout(1) still ends the claim, which must not go on without a lease.
    limit = ["timeout", "--signal=KILL", f"{within + 1:.1f}"]
    command = [*limit, *(_SHIPPED if routed_by[0] in NEEDED else ()), *routed_by, verb, ip]
    environment = clean_environment() | {"HOLDFAST_NODE": node}
    return await programs.run(command, within, environment, most=_MOST_OUTPUT)
