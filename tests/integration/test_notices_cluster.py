"""A real cluster's failover, as its operator reads it in the mail."""

import json
from pathlib import Path

import pytest

from holdfast.client.notifier import open_troubles
from holdfast.console.sandbox.demo.processes import run
from tests.support.cluster import RunningCluster
from tests.support.cluster_fixture import running
from tests.support.mail import mail_server

pytestmark = pytest.mark.chaos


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
        await mail.mail_with("resolved")
        opened, ended = mail.mails
        assert opened.subject.endswith(f"{lost} is lost; ledger moves to {survivor}")
        assert f"ledger answers on {survivor} after" in ended.subject
        assert ended.subject.endswith("one more loss would not be survived")
        assert f"(host_lost on {lost})" in ended.text
        incident = ended.text.partition("holdfast why ")[2].split()[0]
        code, said = await run(cluster.holdfast("why", incident), timeout=90)
        assert code == 0, said
        assert "mail was notified" in said
        assert (await open_troubles(cluster.operator, 30)).troubles == []

        code, said = await run(cluster.holdfast("notify", "test", "mail", "--json"), timeout=90)
        assert code == 0, said
        assert [one["place"] for one in json.loads(said)] == ["witness"]
        assert ["est " in one.subject for one in mail.mails] == [False, False, True, True]
