"""What the three commands share: their flags, the question, and the entry in the record."""

import contextlib
import getpass
import os
import sys
from dataclasses import dataclass
from typing import Annotated, Literal

from cyclopts import Parameter

from holdfast.bus import subjects
from holdfast.bus.bus import Bus, BusError
from holdfast.client import heads
from holdfast.client.arguments import Reason
from holdfast.client.terminal import Console, confirmed
from holdfast.config.model import ClusterFile
from holdfast.console.deploy.running import AGAIN, report
from holdfast.errors import HoldfastError
from holdfast.wire import Refused
from holdfast.wire.audit import DisasterRequest, LossRecorded

Fence = Annotated[
    tuple[str, ...],
    Parameter(help="The fence device of a new machine, as for `init`; default: that of the old."),
]


@Parameter(name="*")
@dataclass(frozen=True, kw_only=True)
class Consent:
    """The flags of a command that shows a plan."""

    reason: Reason = ""
    """Why; it goes on the record."""
    dry_run: bool = False
    """Show the plan, and change nothing."""
    yes: Annotated[bool, Parameter(name=["--yes", "-y"])] = False
    """Do not ask."""

    def declines(self, plan: list[str], question: str) -> bool:
        """Show the plan. Whether nothing is to be done."""
        report("\n".join(plan))
        asks = not self.yes and sys.stdin.isatty()
        if not self.dry_run and (self.yes or (asks and confirmed(Console(), question))):
            return False
        report(
            "nothing was changed" + ("" if self.dry_run or asks else "; in a script, give --yes")
        )
        return True

    @property
    def declined(self) -> int:
        """The exit code after that."""
        return 0 if self.dry_run else 1


ASK = Consent()


def login() -> str:
    """Who types, as far as this machine knows."""
    return (os.environ.get("SUDO_USER") or getpass.getuser())[:80]


async def record(
    bus: Bus, cluster: ClusterFile, command: Literal["replace", "rescue", "rebuild"], **about: str
) -> None:
    """Have a notifier put the command on the record. Raises HoldfastError."""
    arguments = {name: text[:400] for name, text in about.items()}
    request = DisasterRequest(operator=login(), command=command, arguments=arguments)
    for place in reversed(cluster.cluster.voters):
        with contextlib.suppress(BusError):
            reply = await bus.request(
                subjects.audit(place), request, LossRecorded | Refused, timeout=heads.TIMEOUT
            )
            if isinstance(reply, LossRecorded) or reply.transient:
                return
    cure = f"{AGAIN}; a notifier before 0.9 needs `holdfast upgrade` first"
    raise HoldfastError("is done, but no notifier has recorded it", place=command, cure=cure)
