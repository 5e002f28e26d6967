"""Messages to people, from notifier processes through a real bus to a real mail server."""

import asyncio
import json
import shutil
import time
from contextlib import suppress
from datetime import datetime
from pathlib import Path

import pytest

from holdfast.client.connection import Unreachable
from holdfast.client.notifier import NotAcknowledged, acknowledge, open_troubles, try_channel
from holdfast.events import decode_envelope
from holdfast.events.ownership import GroupHeld
from holdfast.history.channels import check
from holdfast.history.feed import replay
from holdfast.notifier.shell import alerts
from holdfast.notifier.shell.notices import CUT_OFF_AFTER
from holdfast.wire.notifier import TroublesReply
from tests.support.alertmanager import alertmanager
from tests.support.clocks import step_clock
from tests.support.cluster import eventually
from tests.support.mail import MailServer, mail_server
from tests.support.nats import MakeServers
from tests.support.notifiers import Notifiers, notifiers
from tests.support.waiting import until
from tests.support.webhooks import receiver

pytestmark = pytest.mark.slow

START = "holdfast start orders"
TAKEOVER = 150.0


def hook_section(name: str, url: str) -> str:
    return f'[notifications.channels.{name}]\nkind = "webhook"\nurl = "{url}"\n'


async def troubles(cluster: Notifiers) -> TroublesReply:
    """As soon as a notifier answers."""
    async with asyncio.timeout(60):
        while True:
            with suppress(Unreachable):
                return await open_troubles(cluster.operator)
            await asyncio.sleep(0.1)


async def recorded(cluster: Notifiers, name: str) -> list[dict[str, object]]:
    events = replay(cluster.operator, subject=f"ha.events.{name}")
    return [json.loads(bytes(decode_envelope(raw, place=name).data)) async for raw in events]


async def delivered(cluster: Notifiers, channel: str, count: int) -> None:
    """The record says that the channel took so many, so no notifier will send them again."""

    async def so() -> bool:
        sent = await recorded(cluster, "notification_sent")
        return sum(one["channel"] == channel for one in sent) >= count

    await eventually(so, f"{count} sent to {channel}", timeout=TAKEOVER)


def labels(server: MailServer) -> list[str]:
    return [mail.subject.split()[1] for mail in server.mails]


async def test_an_incident_is_told_acknowledged_and_ended_and_a_webhook_gets_only_its_events(
    make_nats: MakeServers, tmp_path: Path
) -> None:
    async with mail_server() as mail, receiver() as hook:
        settings = mail.section() + hook_section("hook", hook.url)
        async with notifiers(make_nats, tmp_path, settings) as cluster:
            bus = cluster.operator
            with pytest.raises(Unreachable, match="no notifier answered"):
                await acknowledge(bus, "orders", seconds=60, operator="ana", reason="x")
            await cluster.start("alpha")
            key = await cluster.goes_down(START)
            opened = await mail.mail_with("orders has failed on alpha and waits for a person")
            assert START in opened.text
            assert f"holdfast ack {key}" in opened.text

            with pytest.raises(NotAcknowledged, match="no open incident"):
                await acknowledge(bus, "shop", seconds=60, operator="ana", reason="x")
            await acknowledge(bus, "orders", seconds=7200, operator="ana", reason="on\x1b it")
            (given,) = await recorded(cluster, "incident_acknowledged")
            assert (given["key"], given["operator"]) == (key, "ana")

            async def in_status() -> bool:
                _, found = await check(bus, [])
                return any("by ana until" in one.text and "(on  it)" in one.text for one in found)

            await eventually(in_status, "status shows the acknowledgement")
            await cluster.comes_back(key)
            ended = await mail.mail_with("orders answers on alpha after 1.7 s")
            assert ended.message["In-Reply-To"] == opened.message["Message-ID"]
            assert (await troubles(cluster)).troubles == []

            (answer,) = await try_channel(bus, ["alpha", "beta"], "mail", "ana")
            assert (answer.place, answer.accepted) == ("alpha", True)
            assert labels(mail) == ["critical:", "resolved:", "warning:", "resolved:"]
            mail.to_recipient = lambda address: "550 no such user"
            (answer,) = await try_channel(bus, ["alpha"], "mail", "ana")
            assert not answer.accepted
            assert "550" in answer.answer
            await delivered(cluster, "hook", 2)
    types = [json.loads(one.body)["type"].split(".")[1] for one in hook.requests]
    assert list(dict.fromkeys(types)) == ["incident_opened", "incident_resolved"]


@pytest.mark.chaos
async def test_nothing_is_lost_through_crashes_a_takeover_and_an_outage_of_the_receiver(
    make_nats: MakeServers, tmp_path: Path
) -> None:
    async with mail_server() as mail, mail_server() as other:
        settings = mail.section() + other.section("other")
        async with notifiers(make_nats, tmp_path, settings) as cluster:
            await mail.stop()
            await cluster.start("alpha")
            first = await cluster.goes_down()
            await other.mail_with("orders has failed")
            await other.mail_with("the channel mail is failing")
            await delivered(cluster, "other", 2)

            await cluster.kill("alpha")  # for good, with the first message undelivered
            await cluster.comes_back(first)
            await cluster.comes_back(await cluster.goes_down())
            await mail.start()
            await cluster.start("beta")
            await delivered(cluster, "mail", 4)
            await other.mail_with("the channel mail works again")
            await delivered(cluster, "other", 6)

    threads: dict[str, list[str]] = {}
    for one, label in zip(mail.mails, labels(mail), strict=True):
        thread = one.message["In-Reply-To"] or one.message["Message-ID"]
        threads.setdefault(str(thread), []).append(label)
    assert list(threads.values()) == 2 * [["warning:", "resolved:"]]
    assert len(other.mails) == 6, "a channel that had a message does not get it again"


