"""Local restarts in a scenario: connects the model of recovery's unit tests, which runs the real
core, to the clock and a host of the cluster's model. That model is fixed to the group web."""

from collections.abc import Callable
from functools import partial

from holdfast.recovery.core.messages import ActionDone
from holdfast.recovery.core.plan import plans
from holdfast.structs import replace
from holdfast.wire import Order
from tests.support import decider_world, recovery_world
from tests.support.recovery_world import GROUP, NODE


class LocalRecovery:
    """Recovery's core for one epoch of the group, from the moment at which the group is active."""

    def __init__(self, cluster: decider_world.World, node: str = NODE) -> None:
        self._cluster, self._host, self._node = cluster, cluster.hosts[node], node
        self.service_fails = False
        """No start of a service in a guest succeeds."""
        self.epoch = self._host.groups[GROUP].epoch
        plan = plans(cluster.file, node, self._host.boot)[GROUP]
        self._model = model = recovery_world.World(plan, now=cluster.now)
        model.resume(adopt=False, boot=plan.boot)
        model.settle()
        model.order("start", self.epoch, "start")
        model.settle()
        model.events.clear()

    def start_again(self, order: Order) -> None:
        """Repeat the start that the cluster's model has confirmed, now in recovery's core."""
        model = self._model
        model.state = model.stored = replace(model.state, epoch=order.epoch - 1)
        self._step(partial(model.order, "start", order.epoch, "again", unrestored=order.unrestored))

    def break_service(self) -> None:
        """The service in the group's guest fails, and keeps failing."""
        model, self.service_fails = self._model, True
        name = next(name for name, one in model.plan.resources.items() if one.in_guest)
        self._step(partial(model.signal, name, self._cluster.mint()))

    def hang(self) -> None:
        """The group's guest hangs."""
        model = self._model
        name = next(name for name, one in model.plan.resources.items() if one.is_guest)
        self._step(partial(model.hang, name, self._cluster.mint()))

    def crash(self) -> None:
        """The group's first resource ends, and the monitor reports the failure at once."""
        model = self._model
        name = model.plan.names[0]
        del model.running[name]
        self._step(partial(model.signal, name, self._cluster.mint()))

    def _step(self, deliver: Callable[[], object]) -> None:
        """Give the core one input, publish its events and state, and schedule the next input."""
        cluster, host, model = self._cluster, self._host, self._model
        model.now = cluster.now
        deliver()
        cluster.drafts += [(cluster.now, self._node, draft) for draft in model.events]
        model.events.clear()
        cluster.report(self._node, model.phase, GROUP)
        state = model.state
        report = host.groups[GROUP] = replace(
            host.groups[GROUP],
            reason=state.reason,
            incident=state.incident,
            unrestored=list(state.unrestored),
            diagnosed=state.diagnosed,
        )

        def later(delay: float, deliver: Callable[[], object]) -> None:
            # An order, the end of the lease or a loss of power cancels the restart.
            cluster.after(
                delay,
                lambda: (
                    self._step(deliver) if host.alive and host.groups[GROUP] is report else None
                ),
            )

        if (action := model.pending) is None:
            if (wake := model.state.wake_at()) is not None:
                later(wake - cluster.now, model.tick)
        elif action.verb == "start" and host.start_hangs:
            limit = action.timeout
            reason = f"not up within {limit:g} s"
            slow = ActionDone(action.number, ok=False, took=limit, reason=reason, slow=True)
            later(limit, partial(model.feed, slow))
        else:
            fails = {"start": host.start_fails, "stop": host.stop_fails}.get(action.verb)
            if self.service_fails and action.verb == "start":
                fails = fails or model.plan.resources[action.resource].in_guest
            later(0.0, partial(model.finish, ok=not fails, effective=False, reason="it failed"))
