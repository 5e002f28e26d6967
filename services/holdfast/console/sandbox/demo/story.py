"""The steps of the demonstration, and their promises, each checked from outside."""

import asyncio
import os
import time
from dataclasses import dataclass, field
from typing import Any, Protocol

from holdfast.console.sandbox.demo.processes import (
    DemoFailed,
    Observer,
    Watcher,
    ask,
    fields,
    is_event,
    meanwhile,
    run,
)
from holdfast.console.sandbox.demo.stage import Stage
from holdfast.probes import ProbeName

VOLUME = "ledger"
SYNC_TIMEOUT = 60.0
SETTLE_TIMEOUT = 60.0
ACT_TIMEOUT = 45.0
COMMAND_TIMEOUT = 45.0
POLL = 0.2
KILL_TRIES = 3
OUTAGES_DIFFER = 1.5
"""Seconds: checks pass a little after the ledger answers, and the client has its own time-outs."""
WRITES_BEFORE = 20
"""Entries that must be acknowledged before and after each failure."""
MOST_RESENT = 16 * 1024 * 1024
"""Bytes: a quarter of the volume, of which the ledger fills far less."""
_NOT_IN_SYNC = "the volume's two copies are not in sync"


@dataclass
class Promise:
    """One thing that was promised, and what was seen."""

    text: str
    seen: str
    kept: bool


@dataclass
class Outcome:
    """How the demonstration went. `incidents` for `holdfast why`."""

    promises: list[Promise] = field(default_factory=list)
    incidents: list[tuple[str, str]] = field(default_factory=list)
    explanations: list[str] = field(default_factory=list)
    findings: list[str] = field(default_factory=list)
    """What `audit verify` found, and after a failure what `status` did."""

    @property
    def kept(self) -> bool:
        """Whether everything promised happened."""
        return bool(self.promises) and all(promise.kept for promise in self.promises)


async def bytes_resent(watcher: Watcher, member: str, *, since: int) -> int:
    """Wait until a copy that missed something is in sync; bytes sent. Raises DemoFailed."""
    await watcher.wait_for(
        f"{member}'s copy in sync",
        is_event("volume_member_joined", volume=VOLUME, member=member),
        since=since,
        timeout=SYNC_TIMEOUT,
    )
    done = await watcher.wait_for(
        f"the end of the resync of {member}'s copy",
        is_event("volume_resync_finished", volume=VOLUME, member=member),
        since=since,
        timeout=SYNC_TIMEOUT,
    )
    return int(fields(done)["bytes"])


def in_sync(status: dict[str, Any]) -> bool:
    """Whether both copies are heard and have everything, as the deciders' leader sees them."""
    heard = [copy["pulse"]["standing"] for copy in status["volumes"] if copy["heard"]]
    return heard == ["in_sync", "in_sync"]


def _runs(status: dict[str, Any]) -> bool:
    (group,) = status["groups"]
    return bool(group["phase"] == group["reported"] == "active")


class Screen(Protocol):
    """Where progress is shown."""

    def step(self, text: str) -> None:
        """A step begins; the one before is done."""

    def note(self, text: str) -> None:
        """A result of the current step."""


