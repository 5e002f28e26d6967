"""Local restarts in a scenario: connects the model of recovery's unit tests, which runs the real
core, to the clock and a host of the cluster's model. That model is fixed to web on alpha."""

from collections.abc import Callable
from functools import partial

from holdfast.recovery.core.messages import ActionDone
from holdfast.recovery.core.plan import plans
from holdfast.structs import replace
from tests.support import decider_world, recovery_world
from tests.support.recovery_world import GROUP, NODE


class LocalRecovery:
    """Recovery's core for one epoch of the group, from the moment at which the group is active."""

    def __init__(self, cluster: decider_world.World) -> None:
        self._cluster, self._host = cluster, cluster.hosts[NODE]
        self.epoch = self._host.groups[GROUP].epoch
        plan = plans(cluster.file, NODE, self._host.boot)[GROUP]
        self._model = model = recovery_world.World(plan, now=cluster.now)
        model.resume(adopt=False, boot=plan.boot)
        model.settle()
        model.order("start", self.epoch, "start")
        model.settle()
        model.events.clear()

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
        cluster.drafts += [(cluster.now, NODE, draft) for draft in model.events]
        model.events.clear()
        cluster.report(NODE, model.phase, GROUP)
        state = model.state
        report = host.groups[GROUP] = replace(
            host.groups[GROUP],
            reason=state.reason,
            incident=state.incident,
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
            later(0.0, partial(model.finish, ok=not fails, effective=False, reason="it failed"))
