"""What every kind must do, with the real thing and a real recovery service."""

import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from holdfast.bus import subjects
from holdfast.wire import PreflightReply, PreflightRequest
from tests.support.buses import MakeBus
from tests.support.kind_parts import PARTS, Part
from tests.support.nats import NatsServer
from tests.support.recovery_host import BOOT, PATIENCE, Host, host
from tests.support.waiting import until

pytestmark = pytest.mark.slow

GROUP = """
[groups.web]
nodes = ["alpha", "beta"]
[groups.web.resources.server]
kind = "{kind}"
{section}
"""


@pytest.fixture(params=PARTS)
def kind(request: pytest.FixtureRequest) -> str:
    return str(request.param)


@pytest.fixture
def part(kind: str, tmp_path: Path) -> Iterator[Part]:
    with PARTS[kind](tmp_path) as made:
        yield made


async def settled(alpha: Host) -> str:
    """The group's state, once recovery has looked."""
    final = ("active", "stopped", "failed")
    await until(
        lambda: bool(alpha.pulses) and alpha.pulses[-1].groups[0].state in final, within=PATIENCE
    )
    return alpha.pulses[-1].groups[0].state


async def test_a_life(
    kind: str, part: Part, nats_server: NatsServer, make_bus: MakeBus, tmp_path: Path
) -> None:
    """Each order twice, killed from outside, recovery restarted meanwhile, and the lease lost."""
    groups = GROUP.format(kind=kind, section=part.section)
    async with host(
        await make_bus([nats_server]), nats_server, tmp_path, groups, profile="tolerant"
    ) as alpha:
        assert (await alpha.done("start", 1, "a")).error == ""
        first = part.runs()
        assert first
        assert (await alpha.done("start", 1, "a")).error == ""
        assert part.runs() == first, "a second start changes nothing"
        part.kill()
        for intent in "cd":
            assert (await alpha.done("stop", 1, intent)).error == ""
            assert part.runs() == ""

        assert (await alpha.done("start", 2, "e")).error == ""
        second = part.runs()
        assert second
        alpha.kill()
        alpha.start()
        assert await settled(alpha) == "active"
        assert part.runs() == second, "it is adopted, not restarted"
        await alpha.leased()
        alpha.voters.silent = set(alpha.voters.states)
        await until(lambda: part.runs() == "", within=2 * PATIENCE, what="end with the lease")


async def test_a_stop_is_confirmed_by_the_kernel(kind, part, nats_server, make_bus, tmp_path):
    """Also when the manager has lost sight of the resource while recovery was away."""
    if kind in ("command", "ocf") and os.geteuid() != 0:
        pytest.skip("needs root: a control group finds the detached daemon, and the agent uses su")
    groups = GROUP.format(kind=kind, section=part.deception.section or part.section)
    async with host(
        await make_bus([nats_server]), nats_server, tmp_path, groups, profile="tolerant"
    ) as alpha:
        assert (await alpha.done("start", 1, "a")).error == ""
        await until(part.deception.ready, within=PATIENCE)
        alpha.kill()
        left = part.deception.begin()
        assert left()
        alpha.start()
        assert await settled(alpha) == "active"
        assert (await alpha.done("stop", 1, "b")).error == ""
        assert not left()


@pytest.mark.chaos
async def test_recovery_is_killed_in_the_middle_of_a_start(
    kind: str, part: Part, nats_server: NatsServer, make_bus: MakeBus, tmp_path: Path
) -> None:
    """And a boot later it is begun by hand, where it must not run."""
    groups = GROUP.format(kind=kind, section=part.section)
    async with host(
        await make_bus([nats_server]), nats_server, tmp_path, groups, profile="tolerant"
    ) as alpha:
        assert (await alpha.order("start", 1, "a")).accepted
        alpha.kill()
        alpha.start()
        await settled(alpha)
        assert (await alpha.done("stop", 1, "b")).error == ""
        assert part.runs() == ""

        alpha.kill()
        if part.begin is not None:
            part.begin()
            assert part.runs()
        alpha.start(boot="boot-2")
        if kind == "volume":
            alpha.start_storage("boot-2")
        await alpha.group("stopped")
        assert part.runs() == ""


@pytest.mark.chaos
async def test_what_the_node_lacks_is_named_and_is_no_failed_stop(
    kind, part, nats_server, make_bus, tmp_path
):
    if not part.absent:
        pytest.skip("the storage service tells of a volume that is not there")
    bus, groups = await make_bus([nats_server]), GROUP.format(kind=kind, section=part.absent)
    async with host(bus, nats_server, tmp_path, groups, profile="tolerant") as alpha:
        look = PreflightRequest(group="web", node="alpha", boot=BOOT, thorough=True, idle=True)
        found = await bus.request(
            subjects.command("alpha", "recovery"), look, PreflightReply, timeout=30
        )
        assert "nothing" in found.unable + "".join(found.obstacles)
        assert (await alpha.done("start", 1, "a")).error
        assert (await alpha.done("stop", 1, "b")).error == ""
