"""Starting, stopping and checking one resource, as the kinds of recovery do it to processes."""

from typing import TYPE_CHECKING

from holdfast.recovery.core.messages import ActionDone, RunAction, Spawned
from holdfast.structs import replace
from tests.simulation.simulator.machine import Process

if TYPE_CHECKING:
    from tests.simulation.simulator.recovery import Actor, RecoveryService

KILL_GRACE = 3.0
LOOKS_AGAIN = 10.0
"""Seconds after which a start that hangs finds what it waits for, if that is there by now."""


class Action:
    """One action in flight. Given up, it does nothing more; what it did stays done."""

    def __init__(self, recovery: RecoveryService, actor: Actor, order: RunAction) -> None:
        self._recovery, self._actor, self._order = recovery, actor, order
        self._machine = recovery.world.machines[recovery.place.name]
        self._began = recovery.clock()
        self._ended = False
        self._spawning = False

    def begin(self) -> None:
        """Do the first part."""
        chance = self._recovery.world.chance
        match self._order.verb:
            case "start":
                self._spawning = True
                self._recovery.after(chance.uniform(0.002, 0.03), self._spawn)
                limit = self._order.timeout + self._order.patience
                self._recovery.after(limit, self._fail, "not up in time")
            case "stop":
                self._stop()
            case "verify":
                self._recovery.after(chance.uniform(0.005, 0.05), self._verify)

    def give_up(self) -> None:
        """Another action takes its place."""
        self._ended = True

    def _done(self, **changes: object) -> None:
        if self._ended:
            return
        self._ended = True
        took = self._recovery.clock() - self._began
        done = replace(ActionDone(number=self._order.number, ok=True, took=took), **changes)  # type: ignore[arg-type]
        self._recovery.turn(self._actor, done)

    def _fail(self, reason: str) -> None:
        self._done(ok=False, reason=reason)

    # --- start ----------------------------------------------------------------------------

    def _spawn(self) -> None:
        order, recovery = self._order, self._recovery
        if self._ended:
            return  # given up before it existed; if it came to life, it was killed at once
        if recovery.dead_man.due():
            self._fail("the lease is about to end: nothing is started any more")
            return
        token = order.known.token
        process = self._machine.spawn(order.group, order.resource, order.epoch, token)
        recovery.dead_man.hold(token, [process])
        process.on_end.append(lambda: recovery.after(0.001, self._fail, "it ended while starting"))
        recovery.after(0.001, self._tell, process)
        chance, moods = recovery.world.chance, self._machine.moods
        if "start_fails" in moods:
            recovery.after(chance.uniform(0.05, 0.5), self._machine.end, process, "gives up")
        elif "start_hangs" not in moods:
            recovery.after(chance.uniform(0.02, 0.8), self._ready, process)
        else:
            recovery.after(LOOKS_AGAIN, self._hang, process)

    def _tell(self, process: Process) -> None:
        spawned = Spawned(process.resource, process.token, process.instance, process.pid)
        self._recovery.turn(self._actor, spawned)

    def _hang(self, process: Process) -> None:
        if "start_hangs" not in self._machine.moods:
            self._ready(process)
        elif not self._ended:
            self._recovery.after(LOOKS_AGAIN, self._hang, process)

    def _ready(self, process: Process) -> None:
        if process.alive:
            self._done(instance=process.instance)

    def _verify(self) -> None:
        known = self._order.known
        if any(p.instance == known.instance for p in self._machine.processes):
            self._done(checks=1)
        else:
            self._fail("its process is gone")

    # --- stop -----------------------------------------------------------------------------

    def _present(self) -> list[Process]:
        known = self._order.known
        return [
            p
            for p in self._machine.processes
            if (known.token and p.token == known.token) or p.instance == known.instance
        ]

    def _stop(self) -> None:
        chance, recovery = self._recovery.world.chance, self._recovery
        present = self._present()
        if not present:
            recovery.after(0.002, self._gone, False, False)
            return
        hangs = {"stop_hangs", "unkillable"} & self._machine.moods
        if hangs or self._order.group in self._machine.stuck:
            recovery.world.seen["stop hangs"] += 1
            recovery.after(self._order.timeout, self._kill)
            return
        for process in present:
            process.on_end.append(lambda: recovery.after(0.001, self._gone, True, False))
            # The process ends by itself, whatever becomes of the service that asked it to.
            recovery.world.engine.after(
                chance.uniform(0.01, 0.3), self._machine.end, process, "ends on SIGTERM"
            )

    def _kill(self) -> None:
        if self._ended:
            return
        for process in self._present():
            self._machine.kill(process, "is killed after its time to stop")
        if self._present():
            self._recovery.after(KILL_GRACE, self._give_up_killing)
        else:
            self._gone(True, True)

    def _give_up_killing(self) -> None:
        if self._present() and not self._ended:
            self._recovery.world.seen["stop fails"] += 1
            self._fail("SIGKILL did not end it: it hangs in the kernel")
        else:
            self._gone(True, True)

    def _gone(self, found: bool, killed: bool) -> None:
        if self._ended:
            return
        if self._present():
            self._recovery.after(0.05, self._stop)
            return
        by_dead_man = self._recovery.dead_man.drop(self._order.known.token)
        self._done(found=found or by_dead_man, killed=killed or by_dead_man)
