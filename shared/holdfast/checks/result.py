"""The result of a check: passed, failed or inconclusive."""

import errno
import os
from collections.abc import Sequence

import msgspec

from holdfast.events.fields import Health
from holdfast.parsing.text import printable
from holdfast.structs import replace

INCONCLUSIVE = "could not tell"
LEAST_SERVER_ERRORS = 2
"""Server errors in a row that are reported, even if the check's `failures` is lower."""
_OF_THE_CHECKER = {
    *(errno.EMFILE, errno.ENFILE, errno.ENOMEM, errno.ENOBUFS, errno.EAGAIN),
    *(errno.EADDRNOTAVAIL, errno.EAFNOSUPPORT, errno.EACCES, errno.EPERM),
}
"""Errors with which this host refuses to connect: the server was never asked."""


class CheckResult(msgspec.Struct, frozen=True, kw_only=True):
    """`reason` is for people; `measurements` have their unit in the name."""

    ok: bool
    reason: str
    measurements: dict[str, float] = {}
    unknown: bool = False
    """The check could not tell, for a cause that no restart of the resource cures."""
    answered: bool = False
    """The check could not tell, but the resource was seen to answer."""
    slow: bool = False
    """The check failed by exceeding its deadline: the resource may be slow rather than broken."""
    busy: bool = False
    """The server says that it must first finish some work, which a restart would undo. Such a
    failure is also `slow`."""
    server_error: bool = False
    """The check has passed, so nothing is restarted, but the server answers with an error."""

    @property
    def health(self) -> Health:
        """The outcome."""
        return Health.OK if self.ok else Health.UNKNOWN if self.unknown else Health.FAILED

    @property
    def alive(self) -> bool:
        """Whether the resource was seen to work."""
        return self.ok or self.answered


def inconclusive(reason: str, *, answered: bool = False) -> CheckResult:
    """The result of a check that could not tell."""
    text = printable(f"{INCONCLUSIVE}: {reason}")
    return CheckResult(ok=False, unknown=True, answered=answered, reason=text)


def despite(doubts: Sequence[str], result: CheckResult) -> CheckResult:
    """The outcome of a check that had to work around `doubts`: a failure counts, a pass is none."""
    if not doubts or result.unknown:
        return result
    why = "; ".join(doubts)
    if result.ok and not result.server_error:
        found = inconclusive(f"the server answers, but {why}", answered=True)
        return replace(found, measurements=result.measurements)
    return replace(result, reason=printable(f"{result.reason}; besides, {why}"))


def of_the_checker(error: OSError) -> bool:
    """Whether this host lacks the means to connect."""
    return error.errno in _OF_THE_CHECKER


def unconnected(host: str, port: int, error: OSError) -> CheckResult:
    """The result of a connection that could not be made, or broke."""
    if of_the_checker(error):
        return inconclusive(
            f"this host cannot connect to {host}:{port}: {os.strerror(error.errno or 0)}"
        )
    why = error.strerror or str(error) or "the connection was closed"
    return CheckResult(ok=False, reason=printable(f"{host}:{port}: {why}"))
