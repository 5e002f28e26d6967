"""Emits events to the outbox in order, and queues those that the disk refuses."""

import logging
from collections import OrderedDict, deque
from collections.abc import Callable

from holdfast.errors import HoldfastError
from holdfast.events import Draft
from holdfast.recovery.core.messages import Refuse
from holdfast.recovery.core.orders import LOCAL_REFUSALS

MAX_PENDING = 1024
MAX_REMEMBERED = 64
_log = logging.getLogger("holdfast.recovery")


class Emitter:
    """Between the cores and the outbox. A stop never waits for the event log; a start does."""

    def __init__(
        self, spool: Callable[[Draft], object], reject: Callable[[str, str], None]
    ) -> None:
        """`reject` counts a bad message: kind and reason."""
        self._spool, self._reject = spool, reject
        self._pending: deque[Draft] = deque()
        self._refused: OrderedDict[tuple[str, str, int, str], None] = OrderedDict()

    @property
    def problem(self) -> str:
        """Why nothing may be started now; empty when all is recorded."""
        return f"{len(self._pending)} events cannot be recorded" if self._pending else ""

    def emit(self, draft: Draft) -> None:
        """Spool an event after those that still wait."""
        self._pending.append(draft)
        self.catch_up()

    def catch_up(self) -> None:
        """Try again what could not be spooled. Beyond MAX_PENDING the oldest is given up."""
        while self._pending:
            try:
                self._spool(self._pending[0])
            except HoldfastError as error:
                if len(self._pending) > MAX_PENDING:
                    lost = self._pending.popleft()
                    _log.critical("event %s is lost, it cannot be recorded: %s", lost.id, error)
                return
            self._pending.popleft()

    def refused(self, refusal: Refuse) -> None:
        """Count a refused order; record it once, however often it is repeated."""
        order = refusal.order
        if refusal.kind not in LOCAL_REFUSALS:
            self._reject(refusal.kind, refusal.reply.error)
        key = (order.intent, order.action, order.epoch, refusal.kind)
        if key in self._refused:
            self._refused.move_to_end(key)
            return
        self._refused[key] = None
        if len(self._refused) > MAX_REMEMBERED:
            self._refused.popitem(last=False)
        self.emit(refusal.draft)
