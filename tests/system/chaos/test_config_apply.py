"""A new configuration on a real cluster: every place takes it over, and nothing else notices."""

import asyncio
import contextlib
import json
import signal
import socket
from collections.abc import AsyncIterator
from datetime import UTC, datetime
from pathlib import Path

import pytest
import pytest_asyncio
from rich.console import Console

from holdfast.applied.signed import sign
from holdfast.applied.stored import FILE, Home
from holdfast.client import configurations
from holdfast.clock import wall_time
from holdfast.console.commands.config_apply import apply, edit, rollback
from holdfast.console.commands.config_history import show
from holdfast.console.commands.config_plan import plan_
from holdfast.console.commands.group import start, stop
from holdfast.console.commands.status import status as show_status
from holdfast.console.config.sending import send
from holdfast.console.config.validation import read_new
from holdfast.console.sandbox.demo.processes import run
from holdfast.wire import Refused, StatusReply
from holdfast.wire.configurations import AppliedReply, ApplyRequest
from tests.support.cluster import RunningCluster
from tests.support.cluster_fixture import running
from tests.support.config_author import Operator, pid_of_ledger, runs
from tests.support.follower import event
from tests.support.nats import free_ports
from tests.support.policy_cluster import QUIET
from tests.support.waiting import until

pytestmark = [pytest.mark.asyncio(loop_scope="module"), pytest.mark.chaos]

SERVICES = ("recovery", "monitor", "failover_decider", "storage_replication")
FAILS_WITHIN = 8.0
"""Seconds in which a monitor that has just started fails what does not answer."""
API = """
# The api: ask Ann before you change it.
[groups.api]
nodes = ["beta", "alpha"]
[groups.api.resources.program]
kind = "process"
command = ["/bin/sleep", "{seconds}"]
"""

