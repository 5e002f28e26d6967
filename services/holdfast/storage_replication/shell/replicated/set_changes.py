"""Carries out a data path's requests to change the in-sync set in the record, or refuses them.

A request is void once its data path is disconnected or has been given a role again. The next role
goes by the record that was written for it, and a request that rests on earlier knowledge of the
members must not change that record.
"""

import asyncio
from typing import NamedTuple

from holdfast import clock
from holdfast.events import Draft
from holdfast.storage_replication.control import Answer, Ask, State
from holdfast.storage_replication.core import transitions
from holdfast.storage_replication.core.transitions import ChangeRefused
from holdfast.storage_replication.shell.record_store import ChangeUnknown, RecordStore
from holdfast.storage_replication.shell.replicated.client import Client
from holdfast.storage_replication.shell.replicated.local_copy import LocalCopy
from holdfast.storage_replication.shell.replicated.supervisor import Supervisor
from holdfast.storage_replication.shell.reports import Reports, set_changed
from holdfast.structs import replace
from holdfast.volumes import VolumeRecord

WITHIN = 5.0
"""Seconds for one change; the data path asks again after a refusal."""


NOT_ASKED = 0
"""The number of a question that no data path has asked."""


class _Question(NamedTuple):
    ask: Ask
    asker: Client | None
    role: int
    """Which of the roles that were told."""


def _repeats(later: _Question, earlier: _Question) -> bool:
    return later._replace(ask=replace(later.ask, ask=earlier.ask.ask)) == earlier


class SetChanges:
    """One after another, in the order of arrival; a later one about the same member replaces."""

    def __init__(
        self, copy: LocalCopy, record_store: RecordStore, supervisor: Supervisor, reports: Reports
    ) -> None:
        self._volume, self._node = copy.volume, copy.node
        self._record_store, self._supervisor, self._reports = record_store, supervisor, reports
        self._waiting: dict[str, _Question] = {}
        self._news = asyncio.Event()
        self._role = 0

    def take(self, ask: Ask) -> None:
        """A question came."""
        self._waiting.pop(ask.member, None)
        self._waiting[ask.member] = _Question(ask, self._supervisor.client, self._role)
        self._news.set()

    def void(self) -> None:
        """The data path is about to be told its role: what was asked before is asked no more."""
        self._role += 1

    def reconcile(self, record: VolumeRecord, state: State) -> None:
        """Take out of the record of a primary whoever it does not count on, though the record does:
        it acknowledges without that member (V3). Nothing should bring that about."""
        for name, known in state.members.items():
            if record.counts(name) and not known.counts and not known.asked:
                self.take(
                    Ask(
                        ask=NOT_ASKED,
                        epoch=state.epoch,
                        member=name,
                        change="take_out",
                        asynchronous=known.asynchronous,
                    )
                )

    async def run(self) -> None:
        """Answer until cancelled."""
        while True:
            while not self._waiting:
                self._news.clear()
                await self._news.wait()
            question = self._waiting.pop(next(iter(self._waiting)))
            answer = await self._answer(question)
            # A data path repeats its question each second, and heeds only the last number.
            again = self._waiting.get(question.ask.member)
            if answer.agreed and again is not None and _repeats(again, question):
                del self._waiting[question.ask.member]
                answer = replace(answer, ask=again.ask.ask)
            if question.asker is not None:
                question.asker.send(answer)

    async def _answer(self, question: _Question) -> Answer:
        node, ask = self._node, question.ask
        at = clock.wall_time_ago(self._lag(ask.member))

        def transition(record: VolumeRecord) -> VolumeRecord:
            self._require_asked(question)
            if ask.change == "take_out":
                return transitions.take_out(record, node, ask.epoch, ask.member, at=at)
            return transitions.take_in(
                record,
                node,
                ask.epoch,
                ask.member,
                asynchronous=ask.asynchronous,
                instance=ask.instance,
            )

        def owes(_: VolumeRecord, after: VolumeRecord) -> list[Draft]:
            cause = self._reports.lacks_writes(self._volume, after.epoch, ask.member)
            change = "taken_out" if ask.change == "take_out" else "taken_in"
            return set_changed(after, node, change, ask.member, cause)

        try:
            await self._record_store.change(self._volume, transition, within=WITHIN, owes=owes)
        except (ChangeRefused, ChangeUnknown) as error:
            return Answer(ask=ask.ask, agreed=False, reason=error.problem)
        if ask.change != "take_out":
            self._reports.member(self._volume, ask.epoch, ask.member, "")
        return Answer(ask=ask.ask, agreed=True)

    def _require_asked(self, question: _Question) -> None:
        """Raises ChangeRefused. Looked at before each attempt: one that is answered was made before
        the record of the next role was written."""
        if (question.asker, question.role) != (self._supervisor.client, self._role):
            raise ChangeRefused(
                "the data path that asked it has ended, or has a new role",
                place=f"volume {self._volume}",
                cure="the one that serves the volume now asks for itself",
            )

    def _lag(self, member: str) -> float:
        """How long ago it had everything, in seconds, as far as its primary said."""
        state = self._supervisor.state
        known = state.members.get(member) if state is not None else None
        return max(known.lag_seconds, known.silent) if known is not None else 0.0
