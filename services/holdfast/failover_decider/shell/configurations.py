"""The cluster's configurations: those of the bucket, the one this place keeps, new ones.

Every decider brings the newest one to its place, where all services find it. Whoever leads takes
those that operators apply. The store is the judge of who was first: a number has one slot, and is
given once.
"""

import asyncio
import contextlib
import logging
from collections.abc import Callable
from datetime import UTC, datetime

import msgspec

from holdfast.applied.cluster_file import one_line
from holdfast.applied.signed import NotApplicable, authentic, digest, named, pack, without_text
from holdfast.applied.stored import Kept
from holdfast.bus import subjects
from holdfast.bus.bus import BusError, BusTimeout, BusUnavailable
from holdfast.bus.errors import Conflict
from holdfast.bus.store import OwnershipStore
from holdfast.clock import monotonic
from holdfast.config import ClusterFile
from holdfast.errors import HoldfastError
from holdfast.events import Draft
from holdfast.events.fields import cluster_entity
from holdfast.events.system import ConfigurationRefused
from holdfast.failover_decider.core.requests.configuration import (
    changed_meanwhile,
    difference,
    objection,
    requested,
)
from holdfast.failover_decider.core.state import State
from holdfast.ids import uuid7
from holdfast.keys import pins, service_keys
from holdfast.keys.confirmation import ConfirmationError, check_signer, lately
from holdfast.outbox.spool import SpoolError
from holdfast.service import Runtime
from holdfast.structs import replace
from holdfast.wire import Refused
from holdfast.wire.configurations import (
    SLOTS,
    AppliedReply,
    ApplyRequest,
    Configuration,
    ConfigurationReply,
    ConfigurationRequest,
)

WRITE_TIMEOUT = 3.0
ASK_AGAIN = 0.2
STORE_AGAIN = 5.0
"""Seconds after this place's disk refused."""
SHOWN_WITHIN = 4.0
"""Seconds in which the bucket shows who got a number, after a write of which that is not known."""
TAKEN_WITHIN = 2.0
"""Seconds in which this decider itself takes over what was applied last; less than is waited for
an answer."""
KEYS_AGAIN = 2.0
"""Seconds between looks at the operators' keys, while a newer configuration is rejected."""
MOST_STOPPED = 100
DOUBTFUL = "it may or may not be stored: check `holdfast config history`"
_log = logging.getLogger("holdfast.decider")


