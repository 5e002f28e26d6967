"""A cluster at the upper bounds starts, answers, restarts a program, and survives a lost host."""

import asyncio
import json
import os
import signal
import sys
from collections import Counter
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import Any

import pytest

from holdfast.bus import subjects
from holdfast.bus.bus import Bus, BusError
from holdfast.bus.decoding import LOSSES
from holdfast.clock import monotonic
from holdfast.console.sandbox.local_cluster import LocalCluster
from holdfast.probes import ProbeName
from holdfast.wire import StatusReply, StatusRequest
from tests.support.follower import Follower, event
from tests.support.largest import GROUPS, NODES, RESOURCES, Size, cluster_text

SIZES = {
    "volumes": Size(nodes=2, witnesses=1, voters=3, copies=2, resources=5),
    "resources": Size(nodes=2, witnesses=1, voters=3, copies=2),
    "machines": Size(volumes=0, resources=1, group_nodes=2),
    "everything": Size(),
    "small": Size(nodes=2, witnesses=1, voters=3, copies=2, groups=8, volumes=8, resources=3),
}
"""Each of the first three has some of the bounds. Two cores carry `volumes`, the default."""
PATIENCE = 900.0


@pytest.mark.timeout(4 * PATIENCE)
@pytest.mark.parametrize("name", os.environ.get("SIZES", "volumes").split())
async def test_the_cluster_works(name: str, tmp_path_factory: pytest.TempPathFactory) -> None:
    size, folder = SIZES[name], tmp_path_factory.mktemp("c")
    async with _running(size, folder) as (cluster, bus, events):
        await _all_run(bus, lambda _: True)
        status = json.loads(await _holdfast(cluster, "status", "--json"))
        assert (len(status["groups"]), len(status["nodes"])) == (size.groups, size.nodes)
        assert len(status["volumes"]) == size.volumes * size.copies
        assert json.loads(await _holdfast(cluster, "whatif", "stop", GROUPS[0], "--json"))
        await _restart_a_program(size, events)

        await cluster.place(NODES[0]).kill()
        reply = await _all_run(bus, lambda owner: owner != NODES[0])
        await _restart_a_program(size, events)

        probes = {one.probe for node in reply.nodes for one in node.signals}
        assert not probes & {ProbeName.MESSAGES, ProbeName.WATCHING}
        rejected = [one.data for one in events.seen if one.name == "message_rejected"]
        assert not [one for one in rejected if one["kind"] in LOSSES]
        starts = Counter(one.service for one in events.seen if one.name == "service_started")
        assert set(starts.values()) == {1}, starts


@asynccontextmanager
async def _running(size: Size, folder: Path) -> AsyncIterator[tuple[LocalCluster, Bus, Follower]]:
    async with await asyncio.start_server(
        lambda _, writer: writer.close(), "127.0.0.1", backlog=4096
    ) as checked:
        port, config = checked.sockets[0].getsockname()[1], folder / "cluster.toml"
        config.write_text(cluster_text(size, folder, net="127.58.1.", check_port=port))
        async with LocalCluster(config, folder / "state", on_report=_say) as cluster:
            await cluster.ready(PATIENCE)
            bus = await cluster.connect("operator")
            events = Follower(bus)
            try:
                await events.open()
                yield cluster, bus, events
            finally:
                await events.close()
                await bus.close()
                await asyncio.gather(*(place.kill() for place in cluster.places.values()))


async def _all_run(bus: Bus, may_own: Callable[[str | None], bool]) -> StatusReply:
    deadline = monotonic() + PATIENCE
    while monotonic() < deadline:
        with suppress(BusError):
            ask = (subjects.admin("decider"), StatusRequest(brief=True), StatusReply)
            reply = await bus.request(*ask, timeout=10)
            _say(f"groups: {dict(Counter((one.phase, one.reported) for one in reply.groups))}")
            if all(one.runs and may_own(one.owner) for one in reply.groups):
                return reply
        await asyncio.sleep(5)
    raise AssertionError(f"not every group runs after {PATIENCE:.0f} s")


async def _restart_a_program(size: Size, events: Follower) -> None:
    """Kill the last program of the last group, and wait for its successor."""
    about: dict[str, Any] = {
        "group": GROUPS[size.groups - 1],
        "resource": RESOURCES[size.resources - 1],
    }
    started = event("resource_started", **about)
    await events.next(started, since="", timeout=PATIENCE, what="its start")
    last = max(filter(started, events.seen), key=lambda one: one.envelope.time)
    os.kill(int(last.data["instance"].partition(":")[0]), signal.SIGKILL)
    _say("a program is killed")
    recovered = event("recovery_succeeded", group=about["group"])
    await events.next(recovered, since=last.envelope.time, timeout=PATIENCE, what="its restart")
    _say("it runs again")


async def _holdfast(cluster: LocalCluster, *arguments: str) -> bytes:
    command = [sys.executable, "-m", "holdfast.console", *arguments, "--state", str(cluster.state)]
    process = await asyncio.create_subprocess_exec(*command, stdout=asyncio.subprocess.PIPE)
    output, _ = await process.communicate()
    _say(f"{arguments[0]}: exit code {process.returncode}, {len(output)} bytes")
    assert process.returncode in (0, 1), output
    return output


def _say(text: str) -> None:
    sys.stdout.write(f"{monotonic():.0f} {text}\n")
    sys.stdout.flush()
