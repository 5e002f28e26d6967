"""One step of a group's core: the changing state, and the effects in their safe order."""

from typing import Any

import msgspec

from holdfast.events import Draft, EventData
from holdfast.events.fields import group_entity, resource_entity
from holdfast.ids import Mint
from holdfast.recovery.core.messages import Effect, Emit, Journal, RunAction
from holdfast.recovery.core.plan import ARRIVAL_STEP, GroupPlan
from holdfast.recovery.core.state import Action, GroupState, Job, OrderState, ResourceState
from holdfast.rules import Rule

RESETS = (Rule.RESET_HUNG_GUEST, Rule.RESET_GUEST)


class Step:
    """Collects what one input leads to. Lives for one call of `decide`, hence still pure."""

    def __init__(
        self,
        plan: GroupPlan,
        state: GroupState,
        now: float,
        mint: Mint,
        suspended_until: float = 0.0,
    ) -> None:
        self.plan = plan
        self.state = state
        self.now = now
        self.mint = mint
        self.suspended_until = suspended_until
        """Until when nothing is restarted here, as far as is known."""
        self._before = state
        self._emits: list[Emit] = []
        self._later: list[Effect] = []

    def finish(self) -> tuple[GroupState, list[Effect]]:
        """Events first (their ids are in the journal), then the journal, then what touches things.

        A crash in between repeats an event at worst; it never acts on what was not stored.
        """
        changed = self.state != self._before
        journal: list[Effect] = [Journal(self.state)] if changed else []
        return self.state, [*self._emits, *journal, *self._later]

    def set(self, **changes: Any) -> None:
        """Change fields of the group's state."""
        self.state = msgspec.structs.replace(self.state, **changes)

    def set_resource(self, name: str, **changes: Any) -> ResourceState:
        """Change fields of one resource's state."""
        resource = msgspec.structs.replace(self.state.resource(name), **changes)
        self.set(resources={**self.state.resources, name: resource})
        return resource

    def set_job(self, **changes: Any) -> Job:
        """Change fields of the job in progress."""
        assert self.state.work is not None
        job = msgspec.structs.replace(self.state.work, **changes)
        self.set(work=job)
        return job

    def set_order(self, **changes: Any) -> None:
        """Record how the last order stands; nothing if there was none."""
        if self.state.order is not None:
            order: OrderState = msgspec.structs.replace(self.state.order, **changes)
            self.set(order=order)

    def emit(
        self, data: EventData, *, incident: str | None, cause: str | None, resource: str = ""
    ) -> str:
        """Emit an event about the group, or about one of its resources. Returns its id."""
        entity = (
            resource_entity(self.plan.group, resource)
            if resource
            else group_entity(self.plan.group)
        )
        draft = Draft(id=self.mint(), data=data, entity=entity, incident=incident, cause=cause)
        self._emits.append(Emit(draft))
        return draft.id

    def later(self, effect: Effect) -> None:
        """An effect to follow the journal."""
        self._later.append(effect)

    def run(self, action: Action, job: Job) -> None:
        """Begin one action; it replaces the one in flight."""
        config = self.plan.resources[action.resource]
        number = self.state.actions + 1
        self.set(action=number, actions=number)
        timeout = config.stop_timeout if action.verb == "stop" else config.start_timeout
        order = self.state.order
        arrival = self.state.arrival if action.verb in ("receive", "discard") else None
        ordered = action.verb == "start" and job.kind == "start" and not config.in_guest
        failed_guest = self.plan.guest_of(job.resource) or job.resource
        guest = self.plan.guest_of(action.resource)
        restarted = job.rule == Rule.RESTART_RESOURCE and guest and job.resource in self.plan.names
        self.later(
            RunAction(
                number=number,
                verb=action.verb,
                group=self.plan.group,
                resource=action.resource,
                epoch=(arrival or self.state).epoch,
                known=self.state.resource(action.resource),
                timeout=ARRIVAL_STEP if arrival else timeout,
                incident=job.incident,
                cause=job.root,
                patience=order.patience if ordered and order is not None else 0.0,
                handover=job.kind == "stop" and job.ran and order is not None and order.handover,
                leaves_site=job.kind == "stop" and order is not None and order.leaves_site,
                reset=job.rule in RESETS and action == Action("stop", failed_guest),
                restart=bool(restarted) and guest not in self.plan.with_dependents(job.resource),
                move=(arrival or job).move,
                peer=(arrival or job).peer,
            )
        )
