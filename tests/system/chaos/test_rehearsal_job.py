"""`holdfast rehearse` on a whole cluster, whose ledger lies on a replicated volume."""

import asyncio
import json
import signal
import tempfile
from pathlib import Path

import msgspec
import pytest
import pytest_asyncio

from holdfast.bus import subjects
from holdfast.clock import wall_time
from holdfast.console.provision import credentials
from holdfast.console.rehearsing import rehearse
from holdfast.console.sandbox.demo.processes import ask
from holdfast.wire import Refused
from holdfast.wire.rehearsals import FollowRequest, Progress, RehearseRequest
from tests.support.cluster import GROUP
from tests.support.cluster_fixture import running
from tests.support.config_author import Operator
from tests.support.rehearsing import (
    CAN_REHEARSE,
    NEEDS,
    RUN_STEP,
    leftovers,
    nothing_left,
    reaching,
    standby,
)
from tests.support.volume_cluster import VolumeCluster
from tests.support.waiting import until

pytestmark = [
    pytest.mark.asyncio(loop_scope="module"),
    pytest.mark.chaos,
    pytest.mark.skipif(not CAN_REHEARSE, reason=NEEDS),
]

PLACES = ("alpha", "beta", "witness")
SECRET = "password=s3cret"
STEPS = ["prepare", "build the sandbox", "start web", RUN_STEP, "clean up"]


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def cluster(tmp_path_factory):
    """The ledger first reads a file of its node, `cluster.programs / NODE`, if there is one."""
    made = VolumeCluster(tmp_path_factory.mktemp("r"))
    # Not in /tmp, of which a rehearsal has its own.
    with tempfile.TemporaryDirectory(dir="/var/lib", prefix="holdfast-test-") as programs:
        made.programs, config = Path(programs), made.folder / "cluster.toml"
        script = f'[ ! -e {programs}/{{node}} ] || . {programs}/{{node}}; exec "$0" "$@"'
        text = config.read_text().replace("command = [", f"command = ['sh', '-c', '{script}', ")
        config.write_text(text)
        credentials.initialise(made.local.cluster, made.local.secrets, tls=True)
        async with running(made):
            await made.in_sync()
            yield made


def standing(cluster, node):
    (report,) = cluster._pulses[node].groups
    return report.rehearsal


async def reported(cluster, node, outcome):
    cluster._pulses.clear()
    await until(
        lambda: node in cluster._pulses and (one := standing(cluster, node)) and not one.running
    )
    assert standing(cluster, node).outcome == outcome


async def command(cluster, *options):
    return await ask(cluster.holdfast("rehearse", GROUP, *options), timeout=120)


async def test_it_passes_fails_or_cannot_and_no_output_is_recorded(cluster):
    owner, node, before = await cluster.owner(), await standby(cluster), await cluster.group()
    async with cluster.observed() as ledger:
        assert await asyncio.to_thread(ledger.wait_acknowledged, 5, 30)
        done = await command(cluster, "--json", "--run", "echo password=s3$(echo cret); exit 3")
        result = done.json()
        assert (done.code, result["outcome"], result["node"]) == (1, "passed", node), done
        assert result["ran"] == {"exit_code": 3, "output": f"{SECRET}\n"}
        assert f"{node}: start web" in done.remarks
        assert leftovers(cluster, node) == []
        await reported(cluster, node, "passed")

        (cluster.programs / node).write_text(f"printf '[red]{SECRET}\\033[2J\\n'; exit 1")
        done = await command(cluster, "--on", node)
        (cluster.programs / node).unlink()
        assert done.code == 1, done
        assert done.output.startswith(f"failed: ledger on {node}, at `")
        assert f"  | [red]{SECRET}\\u001b[2J\n" in done.output
        assert "\ncure: " in done.output
        assert leftovers(cluster, node) == []
        await reported(cluster, node, "failed")
        assert SECRET.encode() not in msgspec.json.encode(cluster._pulses[node])

        done = await command(cluster, "--on", owner)
        assert (done.code, done.output.splitlines()[0]) == (
            2,
            f"cannot be rehearsed: ledger runs on {owner}",
        )
        assert (await rehearse(cluster.operator, GROUP, owner)).result.outcome == "cannot"
        done = await command(cluster)
        assert (done.code, done.output[:7]) == (0, "passed:"), done
    assert (await cluster.group()).epoch == before.epoch
    assert SECRET not in json.dumps([seen.data for seen in cluster.follower.seen])
    await cluster.audit()


async def test_only_an_operators_signature_begins_or_follows_one(cluster):
    node, began = await standby(cluster), wall_time()
    signers = {"only signed requests": None}
    for user, said in (("failover_decider", "no operator's"), ("web", "the page offers")):
        bus = await cluster.local.connect(f"{user}@witness")
        signers[said] = bus.signer
        await bus.close()
    for said, signer in signers.items():
        for request in (
            RehearseRequest(group=GROUP, run="true", operator="ann"),
            FollowRequest(rehearsal="1", operator="ann"),
        ):
            reply = await cluster.operator.signing_with(signer).request(
                subjects.recovery_admin(node), request, Progress | Refused, timeout=30
            )
            assert said in reply.reason
    await cluster.seen("message_rejected", since=began)
    started = [one for one in cluster.follower.seen if one.name == "rehearsal_started"]
    assert not [one for one in started if one.envelope.time > began]


