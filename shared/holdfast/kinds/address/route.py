"""Keeps the provider's route of an address pointed at the node that runs its group.

Nothing here fails a running resource: a route that leads elsewhere is claimed back, and a provider
that does not answer is reported. A former owner's request cannot be recalled and may take effect
after the new owner's, so the first checks after a start come soon.
"""

import asyncio
import logging
from collections.abc import Sequence
from itertools import chain, repeat

import msgspec

from holdfast.clock import monotonic
from holdfast.kinds.address import route_command, route_note
from holdfast.kinds.address.route_command import NoAnswer
from holdfast.kinds.address.route_note import Note
from holdfast.kinds.address.routing import Holder
from holdfast.kinds.base import Unable
from holdfast.kinds.site import Site
from holdfast.local.files import replace_durably
from holdfast.local.stopping import end
from holdfast.local.threads import SharedCall

FIRST_PAUSES = (3.0, 7.0, 15.0)
OWNER_PAUSE, STANDBY_PAUSE, TROUBLE_PAUSE = 30.0, 60.0, 5.0
FAILURES = 2
"""Checks in a row that must fail before that counts."""
CLAIM_TRIES, CLAIM_PAUSE, CLAIM_WITHIN = 3, 1.0, 30.0
REPAIR_SHOWN_FOR = 45.0
"""Seconds for which a repair is reported: long enough for a notification."""
ASKED_FOR = 180.0
"""Seconds for which a standby goes on checking after it was last asked whether it is ready."""
_WRITE_WITHIN = 2.0
_log = logging.getLogger("holdfast.recovery")
_routes: dict[str, Route] = {}


def of(ip: str, routed_by: Sequence[str], site: Site) -> Route:
    """Return the one route of an address. It takes a changed command at once."""
    route = _routes.get(ip)
    if route is None or route.site.dead_man is not site.dead_man:
        route = _routes[ip] = Route(ip, routed_by, site)
    route.routed_by, route.site = routed_by, site
    return route


def known(ip: str) -> Route | None:
    """Return the route of an address of the cluster file, if this process is recovery."""
    return _routes.get(ip)


class Route:
    """The provider's route of one address, as its owner or a standby sees it."""

    def __init__(self, ip: str, routed_by: Sequence[str], site: Site) -> None:
        self._ip, self.routed_by, self.site = ip, routed_by, site
        self._file = route_note.path(site.log.parent, ip)
        self._written = route_note.read(self._file)
        self._write = SharedCall(self._write_now)
        self._here = bool(self._written and self._written.here)
        # A restart of recovery must not end the report of an outage that goes on.
        self._failures = FAILURES - 1 if self._written and self._written.problem else 0
        self._error = ""
        self._astray = ""
        """Where the route leads although the address runs here."""
        self._repaired, self._repaired_until = "", 0.0
        self._owns, self._starts, self._asked_until = False, False, 0.0
        self._checking: asyncio.Task[None] | None = None

    async def claim(self, within: float) -> None:
        """Claim the address for a start. Raises Unable, unless it was last seen to lead here."""
        self._starts = True
        try:
            await self.release()
            await self._try_claims(within)
            await self._record()
        finally:
            self._starts = False
        if not self._here:
            raise Unable(self._unclaimable())

    async def _try_claims(self, within: float) -> None:
        deadline = monotonic() + within
        for tries_left in reversed(range(CLAIM_TRIES)):
            try:
                await self._claim(deadline - monotonic())
                break
            except NoAnswer as error:
                self._failures, self._error = FAILURES, str(error)
            if not tries_left or deadline - monotonic() < 2 * CLAIM_PAUSE:
                break
            await asyncio.sleep(CLAIM_PAUSE)

    def keep(self) -> None:
        """Check the route from now on, and claim it back when it leads elsewhere."""
        self._owns = True
        self._check_regularly(FIRST_PAUSES[0])

    async def release(self) -> None:
        """End the checks, and kill a claim that is under way. The provider is not called."""
        self._owns, self._astray, self._repaired = False, "", ""
        if self._checking is not None:
            await end(self._checking)
            self._checking = None

    def unable(self) -> str:
        """Return why a start here would fail, by the last checks, and have them go on."""
        self._asked_until = monotonic() + ASKED_FOR
        if not self._starts:  # an answer from before the claim would be stale
            self._check_regularly(0.0)
        return self._unclaimable() if self._failures >= FAILURES and not self._here else ""

    def _check_regularly(self, first: float) -> None:
        if self._checking is None or self._checking.done():
            self._checking = asyncio.create_task(self._run(first), name=f"route {self._ip}")

    async def _run(self, first: float) -> None:
        await asyncio.sleep(first)
        for soon in chain(FIRST_PAUSES[1:], repeat(None)):
            if not self._owns and monotonic() > self._asked_until:
                return
            try:
                await self._check()
            except NoAnswer as error:
                self._failures, self._error = self._failures + 1, str(error)
            await self._record()
            usual = soon or (OWNER_PAUSE if self._owns else STANDBY_PAUSE)
            await asyncio.sleep(TROUBLE_PAUSE if self._failures or self._astray else usual)

    async def _check(self) -> None:
        holder, who = await route_command.check(
            self.routed_by, self._ip, self.site.node, self.site.output
        )
        self._here, self._astray = holder is Holder.HERE, ""
        if self._owns and not self._here:
            who = "no machine" if holder is Holder.NOWHERE else who[:100] or "another machine"
            self._astray = who
            if not self.site.in_maintenance():
                await self._claim(CLAIM_WITHIN)
                _log.warning("%s was routed to %s: it is claimed back", self._ip, who)
                self._repaired, self._repaired_until = who, monotonic() + REPAIR_SHOWN_FOR
        self._failures = 0

    async def _claim(self, within: float) -> None:
        if monotonic() >= self.site.dead_man.due_at():
            raise NoAnswer("this node holds no lease")
        await route_command.claim(
            self.routed_by, self._ip, self.site.node, within, self.site.output
        )
        self._here, self._astray, self._failures = True, "", 0

    def _unclaimable(self) -> str:
        return (
            f"the provider cannot be asked for {self._ip} ({self._error[:300]}): check its API, "
            f"and the keys and rights of {self.site.node}"
        )

    def _problem(self) -> str:
        if self._astray:
            why = self._unclaimable() if self._failures else "its group is in maintenance"
            return f"clients do not reach {self._ip}, which is routed to {self._astray}; {why}"
        if self._failures >= FAILURES:
            return f"{self._unclaimable()}. Nothing is stopped, but a failover needs the provider"
        if self._repaired and monotonic() < self._repaired_until:
            return (
                f"{self._ip} was routed to {self._repaired}, and is claimed back: unless its "
                "group has just moved, look in the provider's log for who changed it"
            )
        return ""

    async def _record(self) -> None:
        """Write the note if it has changed. A disk that fails or hangs holds up no start."""
        for _ in range(2):  # the first call may only join a write that began earlier
            if self._written == Note(here=self._here, problem=self._problem()):
                return
            try:
                await self._write(_WRITE_WITHIN)
            except OSError as error:
                _log.error("the state of the route of %s cannot be written: %r", self._ip, error)

    def _write_now(self) -> None:
        note = Note(here=self._here, problem=self._problem())
        replace_durably(self._file, msgspec.json.encode(note))
        self._written = note
