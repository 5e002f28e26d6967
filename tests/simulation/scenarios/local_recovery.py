"""Local restarts in a scenario: connects the model of recovery's unit tests, which runs the real
core, to the clock and a host of the cluster's model. That model is fixed to the group web."""

from collections.abc import Callable
from functools import partial

from holdfast.codes import Code
from holdfast.events.fields import resource_entity
from holdfast.recovery.core import causes
from holdfast.recovery.core.messages import ActionDone, SignalReceived
from holdfast.recovery.core.plan import plans
from holdfast.structs import replace
from holdfast.wire import Order, SignalSummary
from tests.support import decider_world, recovery_world
from tests.support.recovery_world import GROUP, NODE


class LocalRecovery:
    """Recovery's core for one epoch of the group, from the moment at which the group is active."""

    def __init__(self, cluster: decider_world.World, node: str = NODE) -> None:
        self._cluster, self._host, self._node = cluster, cluster.hosts[node], node
        self.service_fails = False
        """No start of a service in a guest succeeds."""
        self._slow: tuple[SignalSummary, ...] = ()
        """A check that times out, and the finding that explains that."""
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

    def ask_for_restart(self) -> None:
        """The group's first resource passes on an operator's request, as `folders` does."""
        model, request = self._model, {"probe": "folders", "code": Code.RESTART_ASKED}
        self._step(partial(model.signal, model.plan.names[0], self._cluster.mint(), **request))

    def time_out(self, finding: str) -> None:
        """The check of the group's first resource times out, for the cause that a probe finds."""
        cluster, name, first = self._cluster, self._model.plan.names[0], not self._slow
        about = {
            "entity": resource_entity(GROUP, name),
            "instance": self._model.state.resource(name).instance,
        }
        self._forget_signals()
        self._slow = (
            cluster.finds(self._node, "http-0", reason="no answer in time", slow=True, **about),
            cluster.finds(self._node, finding, "degraded", reason="it waits for a CPU", **about),
        )
        if first:
            self._repeat_signals()

    def _repeat_signals(self) -> None:
        report = self._host.groups[GROUP]
        if self._host.alive and (report.state, report.epoch) == ("active", self.epoch):
            received = SignalReceived(self._slow[0], signals=self._slow)
            self._step(partial(self._model.feed, received))
            if self._model.phase == "active":
                self._cluster.after(1.0, self._repeat_signals)
                return
        self._forget_signals()

    def _forget_signals(self) -> None:
        self._host.signals[:] = [one for one in self._host.signals if one not in self._slow]
        self._slow = ()

    def _step(self, deliver: Callable[[], object]) -> None:
        """Give the core one input, publish its events and state, and schedule the next input."""
        cluster, host, model = self._cluster, self._host, self._model
        model.now = cluster.now
        deliver()
        cluster.drafts += [(cluster.now, self._node, draft) for draft in model.events]
        model.events.clear()
        cluster.report(self._node, model.phase, GROUP)
        state = model.state
        why, withheld = causes.report(state, model.now)
        report = host.groups[GROUP] = replace(
            host.groups[GROUP],
            reason=why or state.reason,
            withheld=withheld,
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