async def test_ctrl_c_ends_it_and_the_next_one_has_its_turn(cluster):
    node, began = await standby(cluster), wall_time()
    process = await asyncio.create_subprocess_exec(
        *cluster.holdfast("rehearse", GROUP, "--run", "sleep 600"), stderr=asyncio.subprocess.PIPE
    )
    async with asyncio.timeout(120):
        while RUN_STEP.encode() not in (line := await process.stderr.readline()):
            assert line
        second = await reaching(cluster, node, f"wait: {node} is rehearsing", run="")
        process.send_signal(signal.SIGINT)
        await process.communicate()
    assert process.returncode == 130
    ended = await cluster.seen("rehearsal_finished", since=began, outcome="interrupted")
    assert "cancelled it" in ended.data["reason"]
    assert (await second).exit_code == 0
    assert leftovers(cluster, node) == []


async def test_a_timeout_cancels_the_rehearsal(cluster):
    node, began = await standby(cluster), wall_time()
    done = await command(cluster, "--run", "sleep 600", "--timeout", "15s", "--json")
    assert (done.code, json.loads(done.output)["reason"]) == (2, "no result within 15 s")
    ended = await cluster.seen("rehearsal_finished", since=began, outcome="interrupted")
    assert "cancelled it" in ended.data["reason"]
    await nothing_left(cluster, node)


async def test_the_owner_loses_power_and_no_acknowledged_write_is_lost(cluster):
    lost, node = await cluster.owner(), await standby(cluster)
    await cluster.lead_from("witness")
    await cluster.keep_streams_off(lost)
    async with cluster.observed() as ledger:
        rehearsal = await reaching(cluster, node, RUN_STEP)
        assert await asyncio.to_thread(ledger.wait_acknowledged, 20, 30)
        await cluster.kill_host(lost)
        await cluster.wait_active(on=node)
        assert await asyncio.to_thread(ledger.wait_acknowledged, 20, 30)
        result = (await rehearsal).result
        assert (result.outcome, result.reason) == (
            "interrupted",
            f"{node} was ordered to start ledger",
        )
        await nothing_left(cluster, node)
        await cluster.local.place(lost).start()
        await cluster.in_sync()
    await cluster.healthy()
    await cluster.audit()


@pytest.mark.parametrize(
    ("fault", "step"),
    [*((fault, step) for fault in ("kill", "power cut") for step in STEPS), ("stop", RUN_STEP)],
)
async def test_nothing_is_left_and_the_last_result_stays(cluster, fault, step):
    node = await standby(cluster)
    await cluster.in_sync()
    if not (last := standing(cluster, node)) or last.outcome != "passed":
        assert (await rehearse(cluster.operator, GROUP, node)).exit_code == 0
    if fault == "power cut":
        await cluster.lead_from("witness")
        await cluster.keep_streams_off(node)
    began = wall_time()
    rehearsal = await reaching(cluster, node, step, "" if step == "clean up" else "sleep 600")
    if step == RUN_STEP:
        assert all(part in str(leftovers(cluster, node)) for part in (".view-", ".slice", "/run/"))
    if fault == "power cut":
        await cluster.kill_host(node)
        await cluster.local.place(node).start()
    else:
        how = signal.SIGKILL if fault == "kill" else signal.SIGTERM
        await cluster.restarted(node, "recovery", cluster.send(node, "recovery", how))
    outcome = (await rehearsal).result.outcome
    assert outcome == "interrupted" or step == "clean up"
    await cluster.healthy()
    await cluster.seen("rehearsal_finished", since=began)
    await nothing_left(cluster, node)
    await reported(cluster, node, "passed")


async def test_a_schedule_rehearses_on_the_standby_without_what_is_left_out(cluster):
    await cluster.in_sync()
    code, said = await cluster.command("switchover", GROUP)  # to the node that has a fresh pass
    assert code == 0, said
    node = await standby(cluster)
    text = (cluster.folder / "cluster.toml").read_text()
    keys = 'rehearse_every = "1m"\nrehearse_without = ["web/http-2"]\n'
    text = text.replace("[groups.ledger]\n", f"[groups.ledger]\n{keys}")
    assert await Operator(cluster, cluster.folder).applies(text) == 0
    started = await cluster.seen("rehearsal_started", trigger="schedule", node=node)
    done = await cluster.seen("rehearsal_finished", since=started.envelope.time)
    assert done.data["outcome"] == "passed", done
    assert "web/http-2 (`rehearse_without`)" in done.data["untried"]
    await nothing_left(cluster, node)
    await cluster.audit()
