"""What other programs are told of a real cluster: pagers, load balancers, commands, readers."""

import asyncio
import urllib.error
import urllib.request
from collections.abc import AsyncIterator
from pathlib import Path

import msgspec
import pytest
import pytest_asyncio

from holdfast.bus import subjects
from holdfast.bus.bus import BusError
from holdfast.clock import wall_time
from holdfast.console.sandbox.demo.processes import run
from holdfast.events.sentences import seconds
from tests.support.cluster import GROUP, HOSTS, RunningCluster, eventually
from tests.support.cluster_fixture import running
from tests.support.follower import event
from tests.support.nats import free_ports
from tests.support.waiting import until

pytestmark = pytest.mark.asyncio(loop_scope="module")

INCIDENTS = event("incident_opened", "incident_updated", "incident_resolved")
TELL = ["sh", "-c", 'echo "$*" >>"$0"']


class Told(RunningCluster):
    """It answers load balancers, and runs a command at each change of role."""

    def __init__(self, folder: Path) -> None:
        (self.port,) = free_ports(1)
        self.roles = folder / "roles"
        command = msgspec.json.encode([*TELL, str(self.roles)]).decode()

        def edit(text: str) -> str:
            text = text.replace("[cluster]\n", f"[cluster]\ngroup_port = {self.port}\n")
            return text.replace(
                "[groups.ledger]\n", f"[groups.ledger]\non_role_change = {command}\n"
            )

        super().__init__(folder, edit=edit)

    async def status_at(self, host: str) -> int:
        """What a load balancer is answered there; 0: nothing."""
        address = self.local.cluster.nodes[host].address
        url = f"http://{address}:{self.port}/groups/{GROUP}"

        def ask() -> int:
            try:
                with urllib.request.urlopen(url, timeout=2) as answer:
                    return int(answer.status)
            except urllib.error.HTTPError as error:
                return error.code
            except OSError:
                return 0

        return await asyncio.to_thread(ask)

    async def active_on(self, host: str, other: int) -> None:
        """Load balancers are sent there, and get the status `other` from the other host."""
        (away,) = {*HOSTS} - {host}

        async def so() -> bool:
            return [await self.status_at(host), await self.status_at(away)] == [200, other]

        await eventually(so, f"load balancers are sent to {host}")

    async def read_as_active_on(self, host: str) -> None:
        """A program that starts now reads that as the last value, which follows the event."""
        reader = await self.local.connect("reader")
        about = f"{subjects.STATE_STREAM}.{subjects.state(f'group/{GROUP}')}"

        async def so() -> bool:
            try:
                raw = (await reader.call(f"$JS.API.DIRECT.GET.{about}", b"", timeout=2.0)).data
            except BusError:  # the stream is choosing a leader
                return False
            told = msgspec.json.decode(raw)["data"] if raw else {}
            return (told.get("state"), told.get("node")) == ("active", host)

        try:
            await eventually(so, f"the last value says that it is active on {host}")
        finally:
            await reader.close()


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def told(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Told]:
    async with running(Told(tmp_path_factory.mktemp("told"))) as cluster:
        yield cluster


async def test_an_orderly_switchover_alarms_nobody(told: Told) -> None:
    old = await told.owner()
    (new,) = {*HOSTS} - {old}
    await told.active_on(old, 503)
    began = wall_time()
    code, said = await run(told.holdfast("switchover", GROUP, "--to", new), timeout=60)
    assert code == 0, said
    await told.active_on(new, 503)
    await told.seen("group_state", since=began, state="active", node=new)
    await told.read_as_active_on(new)
    lines = {f"{GROUP} inactive {old}", f"{GROUP} active {new}"}
    await until(
        lambda: lines <= {*told.roles.read_text().splitlines()[-2:]}, what="the command ran"
    )
    about = [seen for seen in told.follower.since(began) if seen.envelope.group == GROUP]
    assert [str(seen) for seen in about if INCIDENTS(seen)] == []
    assert [str(seen) for seen in about if seen.envelope.severitytext != "info"] == []


async def test_a_lost_host_is_one_incident_and_its_return_is_none(told: Told) -> None:
    lost = await told.owner()
    (other,) = {*HOSTS} - {lost}
    await told.lead_from("witness")
    await told.keep_streams_off(lost)
    began = await told.kill_host(lost)
    opened = await told.seen("incident_opened", since=began, group=GROUP)
    resolved = await told.seen("incident_resolved", since=began, group=GROUP, timeout=60)
    assert opened.data["key"] == resolved.data["key"]
    assert resolved.data["node"] == other
    await told.active_on(other, 0)
    await told.read_as_active_on(other)
    await told.recorded(resolved)
    code, why = await run(told.holdfast("why", opened.data["key"]), timeout=60)
    assert code == 0
    assert f"Outage of {GROUP}: {seconds(resolved.data['lasted'])}" in why
    moved = await told.seen("move_completed", since=began, group=GROUP)
    assert resolved.data["lasted"] == pytest.approx(moved.data["total"], abs=0.5)
    returned = wall_time()
    await told.local.place(lost).start()
    await told.healthy()
    await told.active_on(other, 503)
    about = [seen for seen in told.follower.since(returned) if seen.envelope.group == GROUP]
    assert [str(seen) for seen in about if INCIDENTS(seen)] == []
    assert [str(seen) for seen in about if seen.envelope.severitytext != "info"] == []
    stops = [seen for seen in about if seen.name == "group_stopped"]
    assert all(seen.data["confirmed"] for seen in stops), "it reads like an outage"