class Story:
    """Plays once, on one stage. `worst`: the host that is lost leads all that can be led."""

    def __init__(self, stage: Stage, screen: Screen, *, width: int, worst: bool = False) -> None:
        self._stage, self._screen, self._width = stage, screen, width
        self._worst = worst
        self._watcher, self._observer = Watcher(), Observer()
        self.outcome = Outcome()
        self._outages: list[float] = []
        """For each fault, the seconds for which the client got no answer."""
        self._first_fault = 0

    async def play(self) -> Outcome:
        """The whole story. Raises DemoFailed as soon as a promised event does not come."""
        try:
            await self._prologue()
            await self._kill_the_ledger()
            await self._kill_the_host()
            await self._host_returns()
            await self._starve_the_ledger()
            await self._verdict()
            return self.outcome
        finally:
            await self._watcher.kill()
            await self._observer.kill()

    async def _prologue(self) -> None:
        self._screen.step("starting two hosts and a witness, each with its own nats-server")
        await self._stage.start()
        if page := self._stage.page():
            self._screen.note(f"watch it in a browser: {page}")
        self._screen.step("the deciders elect a leader, and start the ledger on alpha")
        await self._on_alpha()
        follow = self._stage.holdfast("events", "--follow", "--json", "--since", "all")
        await self._watcher.start(follow)
        await self._observer.start(self._stage.observer())
        await self._writes(WRITES_BEFORE)
        await self._until(in_sync, _NOT_IN_SYNC)
        self._screen.note("its volume is in sync: every write is on alpha and on beta")
        if self._worst:
            self._screen.step("making alpha leader of everything: owner, decider, JetStream")
            await self._lead("alpha")
        else:
            self._screen.step("alpha runs the ledger, and the witness leads, as on most days")
            await self._lead("witness")

    async def _on_alpha(self) -> int:
        """Have the ledger run on alpha, and return its epoch. A busy alpha may have lost it."""
        status = await self._until(_runs, "the ledger does not run")
        if self._owner(status)[0] != "alpha":
            await self._move_to_alpha()
            status = await self._until(_runs, "the ledger does not run")
        return int(status["groups"][0]["epoch"])

    async def _move_to_alpha(self) -> None:
        await self._until(in_sync, _NOT_IN_SYNC)
        command = self._stage.holdfast("switchover", "ledger", "--to", "alpha")
        code, result = await run(command, timeout=SETTLE_TIMEOUT)
        if code != 0:
            raise DemoFailed(f"the ledger does not move to alpha: {result}")

    async def _lead(self, place: str) -> None:
        code, result = await run(
            self._stage.holdfast("lead", place, "--streams"), timeout=COMMAND_TIMEOUT
        )
        if code != 0:
            raise DemoFailed(f"{place} did not become leader: {result}")
        status = await self._until(
            lambda status: status["leader"] == place, f"{place} does not lead"
        )
        self._screen.note(f"decider leader {status['leader']}, term {status['leader_term']}")

    def _ledger_pid(self, node: str) -> int:
        """The pid of the last start on that node: on a busy machine there may have been several."""
        started = is_event("resource_started", resource="web", node=node)
        return int(fields([*filter(started, self._watcher.seen)][-1])["instance"].split(":")[0])

    async def _kill_the_ledger(self) -> None:
        self._screen.step("killing the ledger's process (SIGKILL)")
        since, began = await self._kill_on_alpha()
        recovered = await self._watcher.wait_for(
            "local recovery", is_event("recovery_succeeded"), since=since, timeout=ACT_TIMEOUT
        )
        seen = time.monotonic() - began
        await self._writes(WRITES_BEFORE)
        phase = await self._observer.mark("recovered")
        took = float(fields(recovered)["took"])
        self._screen.note(
            f"recovered on alpha in {took:.2f} s; no answer for {phase['longest_outage']:.2f} s"
        )
        self._promise(
            "a killed process is recovered on its own host",
            f"on {fields(recovered)['node']}, {took:.2f} s by its clock, {seen:.2f} s by ours",
            fields(recovered)["node"] == "alpha",
        )
        self._outages, self._first_fault = [phase["longest_outage"]], since
        self.outcome.incidents.append(("the ledger was killed", recovered.correlationid))

    async def _kill_on_alpha(self) -> tuple[int, float]:
        """Kill the ledger; returns the number of events before that, and the time.

        On a busy machine the cluster may have stopped the ledger since the prologue, as when a
        lease runs out. The events tell that late, above all after the streams have moved.
        """
        since = 0
        for _ in range(KILL_TRIES):
            epoch = await self._on_alpha()
            started = is_event("resource_started", resource="web", node="alpha", epoch=epoch)
            await self._watcher.wait_for(
                "the ledger's start", started, since=since, timeout=ACT_TIMEOUT
            )
            await self._writes(1)
            await self._observer.mark("ledger killed")
            since, began = len(self._watcher.seen), time.monotonic()
            if await self._stage.kill_ledger(self._ledger_pid("alpha")):
                return since, began
        raise DemoFailed("the ledger keeps ending before it is killed: the machine may be too busy")

    async def _kill_the_host(self) -> None:
        self._screen.step("killing the whole host alpha (SIGKILL): its nats-server, too")
        await self._until(in_sync, _NOT_IN_SYNC)  # the ledger may have moved since the prologue
        since = len(self._watcher.seen)
        await self._observer.mark("host killed")
        await self._stage.kill_host("alpha")
        moved = await self._watcher.wait_for(
            "the failover",
            is_event("move_completed", kind="failover", node="beta"),
            since=since,
            timeout=ACT_TIMEOUT,
        )
        await self._writes(WRITES_BEFORE)
        phase = await self._observer.mark("failed over")
        phases = ", ".join(f"{name} {took:.2f}" for name, took in fields(moved)["phases"].items())
        self._screen.note(
            f"beta took over; no answer for {phase['longest_outage']:.2f} s ({phases})"
        )
        self._promise(
            "a lost host's group runs on the other one",
            f"on {fields(moved)['node']}; longest outage {phase['longest_outage']:.2f} s",
            True,
        )
        self._outages.append(phase["longest_outage"])
        self.outcome.incidents.append(("the host alpha was lost", moved.correlationid))

    async def _host_returns(self) -> None:
        self._screen.step("alpha is switched on again, and its copy catches up")
        since = len(self._watcher.seen)
        await self._stage.start_host("alpha")
        await self._caught_up(since)
        status = await self._until(
            lambda status: all(
                node["state"] == "alive" and node["lease_valid"] for node in status["nodes"]
            ),
            "a host is silent or has no lease",
        )
        owner, phase = self._owner(status)
        self._promise(
            "the host that returns takes nothing back by itself",
            f"the ledger is {phase} on {owner}",
            (owner, phase) == ("beta", "active"),
        )

    async def _caught_up(self, since: int) -> None:
        """The old primary's copy gets what it missed, while the ledger goes on on beta."""
        began = time.monotonic()
        sent = await bytes_resent(self._watcher, "alpha", since=since)
        took = time.monotonic() - began
        await self._writes(WRITES_BEFORE)
        # The status follows the copies' pulses, not the event.
        await self._until(in_sync, _NOT_IN_SYNC)
        self._screen.note(f"in sync after {took:.1f} s; {sent / 1024:.0f} KiB of 64 MiB sent")
        self._promise(
            "a returning copy gets what it missed, and only that",
            f"{sent / 1024:.0f} KiB sent, in sync after {took:.1f} s",
            0 < sent < MOST_RESENT,
        )

    async def _starve_the_ledger(self) -> None:
        self._screen.step("a batch job on beta takes the ledger's processor: its checks time out")
        if len(os.sched_getaffinity(0)) < 2:
            self._screen.note("left out: with one processor it would starve the whole cluster")
            return
        pid = self._ledger_pid("beta")
        since = len(self._watcher.seen)
        await self._observer.mark("starved")
        async with meanwhile(self._stage.neighbour("beta", pid)):
            named = await self._watcher.wait_for(
                "the diagnosis",
                is_event("cause_diagnosed", resource="web", node="beta"),
                since=since,
                timeout=ACT_TIMEOUT,
            )
        await self._watcher.wait_for(
            "a check that passes again",
            is_event("health_signal", probe=ProbeName.HTTP.of("2"), node="beta", state="ok"),
            since=since,
            timeout=ACT_TIMEOUT,
        )
        cause, culprit = fields(named)["cause"], fields(named)["object"]
        restarts = sum(map(is_event("recovery_started"), self._watcher.seen[since:]))
        self._screen.note(fields(named)["reason"])
        self._promise(
            "a noisy neighbour is named, and its victim left alone",
            f"{cause}: {culprit}; {restarts} restarts",
            (cause, restarts) == ("noisy_neighbour", 0),
        )
        self.outcome.incidents.append(("a neighbour starved the ledger", named.correlationid))

    async def _verdict(self) -> None:
        self._screen.step("reading everything back, and asking why")
        report = await self._observer.finish()
        verdict = report["verdict"] or {}
        self._promise(
            "no acknowledged entry is lost, none is written twice",
            f"{report['acknowledged']} acknowledged, {verdict.get('lost')} lost, "
            f"{verdict.get('duplicated')} twice",
            bool(report["ok"]),
        )
        await self._compare_outages()
        for title, incident in self.outcome.incidents:
            code, text = await run(
                self._stage.holdfast("why", incident, "--width", str(self._width)),
                timeout=COMMAND_TIMEOUT,
            )
            self.outcome.explanations.append(f"{title}\n{text}")
            self._promise(f"`holdfast why` explains: {title}", f"exit code {code}", code == 0)
        await self._audit()

    async def _compare_outages(self) -> None:
        end, events = is_event("incident_resolved", node="beta"), self._watcher.seen
        last = await self._watcher.wait_for(
            "the end of an incident", end, since=self._first_fault, timeout=ACT_TIMEOUT
        )
        ends = filter(is_event("incident_resolved"), events[self._first_fault : events.index(last)])
        recorded, seen = [fields(one)["lasted"] for one in (*ends, last)], self._outages
        # A host's processes die one by one. If the ledger is first, both outages are one incident.
        if len(recorded) != len(seen):
            recorded, seen = [sum(recorded)], [sum(seen)]
        pairs = list(zip(recorded, seen, strict=True))
        self._promise(
            "the recorded outages are those that the client saw",
            "; ".join(f"{told:.2f} s recorded, {seen:.2f} s seen" for told, seen in pairs),
            all(abs(told - seen) <= OUTAGES_DIFFER + seen / 4 for told, seen in pairs),
        )

    async def _audit(self) -> None:
        """The record is complete once alpha has published what it could not say before."""
        deadline = time.monotonic() + ACT_TIMEOUT
        command = self._stage.holdfast("audit", "verify", "--json")
        while True:
            result = await ask(command, timeout=COMMAND_TIMEOUT)
            if result.code == 0 or time.monotonic() > deadline:
                break
            await asyncio.sleep(POLL)
        report = result.json() if result.output.strip() else {}
        findings = report.get("findings", [])
        self.outcome.findings += [f"record of {one['source']}: {one['detail']}" for one in findings]
        seen = f"{report.get('events', '?')} events, {len(findings)} findings"
        self._promise("`holdfast audit verify` finds no damage or gap", seen, result.code == 0)

    async def _writes(self, more: int) -> None:
        goal = await self._observer.acknowledged() + more
        deadline = time.monotonic() + ACT_TIMEOUT
        while await self._observer.acknowledged() < goal:
            if time.monotonic() > deadline:
                raise DemoFailed("the ledger acknowledges nothing")
            await asyncio.sleep(POLL)

    async def _until(self, wanted: Any, otherwise: str) -> dict[str, Any]:
        deadline, last = time.monotonic() + SETTLE_TIMEOUT, ""
        command = self._stage.holdfast("status", "--json")
        while time.monotonic() < deadline:
            result = await ask(command, timeout=COMMAND_TIMEOUT)
            status: dict[str, Any] = result.json() if result.output.strip() else {}
            if status.get("groups") and wanted(status):
                return status
            last = "" if status.get("groups") else result.output or result.remarks
            await asyncio.sleep(POLL)
        raise DemoFailed(f"{otherwise} after {SETTLE_TIMEOUT:.0f} s\n{last}".strip())

    @staticmethod
    def _owner(status: dict[str, Any]) -> tuple[str | None, str]:
        (group,) = status["groups"]
        return group["owner"], group["phase"]

    def _promise(self, text: str, seen: str, kept: bool) -> None:
        self.outcome.promises.append(Promise(text, seen, kept))
