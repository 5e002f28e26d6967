"""What the kind `vm` and libvirt do with a live guest, which is known by its domain."""

from typing import TYPE_CHECKING

from holdfast.recovery.core.messages import RunAction
from tests.simulation.simulator.actions import Action
from tests.simulation.simulator.live.guests import Arrival
from tests.simulation.simulator.machine import Process

if TYPE_CHECKING:
    from tests.simulation.simulator.recovery import Actor, RecoveryService

EVERY = 0.25
FAILS, ANSWER_LOST, LONG = 0.1, 0.15, 0.05
"""Shares of the migrations: they do not converge; the source never hears that the guest has
arrived, and resumes it; they last longer than all time-outs together."""


class GuestAction(Action):
    def __init__(self, recovery: RecoveryService, actor: Actor, order: RunAction) -> None:
        super().__init__(recovery, actor, order)
        self._world, self._place = recovery.world, recovery.place
        self._guests, self._group = recovery.world.guests, order.group

    def begin(self) -> None:
        match self._order.verb:
            case "receive" | "discard":
                self._recovery.after(self._world.chance.uniform(0.01, 0.3), self._prepare)
            case "migrate":
                self._migrate()
            case "stop":
                self._guests.remove(self._place, self._group)
                if self._present():
                    self._guests.shut_down(self._place, self._group)
                super().begin()
            case _:
                super().begin()

    def _present(self) -> list[Process]:
        return [p for p in self._machine.of(self._group) if p.resource == self._order.resource]

    def _prepare(self) -> None:
        if self._ended:
            return
        if self._order.verb == "discard":
            self._guests.remove(self._place, self._group)
        elif "start_fails" in self._machine.moods:
            self._fail("libvirt does not answer")
            return
        else:
            self._guests.listen(self._place, self._group, self._order.move)
        self._done()

    # --- the target ---------------------------------------------------------------------------

    def _spawn(self) -> None:
        """A start with a move resumes what has arrived, or adopts what it has resumed before."""
        order, guests = self._order, self._guests
        if self._ended or self._recovery.dead_man.due():
            super()._spawn()
            return
        arrival = guests.arrival(self._place, self._group)
        if order.move and (present := self._present()):
            (process,) = present
            process.token = order.known.token
        elif arrival is not None and arrival.memory and arrival.move == order.move:
            process = self._machine.spawn(
                order.group, order.resource, order.epoch, order.known.token
            )
            process.resumed_at = self._recovery.clock()
            guests.resume(self._place, process)
            guests.on_step(self._group, "resumed")
        else:
            guests.remove(self._place, self._group)
            guests.boot(self._place, self._group)
            super()._spawn()
            return
        self._recovery.dead_man.hold(process.token, [process])
        self._recovery.after(0.001, self._tell, process)
        self._recovery.after(0.02, self._ready, process)

    def _ready(self, process: Process) -> None:
        if process.alive:
            self._done(instance=process.instance, migrated_at=process.resumed_at)

    # --- the source ---------------------------------------------------------------------------

    def _migrate(self) -> None:
        """libvirt works on its own, but its connection passes through recovery at both ends."""
        chance, target = self._world.chance, self._world.places[self._order.peer]
        self._far_end = self._world.recovery(target.name)
        arrival = self._guests.arrival(target, self._group)
        if arrival is None or arrival.move != self._order.move or arrival.attempted:
            self._recovery.after(0.01, self._gives_up, f"{target.name} does not expect the guest")
            return
        arrival.attempted = True
        takes = 45.0 if chance.random() < LONG else chance.uniform(0.3, 3.0)
        self._world.seen["long migration"] += takes > 3.0
        self._world.engine.after(EVERY, self._guests.on_step, self._group, "copying")
        self._world.engine.after(EVERY, self._copy, arrival, self._world.engine.now + takes)

    def _copy(self, arrival: Arrival, until: float) -> None:
        world = self._world
        if self._place.paused:
            world.engine.after(EVERY, self._copy, arrival, until)
        elif not self._connected(arrival):
            self._recovery.run(self._gives_up, ("the connection is closed",))
        elif world.engine.now < until:
            world.engine.after(EVERY, self._copy, arrival, until)
        elif world.chance.random() < FAILS:
            self._recovery.run(self._gives_up, ("the memory changes faster than it is sent",))
        else:
            self._guests.pause(self._group, arrival)
            world.note(self._order.peer, f"the guest of {self._group} has arrived, paused")
            world.engine.after(0.05, self._finish, arrival, self._recovery.clock())
            self._guests.on_step(self._group, "paused")

    def _finish(self, arrival: Arrival, paused_at: float) -> None:
        world = self._world
        if self._place.paused:
            world.engine.after(EVERY, self._finish, arrival, paused_at)
        elif self._connected(arrival) and world.chance.random() >= ANSWER_LOST:
            self._machine.end(self._present()[0], "has migrated")
            self._recovery.after(0.01, lambda: self._done(migrated_at=paused_at))
            self._guests.on_step(self._group, "sent")
        else:
            if self._present():
                world.note(self._place, f"gets no answer, and resumes {self._group}", fault=True)
                world.seen["guest runs on after its arrival"] += 1
                self._guests.run_on(self._group)
            self._recovery.after(0.05, self._gives_up, "the target's answer is lost")
            self._guests.on_step(self._group, "answer lost")

    def _connected(self, arrival: Arrival) -> bool:
        target = self._world.places[self._order.peer]
        ends = self._recovery.alive and self._far_end is not None and self._far_end.alive
        wanted = not self._ended and self._guests.arrival(target, self._group) is arrival
        linked = self._world.network.linked(self._place.name, target.name) and not target.paused
        return ends and wanted and linked and bool(self._present())

    def _gives_up(self, reason: str) -> None:
        self._done(ok=False, reason=reason, runs_on=bool(self._present()))