@pytest.mark.chaos
async def test_an_acknowledgement_outlives_every_process_and_state_and_ends_by_itself(
    make_nats: MakeServers, tmp_path: Path
) -> None:
    async with mail_server() as mail:
        settings = "[notifications]\nremind_every = 3.0\n" + mail.section()
        async with notifiers(make_nats, tmp_path, settings) as cluster:
            await cluster.start("alpha")
            key = await cluster.goes_down(START)
            await until(lambda: len(mail.mails) >= 2, what="a reminder")
            await acknowledge(cluster.operator, key, seconds=7200, operator="ana", reason="on it")

            await cluster.kill("alpha")
            await asyncio.to_thread(cluster.server.kill)
            await asyncio.to_thread(cluster.server.start)
            shutil.rmtree(tmp_path / "state-alpha")
            await cluster.start("beta")
            (trouble,) = (await troubles(cluster)).troubles
            assert trouble.key == key
            assert trouble.acknowledged is not None
            assert trouble.acknowledged.operator == "ana"

            issued = len(await recorded(cluster, "notice_issued"))
            await acknowledge(cluster.operator, key, seconds=2, operator="ben", reason="briefly")
            await delivered(cluster, "mail", issued + 1)
            stages = [one["stage"] for one in await recorded(cluster, "notice_issued")]
            assert stages == ["opened", *["waiting"] * (len(stages) - 1)]


@pytest.mark.chaos
async def test_a_notifier_that_cannot_read_the_record_says_so_directly(
    make_nats: MakeServers, tmp_path: Path
) -> None:
    async with mail_server() as mail, notifiers(make_nats, tmp_path, mail.section()) as cluster:
        await cluster.start("alpha")
        await troubles(cluster)
        await asyncio.to_thread(cluster.server.kill)
        await until(lambda: bool(mail.mails), within=CUT_OFF_AFTER + 60, what="a message")
        await asyncio.to_thread(cluster.server.start)
        await mail.mail_with("alpha reaches the cluster again")
        await cluster.leader.ready.wait()
        await cluster.goes_down()
        await mail.mail_with("orders has failed")
    assert labels(mail) == ["critical:", "resolved:", "warning:"]


@pytest.mark.chaos
async def test_a_full_mailbox_delays_nobody_and_a_takeover_repeats_nothing(
    make_nats: MakeServers, tmp_path: Path
) -> None:
    answers = {"a@example.org": "250 OK", "b@example.org": "452 4.2.2 full"}
    async with mail_server(to_recipient=answers.get) as mail:
        settings = mail.section(to='", "'.join(answers))
        async with notifiers(make_nats, tmp_path, settings) as cluster:
            await cluster.start("alpha")
            key = await cluster.goes_down(START)
            await mail.mail_with("orders has failed")
            await cluster.comes_back(key)

            async def both_are_recorded() -> bool:
                return len(await recorded(cluster, "notification_partly_sent")) == 2

            await eventually(both_are_recorded, "two mails to the first recipient")
            await cluster.kill("alpha")
            answers["b@example.org"] = "250 OK"
            await cluster.start("beta")
            await delivered(cluster, "mail", 2)
    assert [one.recipients for one in mail.mails] == [[to] for to in answers for _ in range(2)]
    assert labels(mail) == 2 * ["critical:", "resolved:"]


@pytest.mark.chaos
@pytest.mark.timeout(400)
async def test_alerts_last_through_a_takeover_and_a_restart_of_alertmanager_without_a_majority(
    make_nats: MakeServers, tmp_path: Path
) -> None:
    both, again = {"holdfast_incident", "holdfast_group_held"}, alerts.REPEAT_EVERY + 60
    async with (
        alertmanager(tmp_path, resolve_timeout=300) as manager,
        notifiers(make_nats, tmp_path, hook_section("am", manager.url)) as cluster,
    ):
        await cluster.start("alpha")
        await cluster.record(GroupHeld(group="orders", epoch=1, reason="x"), "group/orders")
        key = await cluster.goes_down(START)
        await manager.fires(both, within=60)
        await delivered(cluster, "am", 2)

        await cluster.kill("alpha")
        await manager.stop()
        await manager.start()
        await cluster.start("beta")
        await manager.fires(both, within=again)

        await asyncio.to_thread(cluster.server.kill)
        await manager.stop()
        await manager.start()
        await manager.fires(both, within=again)

        await asyncio.to_thread(cluster.server.start)
        await cluster.leader.ready.wait()
        await cluster.comes_back(key)
        await manager.fires({"holdfast_group_held"}, within=TAKEOVER)


@pytest.mark.parametrize("error", [7200, -7200])
async def test_a_trouble_begins_when_it_is_recorded_whatever_the_leaders_clock_says(
    make_nats: MakeServers, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, error: int
) -> None:
    async with notifiers(make_nats, tmp_path, "") as cluster:
        await cluster.start("alpha")
        await troubles(cluster)
        began = time.time()
        with monkeypatch.context() as wrong:
            step_clock(wrong, error)
            await cluster.goes_down(START)

        async def is_open() -> bool:
            return bool((await troubles(cluster)).troubles)

        await eventually(is_open, "the incident is a trouble")
        (trouble,) = (await troubles(cluster)).troubles
        assert began - 60 < datetime.fromisoformat(trouble.since).timestamp() <= time.time()
