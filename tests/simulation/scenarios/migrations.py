"""What the modelled hosts do with the orders of a live migration."""

from dataclasses import dataclass

from msgspec import UNSET

from holdfast.structs import replace
from holdfast.wire import GroupReport, Order, OrderReply, Transfer
from tests.support.decider_world import Host, World

PAUSED_FOR = 0.3
"""Seconds at the end of a migration for which the guest is paused."""
MEMORY = 2**30


@dataclass
class Sending:
    ends: float
    failure: str = ""


class Migrations:
    def __init__(self, world: World) -> None:
        self._world = world
        self.takes = 4.0
        self.failure = ""
        """Why every migration fails at its end."""
        self._sending: dict[str, Sending] = {}

    def obey(self, host: Host, order: Order) -> OrderReply:
        assert order.live
        move, report = order.live.move, host.groups[order.group]
        done = OrderReply(intent=order.intent, accepted=True, done=True)
        if order.action == "stop":
            return self._send(host, order, done)
        if order.action == "start":
            host.groups[order.group] = GroupReport(
                group=order.group, epoch=order.epoch, state="active"
            )
            resumed = replace(done, migrated=0.0 if report.arrival == move else UNSET)
            return host.done.setdefault(order.intent, resumed)
        if order.action == "receive":
            host.groups[order.group] = replace(report, arrival=move)
        elif report.arrival == move:
            host.groups[order.group] = replace(report, arrival=UNSET)
        return done

    def _send(self, host: Host, order: Order, done: OrderReply) -> OrderReply:
        assert order.live
        now, target = self._world.now, self._world.hosts[order.live.peer]
        sending = self._sending.setdefault(order.live.move, Sending(now + self.takes))
        report = GroupReport(group=order.group, epoch=order.epoch, state="stopped")
        if now < sending.ends:
            if not target.alive or target.groups[order.group].arrival != order.live.move:
                sending.failure = f"the connection to {target.name} is closed"
            elif now > sending.ends - 1.0:
                sending.failure = self.failure
        if sending.failure:
            host.groups[order.group] = replace(report, state="active")
            return replace(done, error=sending.failure, runs_on=True)
        if now < sending.ends:
            left = int(MEMORY * (sending.ends - now) / self.takes)
            transfer = Transfer(total=MEMORY, remaining=left, sent=MEMORY - left)
            host.groups[order.group] = replace(report, state="stopping", transfer=transfer)
            return replace(done, done=False, takes=self.takes)
        host.groups[order.group] = report
        return replace(done, migrated=now - sending.ends + PAUSED_FOR)
