"""A machine that goes down, as its recovery service lives it: groups first, then the service."""

import asyncio
import os
import signal
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from holdfast.bus.bus import Bus
from holdfast.events.hands import GroupStopped, RecoveryStarted, ResourceStopped
from holdfast.local import shutdown
from tests.support.buses import MakeBus
from tests.support.nats import NatsServer
from tests.support.recovery_host import BOOT, Host, host, workloads
from tests.support.waiting import until

pytestmark = pytest.mark.slow

GROUPS = """
[groups.web]
nodes = ["alpha", "beta"]
[groups.web.resources.disk]
kind = "process"
command = ["sleep", "1000"]
environment = {{ TEST_FOLDER = "{folder}" }}
[groups.web.resources.server]
kind = "process"
command = ["sleep", "1000"]
environment = {{ TEST_FOLDER = "{folder}" }}
after = ["disk"]
"""


@pytest.fixture
async def bus(nats_server: NatsServer, make_bus: MakeBus) -> Bus:
    return await make_bus([nats_server])


@pytest.fixture
async def alpha(
    bus: Bus, nats_server: NatsServer, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> AsyncIterator[Host]:
    """Its group runs; the machine goes down once `going-down` names its boot."""
    monkeypatch.setenv(shutdown.VARIABLE, str(tmp_path / "going-down"))
    folder = tmp_path / "alpha"
    async with host(bus, nats_server, folder, GROUPS.format(folder=folder)) as alpha:
        await alpha.done("start", 1, "start")
        await alpha.group("active")
        yield alpha


def goes_down(alpha: Host, boot: str = BOOT) -> None:
    (alpha.folder.parent / "going-down").write_text(boot)


def promised(alpha: Host) -> list[str]:
    """The voters that still keep their promise to this boot."""
    voters = alpha.voters.states.items()
    return [name for name, state in voters if "node/alpha" in state.promised_until]


async def ended_with_the_machine(alpha: Host) -> None:
    """The shutdown ends a process; the monitor says so, and the hands understand."""
    os.kill(await alpha.pid(), signal.SIGKILL)
    said = asyncio.create_task(alpha.failed())
    await alpha.group("stopped")
    said.cancel()


async def test_groups_stop_in_order_before_the_service_ends(alpha: Host) -> None:
    goes_down(alpha)
    assert await alpha.end(signal.SIGTERM) == 0
    assert workloads(alpha.folder) == []
    stopped = [e.subject.rpartition("/")[2] for e in alpha.all(ResourceStopped)]
    assert stopped == ["server", "disk"]
    last = alpha.pulses[-1]
    assert last.leaving
    assert [(one.state, one.epoch, one.resumable) for one in last.groups] == [("stopped", 1, True)]
    assert not promised(alpha), "its next boot need not wait for the old lease"


async def test_the_end_of_the_service_alone_is_no_shutdown(alpha: Host) -> None:
    goes_down(alpha, "the boot before")
    before = workloads(alpha.folder)
    assert await alpha.end(signal.SIGTERM) == 0
    assert workloads(alpha.folder) == before
    assert not any(pulse.leaving for pulse in alpha.pulses)
    assert len(promised(alpha)) == 3, "what runs on needs the lease"


async def test_what_the_shutdown_ended_before_us_is_not_started_again(alpha: Host) -> None:
    goes_down(alpha)
    await ended_with_the_machine(alpha)
    await alpha.event(GroupStopped)
    assert alpha.all(RecoveryStarted) == []
    assert alpha.pulses[-1].leaving


async def test_a_shutdown_that_is_called_off_ends_the_farewell(alpha: Host) -> None:
    goes_down(alpha)
    await ended_with_the_machine(alpha)
    (alpha.folder.parent / "going-down").unlink()
    await until(lambda: not alpha.pulses[-1].leaving)
    assert (await alpha.done("start", 2, "again")).error == ""
    assert workloads(alpha.folder) != []