class Configurations:
    """Those of the bucket, by slot."""

    def __init__(
        self,
        runtime: Runtime,
        store: OwnershipStore,
        state: Callable[[], State],
        stopped: Callable[[], list[str]] = list,
    ) -> None:
        self._rt, self._store, self._state, self._stopped = runtime, store, state, stopped
        self._revisions: dict[int, int] = {}
        self._known: dict[int, Configuration] = {}
        """Those that count, by number."""
        self._doubted: dict[int, Configuration] = {}
        """Those that do not, by slot: their key may reach this place later."""
        self._keys = runtime.home.keys_version()
        self._first_keys = None if runtime.home.version() else self._keys
        """The keys with which this decider started, if its place had no configuration then."""
        self._changed = asyncio.Event()
        self._learned = asyncio.Event()
        """Set with the next one that counts."""
        self._writing: tuple[Configuration, Draft] | None = None
        """Being stored, with what the record says when it shows."""
        self._applying = asyncio.Lock()
        self._own_at_start = self._own()
        self.problem = self.rejected = ""
        """Why this place does not keep the newest one; and why it does not count here."""

    def seen(self, slot: int, configuration: Configuration | None, revision: int) -> None:
        """The bucket shows what a slot holds; None: nonsense."""
        self._revisions[slot] = revision
        self._doubted.pop(slot, None)
        if configuration is not None and configuration.number % SLOTS == slot:
            self._learn(configuration)

    def _learn(self, configuration: Configuration) -> None:
        """Only an operator's counts. Whether it can be used here, each service says."""
        home = self._rt.home
        try:
            if home.keys_version() == self._first_keys:
                # A new place gets the oldest first, so what it keeps is no limit for a retired key.
                authentic(configuration, home.operators())
            else:
                home.acceptable(configuration)
        except NotApplicable as error:
            self._doubted[configuration.number % SLOTS] = configuration
            self._changed.set()
            subject = f"$KV.{subjects.OWNERSHIP_BUCKET}"
            self._rt.rejects.reject(subject, "forged", f"{error.place} {error.problem}")
            if configuration.number > max(self._known, default=0):
                self.rejected = one_line(error)
            return
        known = {**self._known, configuration.number: configuration}
        oldest = max(known) - SLOTS
        self._known = {number: one for number, one in known.items() if number > oldest}
        if configuration.number == max(known):
            self.rejected = ""
        self._changed.set()
        self._learned.set()
        self._learned = asyncio.Event()
        if self._writing is not None and self._writing[0] == configuration:
            _, applied = self._writing
            self._writing = None
            try:
                self._rt.outbox.emit(applied)
            except SpoolError as error:
                _log.critical("%s is in use, but not on record: %s", named(configuration), error)

    def _follow_keys(self) -> None:
        """Judge all of them anew if the operators' keys have changed."""
        if (version := self._rt.home.keys_version()) == self._keys:
            return
        self._keys = version
        again = [*self._known.values(), *self._doubted.values()]
        self._known, self._doubted, self.rejected = {}, {}, ""
        for configuration in again:
            self._learn(configuration)

    async def keep(self) -> None:
        """Bring the newest one to this place whenever there is one. Runs until cancelled.

        The one that is here is known, too: the bucket may have been lost, and made anew.
        """
        with contextlib.suppress(NotApplicable):
            if (kept := self._rt.home.read()) is not None:
                self._learn(kept.configuration)
        while True:
            newest = max(self._known, default=0)
            waiting = any(one.number > newest for one in self._doubted.values())
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(KEYS_AGAIN if waiting else None):
                    await self._changed.wait()
            self._follow_keys()
            if not self._changed.is_set():
                continue
            self._changed.clear()
            latest = self._latest()
            if latest is None:
                continue
            try:
                await asyncio.to_thread(self._store_here, latest)
                self.problem = ""
            except OSError as error:
                self.problem = f"{named(latest)} cannot be kept here: {error.strerror or error}"
                _log.error("%s; free space on its disk", self.problem)
                await asyncio.sleep(STORE_AGAIN)
                self._changed.set()

    async def get(self, request: ConfigurationRequest) -> ConfigurationReply | Refused:
        """The one that is asked for, and which there were."""
        if request.operators or request.service_keys:
            return self._key_list(of_services=request.service_keys)
        self._follow_keys()
        unsettled = await self._unsettled()
        if unsettled and not self.problem:
            return Refused(reason=unsettled, transient=True)
        history = [without_text(one) for _, one in sorted(self._known.items(), reverse=True)]
        # If the bucket was lost, a node may use one that this place has never seen.
        in_use = [
            node.recovery.configuration for node in self._state().nodes.values() if node.recovery
        ]
        latest = max([one.number for one in history] + in_use, default=0)
        # What this place alone cannot keep is the cluster's all the same.
        wanted = request.number or (max(self._known) if unsettled else 0)
        if wanted == 0:
            text = self._rt.config_text
            return ConfigurationReply(
                number=self._rt.configuration,
                digest=digest(text),
                packed=pack(text, "the cluster file in use"),
                latest=latest,
                history=history,
                stopped=self._stopped()[-MOST_STOPPED:],
                signed=_signature(self._known.get(self._rt.configuration)),
                operators=self._serial(),
            )
        found = self._known.get(wanted)
        if found is None:
            numbers = ", ".join(str(one.number) for one in history) or "none"
            return Refused(reason=f"configuration {request.number} is not remembered: {numbers}")
        return ConfigurationReply(
            number=found.number,
            digest=found.digest,
            packed=found.packed,
            latest=latest,
            history=history,
            signed=_signature(found),
            operators=self._serial(),
        )

    def _serial(self) -> int:
        try:
            return self._rt.home.operators().serial
        except NotApplicable:
            return 0

    def _key_list(self, *, of_services: bool) -> ConfigurationReply | Refused:
        secrets = self._rt.secrets
        try:
            text = msgspec.json.encode(
                service_keys.collect(secrets, pins.read(secrets) or pins.Pins())
                if of_services
                else self._rt.home.operators()
            )
            packed = pack(text, "the list of keys")
        except HoldfastError as error:
            return Refused(reason=one_line(error))
        return ConfigurationReply(number=0, digest=digest(text), packed=packed)

    async def apply(self, request: ApplyRequest) -> AppliedReply | Refused:
        """Store it, unless something speaks against it. One at a time."""
        wanted = request.configuration
        async with self._applying:
            self._follow_keys()
            if unsettled := await self._unsettled():
                return Refused(reason=unsettled, transient=not self.problem)
            try:
                new = await asyncio.to_thread(self._rt.home.judged, wanted)
                check_signer(self._rt.home.secrets, wanted.key, wanted.operator)
            except HoldfastError as error:
                if isinstance(error, NotApplicable | ConfirmationError):
                    subject = subjects.admin("decider")
                    self._rt.rejects.reject(subject, "forged", f"{error.place} {error.problem}")
                return Refused(reason=f"{error.place}: {error.problem}: {error.cure}")
            if not lately(wanted.signed_at, datetime.now(UTC)):
                reason = f"it was signed at {wanted.signed_at}: check the clocks of both machines"
                return Refused(reason=reason)
            try:
                return await self._judge(wanted, new)
            except SpoolError as error:
                return Refused(reason=f"it cannot be recorded here: {error.problem}")

    async def _judge(self, wanted: Configuration, new: ClusterFile) -> AppliedReply | Refused:
        entity = cluster_entity(wanted.cluster)
        incident = self._rt.emit(requested(wanted), entity=entity)
        reason: str | None = changed_meanwhile(
            wanted, digest(self._rt.config_text), self._latest()
        ) or objection(self._state(), self._rt.cluster, new)
        if not reason:
            data = difference(wanted, self._rt.cluster, new)
            applied = Draft(id=uuid7(), data=data, entity=entity, incident=incident, cause=incident)
            self._writing = wanted, applied
            reason = await self._write(wanted, applied)
        if reason is None:
            return Refused(reason=DOUBTFUL)
        if reason:
            self._writing = None
            refused = ConfigurationRefused(
                operator=wanted.operator, digest=wanted.digest, reason=reason
            )
            self._rt.emit(refused, entity=entity, incident=incident, cause=incident)
            return Refused(reason=reason)
        return AppliedReply(number=wanted.number, incident=incident)

    async def _write(self, wanted: Configuration, applied: Draft) -> str | None:
        """Why it is not stored; empty: it is; None: that is not known."""
        slot = wanted.number % SLOTS
        revision = self._revisions.get(slot, 0)
        try:
            written = await self._set(wanted, revision, applied)
        except Conflict:
            return "another configuration got this number just now: try again"
        except BusTimeout:
            return "" if await self._shown(wanted) else None
        except BusError as error:
            return f"it cannot be stored: {error.problem}"
        self.seen(slot, wanted, written)
        return ""

    async def _set(self, wanted: Configuration, revision: int, applied: Draft) -> int:
        """The bucket has no leader for a moment after a group has started: its lead moves then."""
        deadline = monotonic() + WRITE_TIMEOUT
        while True:
            left = max(deadline - monotonic(), ASK_AGAIN)
            try:
                return await self._store.set_configuration(
                    wanted, revision, timeout=left, owes=[applied]
                )
            except BusUnavailable:
                if left <= 2 * ASK_AGAIN:
                    raise
            await asyncio.sleep(ASK_AGAIN)

    async def _shown(self, wanted: Configuration) -> bool:
        """Whether the bucket shows that it is stored. A store that elects a leader answers late."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(SHOWN_WITHIN):
                while wanted.number not in self._known:
                    await self._learned.wait()
        return self._known.get(wanted.number) == wanted

    def _latest(self) -> Configuration | None:
        return self._known[max(self._known)] if self._known else None

    async def _unsettled(self) -> str:
        """Why this decider has neither taken over what was applied last, nor found it unusable;
        empty: it has."""
        latest = self._latest()
        try:
            async with asyncio.timeout(TAKEN_WITHIN):
                await self._rt.following.until(latest.number if latest else 0)
        except TimeoutError:
            if self.problem:
                return f"{self.problem}; free space on {self._rt.place}, or `holdfast lead` another"
            return "a new configuration is being loaded: try again"
        return ""

    def _store_here(self, latest: Configuration) -> None:
        """Raises OSError. What cannot be read is replaced."""
        try:
            kept = self._rt.home.read()
        except NotApplicable:
            kept = None
        if kept is not None and kept.configuration.number >= latest.number:
            return
        # A file that was edited since this decider started is still reported as edited.
        known = {digest(self._own_at_start), latest.digest}
        known |= {kept.own, kept.configuration.digest} if kept is not None else set()
        new = Kept(configuration=latest)
        if (own := self._own()) and digest(own) in known:
            new = replace(new, own=digest(own))
            with contextlib.suppress(NotApplicable):
                new = replace(new, own_packed=pack(own, "this place's cluster file"))
        elif kept is not None:
            new = replace(kept, configuration=latest)
        self._rt.home.store(new)

    def _own(self) -> bytes:
        try:
            return self._rt.config_file.read_bytes()
        except OSError:
            return b""


def _signature(configuration: Configuration | None) -> Configuration | None:
    return None if configuration is None else replace(configuration, packed=b"")
