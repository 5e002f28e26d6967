"""A host's management board reports heat, and its group leaves: real services and a real IPMI
simulator."""

import asyncio
import json
import os
from pathlib import Path

import pytest

from holdfast.clock import wall_time
from tests.support.boards import HOT, ipmi_board
from tests.support.cluster_fixture import running
from tests.support.follower import event
from tests.support.policy_cluster import Policy, PolicyCluster

pytestmark = pytest.mark.chaos

INTERVAL = 0.2
"""Boards are read every 20 s then, and a precaution waits for 6 s."""


async def test_the_groups_leave_an_overheating_host_one_after_the_other(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    others = os.environ["HOLDFAST_DISABLED_PROBES"].replace("bmc", "")
    monkeypatch.setenv("HOLDFAST_DISABLED_PROBES", others)
    async with ipmi_board(tmp_path) as board:
        options = ", ".join(f"{k} = {json.dumps(v)}" for k, v in board.device.options.items())

        def with_board(text: str) -> str:
            device = (
                f'[[nodes.alpha.fence]]\nagent = "{board.device.agent}"\n'
                f'options = {{ {options} }}\nsecret_file = "{board.device.secret_file}"\n\n'
            )
            text = text.replace("[nodes.beta]", f"{device}[nodes.beta]")
            return f"{text}interval = {INTERVAL}\n"

        made = PolicyCluster(tmp_path / "c", Policy("side", ("alpha", "beta")), also=with_board)
        async with running(made) as cluster:
            for group in ("ledger", "side"):
                if (await cluster.of(group)).owner != "alpha":
                    await cluster.command("switchover", group, "--to", "alpha")
            await cluster.all_run("alpha", "ledger", "side")
            began = wall_time()
            async with cluster.observed() as ledger:
                board.heat(HOT)
                await cluster.runs(180, ledger="beta", side="beta")
                assert await asyncio.to_thread(ledger.wait_acknowledged, 20, 30)
            for group in ("ledger", "side"):
                await cluster.seen("move_completed", since=began, group=group, node="beta")

            signal = await cluster.seen(
                "health_signal", since=began, object="CPU Temp", state="failed"
            )
            seen = sorted(cluster.follower.since(began), key=lambda one: one.envelope.time)
            (diagnosis,) = filter(event("cause_diagnosed"), seen)
            assert diagnosis.data["cause"] == "hardware_failing"
            assert diagnosis.envelope.causationid == signal.envelope.id
            steps = list(filter(event("decision_made", "move_completed"), seen))
            assert [one.name for one in steps] == ["decision_made", "move_completed"] * 2
            for decision in steps[::2]:
                assert decision.data["rule"] == "host_failing"
                assert decision.envelope.causationid == diagnosis.envelope.id
            await cluster.audit()
