"""Carries out the steps of a rotation, and watches the cluster between them."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, nullcontext

from holdfast.client.connection import connected
from holdfast.codes import Code
from holdfast.console.config import retired
from holdfast.console.deploy import acceptance
from holdfast.console.deploy.running import AGAIN, Running
from holdfast.console.keys.distribution import KeyFolder, distribute, verifying
from holdfast.console.keys.rotation import plan, record
from holdfast.console.keys.rotation.changes import Changes
from holdfast.console.keys.rotation.plan import Phase, Rotation, Step
from holdfast.console.provision.unfinished import ROTATION
from holdfast.errors import HoldfastError
from holdfast.events.policies import Scope
from holdfast.structs import replace
from holdfast.timing import PROFILES
from holdfast.wire import StatusReply

REASON = "keys rotate"
ROUTE_RETRY = 1.1
"""Seconds after which nats-server dials a route again if the first attempt has failed."""
ANNOUNCED_FOR = 60.0
"""Seconds. An announcement that an interrupted command leaves behind ends by itself."""


class Run:
    """One command's work on a rotation. Every method raises HoldfastError."""

    def __init__(self, folder: KeyFolder, rotation: Rotation, timeout: float) -> None:
        """`timeout` is in seconds, for each wait."""
        self.rotation, self._folder, self._timeout = rotation, folder, timeout
        self._timing = PROFILES[folder.cluster.cluster.profile]
        self.absent = {*rotation.places, *folder.cluster.places()} - set(folder.places())

    def remaining(self) -> list[Step]:
        """The steps that are not done."""
        return plan.remaining(self.rotation, self.absent)

    async def permit(self) -> None:
        """Refuse before the first change what would be refused halfway."""
        async with self._cluster() as cluster:
            await cluster.settled(lease=False)
        if self._folder.tls and self.rotation.scope.holders:
            places = await verifying(self._folder)
            if silent := [one for one in self._folder.places() if one not in places]:
                problem = "has not confirmed that it would accept new certificates"
                cure = "start its decider, or `holdfast upgrade` it; then run this command again"
                raise HoldfastError(problem, place=", ".join(silent), cure=cure)
            authority = self.rotation.scope.authority
            acceptance.require_before_issuing(self._folder.path, places, new_authority=authority)

    async def permit_again(self) -> None:
        """Before a rotation is resumed: a clock may have changed since it began."""
        unused = any(one.phase in (Phase.HAND_OUT, Phase.USE) for one in self.remaining())
        if self._folder.tls and unused:
            new = [self._folder.path / ROTATION / one for one in self.rotation.scope.holders]
            then = "or wait until they are valid, and run this command again"
            acceptance.require_in_time(new, await verifying(self._folder), then)

    async def take(self, step: Step, *, copied: bool = False) -> None:
        """Take the next step. `copied`: the operator has brought its files to the place."""
        if step.phase is Phase.HAND_OUT:
            self._prepare(step)
        else:
            async with self._cluster() as cluster:
                await self._change_cluster(cluster, step, copied=copied)
        self._store(replace(self.rotation, done=[*self.rotation.done, step]))

    async def _change_cluster(self, cluster: Running, step: Step, *, copied: bool) -> None:
        reconnects = plan.reconnects(self.rotation, step)
        # A step that was begun may be the very cure for a place that is not heard.
        begun = self.rotation.prepared == step
        before = await (cluster.status() if begun else cluster.settled(lease=False))
        announces = reconnects and not copied and self._must_announce(before)
        async with cluster.maintenance(None, ANNOUNCED_FOR) if announces else nullcontext():
            self._prepare(step)
            if step.phase is Phase.RETIRE:
                await retired.settle(self._folder.target)
            if not copied:
                await self._distribute(step)
            changed = f"the keys of {step.place or 'operators'} changed"
            await cluster.undisturbed(before, changed, lease=reconnects)

    def _must_announce(self, status: StatusReply) -> bool:
        """Whether a route's second attempt could cost a lease, and nobody has announced work."""
        of_others = any(
            (mark.kind, mark.scope) == ("maintenance", Scope.CLUSTER)
            and not Code.KEYS_ROTATE.phrase.search(mark.reason)
            for mark in status.marks
        )
        return not of_others and self._timing.stall < 2 * ROUTE_RETRY

    def _prepare(self, step: Step) -> None:
        Changes(self._folder.path, self.rotation, self.absent).make(step)
        self._store(replace(self.rotation, prepared=step))

    def _store(self, rotation: Rotation) -> None:
        self.rotation = record.store(self._folder.path, rotation)

    async def _distribute(self, step: Step) -> None:
        outcome = await distribute(self._folder, [step.place] if step.place else None)
        if outcome.behind:
            raise PlacesBehind(outcome.behind)

    @asynccontextmanager
    async def _cluster(self) -> AsyncIterator[Running]:
        """A connection for each step, since the operator's own key may have changed."""
        async with connected(self._folder.target) as bus:
            cluster = Running(bus, self._folder.target, REASON, self._timeout)
            cluster.problems = lambda before, now: plan.setbacks(before, now, self.absent)
            cluster.cure = f"{AGAIN}. A place that is lost for good needs `holdfast keys revoke`"
            yield cluster


class PlacesBehind(HoldfastError):
    """A step has not reached its places; `causes` has the cause of each."""

    def __init__(self, causes: dict[str, HoldfastError]) -> None:
        cure = "run this command again"
        super().__init__("the keys did not get there", place=", ".join(causes), cure=cure)
        self.causes = causes