VOLUME = """
[volumes.depot]
driver = "replicated"
size = "8MiB"
[volumes.depot.members]
alpha = {{ path = "{folder}/alpha.raw", port = {port} }}
beta = {{ path = "{folder}/beta.raw", port = {port} }}
[groups.depot]
nodes = ["beta", "alpha"]
[groups.depot.resources.store]
kind = "volume"
volume = "depot"
"""


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def cluster(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[RunningCluster]:
    quiet = QUIET.replace("= 1000\n", "= 100\n")  # `apply` takes no more than 100 percent
    async with running(RunningCluster(tmp_path_factory.mktemp("apply"), extra=quiet)) as started:
        yield started


@pytest.fixture
def ann(cluster: RunningCluster, tmp_path: Path) -> Operator:
    return Operator(cluster, tmp_path)


def services(cluster: RunningCluster) -> dict[tuple[str, str], int]:
    return {
        (host, name): cluster.pid(host, name) for host in ("alpha", "beta") for name in SERVICES
    }


async def test_a_group_is_added_changed_and_removed_while_another_one_runs(
    cluster: RunningCluster, ann: Operator, capsys: pytest.CaptureFixture[str]
) -> None:
    before, pid, began = services(cluster), await pid_of_ledger(cluster), wall_time()
    async with cluster.observed():
        text = ann.own + API.format(seconds=1001)
        assert await plan_(ann.writes(text), which=ann.which) == 0
        said = capsys.readouterr().out
        assert "- starts api on beta" in said
        assert "- moves nothing, fences nothing" in said
        assert not [s for s in cluster.follower.since(began) if event("decision_made")(s)]

        assert await ann.applies(text, reason="the new api") == 0
        assert "in use on alpha, beta after" in capsys.readouterr().out
        status = await cluster.status_where(lambda _: True, "a leader")
        assert [(one.owner, one.reported) for one in status.groups if one.group == "api"] == [
            ("beta", "active")
        ], "it returns when the group runs"
        assert (await configurations.fetch(cluster.operator, 1)).text == ann.own.encode(), (
            "for a rollback"
        )
        applied = await cluster.seen("configuration_applied", since=began, added=["api"])
        assert applied.data["reason"] == "the new api"
        first = await ann.pid()

        changed = ann.own + API.format(seconds=1002)
        assert await ann.applies(changed) == 0
        assert "- changes api at its next start, not now" in capsys.readouterr().out
        assert await ann.pid() == first
        assert await ann.applies(changed, restart=("api",)) == 0
        second = await ann.pid()
        assert runs(second) == "/bin/sleep 1002"
        assert not runs(first)

        assert await ann.applies(ann.own) == 1, "it runs still"
        assert "holdfast stop api" in capsys.readouterr().out
        assert await stop("api", which=ann.which) == 0
        assert await ann.applies(ann.own) == 0
        await cluster.wait_active()
    assert await pid_of_ledger(cluster) == pid
    assert services(cluster) == before, "no service was restarted"
    await cluster.healthy()


async def test_it_goes_back_and_the_comments_are_as_they_were(
    cluster: RunningCluster, ann: Operator, capfdbinary: pytest.CaptureFixture[bytes]
) -> None:
    text = ann.own + API.format(seconds=1003)
    assert await ann.applies(text) == 0
    assert b"- leaves api stopped, as before" in capfdbinary.readouterr().out
    assert await start("api", which=ann.which) == 0, "it had been stopped by an operator"
    assert await stop("api", which=ann.which) == 0
    assert await ann.applies(ann.own) == 0
    assert await rollback(yes=True, which=ann.which) == 0
    capfdbinary.readouterr()
    assert await show(which=ann.which) == 0
    assert capfdbinary.readouterr().out == text.encode()
    assert (await ann.api("held")).stopped_by_operator
    assert await ann.applies(ann.own) == 0


async def test_of_two_who_apply_at_once_one_is_told_of_the_other(
    cluster: RunningCluster, ann: Operator
) -> None:
    now = await configurations.fetch(cluster.operator)
    requests = [
        ApplyRequest(
            configuration=sign(
                cluster.local.secrets / "operator" / "operator.nk",
                f"{ann.own}# by {name}\n".encode(),
                cluster=cluster.local.cluster.cluster.name,
                number=now.latest + 1,
                replaces=now.digest,
                operator=name,
                reason=f"{name} is first",
                now=datetime.now(UTC),
            )
        )
        for name in ("ann", "bob")
    ]
    replies = await asyncio.gather(
        *(configurations.apply(cluster.operator, one) for one in requests)
    )
    (taken,) = [one for one in replies if isinstance(one, AppliedReply)]
    (refused,) = [one for one in replies if isinstance(one, Refused)]
    assert "is first" in refused.reason
    after = await configurations.fetch(cluster.operator)
    assert after.number == taken.number == now.latest + 1
    assert after.history[0].operator in refused.reason


async def test_a_place_that_was_away_gets_it_and_a_killed_service_still_has_it(
    cluster: RunningCluster, ann: Operator, capsys: pytest.CaptureFixture[str]
) -> None:
    pid, owner = await pid_of_ledger(cluster), await _owner(cluster)
    await cluster.keep_streams_off("witness")
    await cluster.local.place("witness").stop()
    rehearsed = ann.own.replace("[groups.ledger]\n", '[groups.ledger]\nrehearse_every = "7d"\n')
    assert rehearsed != ann.own
    assert await ann.applies(rehearsed) != 0, "the witness may be of a version without that key"
    assert "witness does not answer" in capsys.readouterr().out
    typo = ann.own.replace("/healthz", "/healthy")
    assert typo != ann.own
    assert await ann.applies(typo) == 0
    number = (await configurations.fetch(cluster.operator)).number
    home = Home(state=cluster.local.place("witness").state, secrets=Path())
    kept = home.read()
    assert kept is None or kept.configuration.number < number
    await cluster.local.place("witness").start()
    await until(
        lambda: (now := home.read()) is not None and now.configuration.number == number,
        within=30.0,
        what="the witness has it",
    )
    for service in ("recovery", "failover_decider", "monitor"):
        old = cluster.send(owner, service, signal.SIGKILL)
        await cluster.restarted(owner, service, old)

    def well(status: StatusReply) -> bool:
        return all(one.configuration == number and one.lease_valid for one in status.nodes)

    await cluster.status_where(well, "every node has it again")
    await asyncio.sleep(FAILS_WITHIN)
    assert await pid_of_ledger(cluster) == pid, "a check with a typo is not for what runs"
    assert runs(pid)
    assert await ann.applies(ann.own) == 0


async def test_a_place_without_room_says_so_and_gets_it_when_there_is_some(
    cluster: RunningCluster, ann: Operator, capsys: pytest.CaptureFixture[str]
) -> None:
    state = cluster.local.place("alpha").state
    (state / f"{FILE}.new").mkdir()
    assert await ann.applies(ann.own + "# another\n") == 1
    assert "not everywhere" in capsys.readouterr().out
    await until_said(ann, "cannot be kept here", capsys)
    (state / f"{FILE}.new").rmdir()
    number = (await configurations.fetch(cluster.operator)).number
    await cluster.status_where(
        lambda status: all(one.configuration == number for one in status.nodes), "alpha has it"
    )


async def test_what_cannot_be_applied_changes_nothing(
    cluster: RunningCluster, ann: Operator, capsys: pytest.CaptureFixture[str]
) -> None:
    before = (await configurations.fetch(cluster.operator)).number
    assert await ann.applies(ann.own + '[witnesses.other]\naddress = "127.0.0.9"\n') == 1
    assert "holdfast witness add" in capsys.readouterr().out
    missing = '[[nodes.beta.fence]]\nagent = "fence_not_installed"\n'
    assert await ann.applies(ann.own + missing) == 1
    assert "refused: witness: fence_not_installed is missing" in capsys.readouterr().out
    half = ann.writes(ann.own[: ann.own.index("command = [") + 15])
    code, said = await run([*cluster.holdfast("config", "apply"), str(half), "--yes"], timeout=30)
    assert code == 2, said
    assert (await configurations.fetch(cluster.operator)).number == before


async def test_a_stale_copy_is_refused_until_the_present_one_was_seen(
    cluster: RunningCluster, ann: Operator, capfd: pytest.CaptureFixture[str], monkeypatch
) -> None:
    assert await ann.applies(ann.own) == 0
    monkeypatch.setenv(
        "VISUAL",
        """sh -c 'echo "[notifications.channels.x]" >>$0; \
        echo kind=\\"log\\" >>$0'""",
    )
    assert await edit(yes=True, which=ann.which) == 0
    number = (await configurations.fetch(cluster.operator)).number
    assert await ann.applies(ann.own) == 1
    assert "undoes later changes of notifications.channels.x" in capfd.readouterr().out
    assert (await configurations.fetch(cluster.operator)).number == number
    assert await show(which=ann.which) == 0
    assert await ann.applies(ann.own) == 0


@pytest.mark.timeout(600)
async def test_settings_that_need_restarts_are_carried_out_and_resumed(
    cluster: RunningCluster, ann: Operator, capsys: pytest.CaptureFixture[str]
) -> None:
    before, pid = services(cluster), await pid_of_ledger(cluster)
    (port,) = free_ports(1)
    text = ann.own.replace("[cluster]", f"[cluster]\ngroup_port = {port}")
    where, now = ann.which.find(), await configurations.fetch(cluster.operator)
    # As a command leaves it that is interrupted before its first restart.
    assert await send(cluster.operator, where, read_new(ann.writes(text)), now, "", Console())
    await until_said(ann, "must restart to use the applied cluster.group_port", capsys)
    assert await apply(yes=True, which=ann.which) == 0
    assert "- restarts recovery on alpha" in capsys.readouterr().out
    socket.create_connection((where.cluster.nodes["alpha"].address, port), timeout=5).close()
    restarted = {key for key, one in services(cluster).items() if one != before[key]}
    assert restarted == {("alpha", "recovery"), ("beta", "recovery")}
    assert await pid_of_ledger(cluster) == pid
    await cluster.healthy()
    assert await rollback(yes=True, which=ann.which) == 0


async def test_a_new_volume_is_made_and_its_group_starts(
    cluster: RunningCluster, ann: Operator, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    before, began = services(cluster), wall_time()
    volume = VOLUME.format(folder=tmp_path, port=free_ports(1)[0])
    assert await ann.applies(ann.own + volume) == 0
    assert "- makes the volume depot, then starts depot" in capsys.readouterr().out
    await cluster.seen("volume_created", since=began, volume="depot")
    await cluster.status_where(
        lambda status: any(
            (one.group, one.reported) == ("depot", "active") for one in status.groups
        ),
        "the depot runs",
    )
    assert services(cluster) == before, "no service was restarted"
    await cluster.local.place("alpha").stop()
    await cluster.local.place("alpha").start()
    number = (await configurations.fetch(cluster.operator)).number
    await cluster.healthy()
    status = await cluster.status_where(lambda _: True, "a leader")
    assert [one.configuration for one in status.nodes] == [number, number], "it outlives a reboot"


async def test_the_record_proves_it_and_a_replay_is_exact(cluster: RunningCluster) -> None:
    await cluster.healthy()
    await cluster.audit()
    code, said = await run(cluster.holdfast("audit", "replay", "--json"), timeout=120)
    assert code == 0, json.loads(said) if said.startswith("{") else said


async def _owner(cluster: RunningCluster) -> str:
    status = await cluster.status_where(lambda _: True, "a leader")
    return next(one.owner or "" for one in status.groups if one.group == "ledger")


async def until_said(ann: Operator, words: str, capsys: pytest.CaptureFixture[str]) -> None:
    async with asyncio.timeout(30.0):
        while True:
            capsys.readouterr()
            with contextlib.suppress(Exception):
                await show_status(which=ann.which)
            if words in " ".join(capsys.readouterr().out.split()):
                return
            await asyncio.sleep(0.2)
