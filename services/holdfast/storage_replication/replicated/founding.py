"""A volume that is new everywhere is made by itself: its first record, with all copies in sync.

New is what has no record, and whose members are all heard and all say that their copy holds
nothing. Everything else waits for an operator, and says for what. Nothing is kept of what was
heard: only the record, written over nothing, makes the volume, and the bucket refuses a second one.
"""

import asyncio
import contextlib
from collections.abc import Callable, Mapping
from typing import NamedTuple

from holdfast.clock import monotonic
from holdfast.config.volumes import size_in_bytes
from holdfast.errors import HoldfastError
from holdfast.events import Health, Layer
from holdfast.events.health import HealthSignal
from holdfast.events.storage import VolumeCreated
from holdfast.ids import uuid7
from holdfast.storage_replication.memory import Memory
from holdfast.storage_replication.replicated import membership
from holdfast.storage_replication.replicated.place import Place
from holdfast.storage_replication.replicated.register import Register
from holdfast.storage_replication.replicated.reports import Reports, Trail
from holdfast.storage_replication.replicated.survey import Survey
from holdfast.storage_replication.replicated.transitions import ChangeRefused
from holdfast.wire.volumes import BlankCopy, VolumePulse

CREATE_WITHIN = 8.0
POLL_INTERVAL = 1.0


class Heard(NamedTuple):
    """What a member's storage service said last, and when, in monotonic seconds."""

    pulse: VolumePulse
    at: float


def waits_for(place: Place, own: BlankCopy, heard: Mapping[str, VolumePulse]) -> str:
    """Why a volume that is blank here is not made; empty: all copies are. Pure."""
    for name in place.config.members:
        if name == place.node:
            continue
        said = heard.get(name)
        if said is None:
            return (
                f"its copy on {name} is not heard, and may hold data: start {name}; or "
                f"`holdfast volume create {place.volume}` begins with what {place.node} has"
            )
        if said.blank is None:
            return f"{name}: {said.problem or 'it is not known yet what its copy holds'}"
        if said.blank != own:
            members = ", ".join(said.blank.members)
            return (
                f"the cluster file of {name} says {said.blank.size} bytes on {members}: "
                "give all places the same file"
            )
    return ""


class Founding:
    """Of one volume on this node, while it has no record. `heard_for`: seconds for which a member
    counts as heard; `changed` is called when the pulse has news."""

    def __init__(
        self,
        place: Place,
        register: Register,
        memory: Memory,
        reports: Reports,
        *,
        heard_for: float,
        changed: Callable[[], None],
    ) -> None:
        self._place, self._register, self._reports = place, register, reports
        self._heard_for, self._changed = heard_for, changed
        self._survey = Survey(place, memory)
        self._heard: dict[str, Heard] = {}
        self._news = asyncio.Event()
        self._uuid = uuid7()
        self.blank: BlankCopy | None = None
        """For the pulse."""
        self.problem = "its record is not known yet: the bus has not delivered it"
        """Why there is no volume yet."""

    @property
    def _own(self) -> BlankCopy:
        config = self._place.config
        return BlankCopy(size=size_in_bytes(config.size), members=sorted(config.members))

    def hear(self, node: str, pulse: VolumePulse) -> None:
        """What another member's storage service says."""
        self._heard[node] = Heard(pulse, monotonic())
        self._news.set()

    async def run(self) -> None:
        """Until there is a record, which this service or any other has made."""
        await self._register.loaded.wait()
        while self._register.record(self._place.volume) is None:
            await self._survey.look()
            self._say()
            if not self.problem and self._place.node == self._own.members[0]:
                await self._survey.look(now=True)
                self._say()
                if not self.problem and await self._make():
                    break
            self._news.clear()
            if not self._survey.unfinished:
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(POLL_INTERVAL):
                        await self._news.wait()
        self.blank = None

    def _say(self) -> None:
        before = (self.blank, self.problem)
        self.blank = None if self._survey.problem else self._own
        now = monotonic()
        heard = {n: one.pulse for n, one in self._heard.items() if now - one.at <= self._heard_for}
        self.problem = self._survey.problem or waits_for(self._place, self._own, heard)
        if (self.blank, self.problem) != before:
            self._changed()

    async def _make(self) -> bool:
        """Whether there is a record now."""
        place, size, members = self._place, self._own.size, self._own.members
        record = membership.create_blank(place.volume, self._uuid, size, members)
        try:
            await self._register.create(record, within=CREATE_WITHIN)
        except ChangeRefused:
            return True  # somebody else was first
        except HoldfastError as error:
            self.problem = error.problem
            return False
        data = HealthSignal(
            layer=Layer.STORAGE,
            node=place.node,
            observer=place.node,
            probe="new-volume",
            state=Health.OK,
            previous=Health.UNKNOWN,
            reason=f"it is new: its copies on {', '.join(members)} hold nothing yet",
        )
        seen = self._reports.say(place.volume, data, None)
        created = VolumeCreated(
            volume=place.volume, node=place.node, epoch=0, size=size, members=members
        )
        self._reports.say(place.volume, created, Trail(seen, seen))
        return True
