"""A real cluster's failover, as its operator reads it in the mail."""

import json
import re
from pathlib import Path

import pytest

from holdfast.client.notifier import open_troubles
from holdfast.console.sandbox.demo.processes import run
from holdfast.probes import ProbeName, explanatory
from tests.support.cluster import RunningCluster, eventually
from tests.support.cluster_fixture import running
from tests.support.mail import mail_server

pytestmark = pytest.mark.chaos


def of_the_cluster(title: str) -> bool:
    """Whether it is not about the machine that runs the test, whose disk may be nearly full."""
    probe = re.search(r" \((\S+)\)(:| is )", title)
    if probe is None:
        return True
    return not (explanatory(probe[1]) or probe[1] in (ProbeName.DISK, ProbeName.MEMORY))


async def test_a_failover_is_two_mails_and_planned_work_none(tmp_path: Path) -> None:
    async with (
        mail_server() as mail,
        running(RunningCluster(tmp_path, extra="\n" + mail.section())) as cluster,
    ):
        survivor = await cluster.owner()
        lost = "alpha" if survivor == "beta" else "beta"
        code, said = await run(cluster.holdfast("switchover", "ledger", "--to", lost), timeout=90)
        assert code == 0, said
        await cluster.wait_active(on=lost)

        await cluster.kill_host(lost)
        await cluster.wait_active(on=survivor)
        await mail.mail_with("ledger answers")
        opened, ended = (one for one in mail.mails if of_the_cluster(one.subject))
        assert opened.subject.endswith(f"{lost} is lost; ledger moves to {survivor}")
        assert f"ledger answers on {survivor} after" in ended.subject
        assert ended.subject.endswith("one more loss would not be survived")
        assert f"(host_lost on {lost})" in ended.text
        incident = ended.text.partition("holdfast why ")[2].split()[0]
        code, said = await run(cluster.holdfast("why", incident), timeout=90)
        assert code == 0, said
        assert "Message to people" in said
        still = (await open_troubles(cluster.operator, 30)).troubles
        assert [one for one in still if of_the_cluster(one.title)] == []

        code, said = await run(cluster.holdfast("notify", "test", "mail", "--json"), timeout=90)
        assert code == 0, said
        assert [one["place"] for one in json.loads(said)] == ["witness"]
        subjects = [one.subject for one in mail.mails if of_the_cluster(one.subject)]
        assert ["from witness" in one for one in subjects] == [False, False, True, True]


async def test_an_acknowledgement_outlives_a_power_failure_of_every_place(tmp_path: Path) -> None:
    async with (
        mail_server() as mail,
        running(RunningCluster(tmp_path, extra="\n" + mail.section())) as cluster,
    ):

        async def holdfast(*arguments: str, code: int = 0) -> str:
            ended, said = await run(cluster.holdfast(*arguments), timeout=90)
            assert ended == code, said
            return said

        async def acknowledged() -> bool:
            code, said = await run(cluster.holdfast("status", "--json"), timeout=90)
            notes = [] if code == 2 else json.loads(said).get("notes", [])
            return any("acknowledged by" in one and "a new fan" in one for one in notes)

        lost = await cluster.owner()
        drained = "alpha" if lost == "beta" else "beta"
        await holdfast("node", "drain", drained)
        await cluster.kill_host(lost)
        waiting = await mail.mail_with("ledger waits for a person")
        assert f"holdfast node ready {drained}" in waiting.text
        await holdfast("ack", "shop", "--for", "2h", "--reason", "a typo", code=1)
        await holdfast("ack", "ledger", "--for", "2h", "--reason", "a new fan")

        for name in (drained, "witness"):
            await cluster.kill_host(name)
        for name in (drained, "witness"):
            await cluster.local.place(name).start()
        await eventually(acknowledged, "status shows the acknowledgement", timeout=180)
        trouble, *_ = json.loads(await holdfast("notify", "list", "--json"))
        assert trouble["key"] in waiting.text

        await holdfast("node", "ready", drained)
        await mail.mail_with(f"ledger answers on {drained}")
        assert trouble["key"] not in await holdfast("notify", "list")
