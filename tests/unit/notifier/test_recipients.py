"""Each recipient of a mail has its own queue, order and retries; with a real SMTP server."""

import asyncio
from contextlib import asynccontextmanager

import msgspec
from docs.generate.example.record import examples

from holdfast import ids
from holdfast.events import event_name
from holdfast.events.system import ChannelState
from holdfast.local.stopping import end
from holdfast.notifier.core.ordering import ONLY, ChannelQueues, Entry
from holdfast.notifier.shell import delivery
from holdfast.notifier.shell.delivered import Delivered
from holdfast.notifier.shell.delivery import Delivery, Ticket
from holdfast.notifier.shell.notices import ListSender
from tests.support.channels import opened
from tests.support.mail import mail_server
from tests.support.waiting import until

A, B = "a@example.org", "b@example.org"


def issued(title):
    example = examples()["holdfast.notice_issued.v1"]
    data = msgspec.json.encode(msgspec.json.decode(example.data) | {"title": title})
    return msgspec.structs.replace(example, id=ids.uuid7(), data=msgspec.Raw(data))


def inbox(server, address):
    return [one.subject.split()[-1] for one in server.mails if address in one.recipients]


class Notifier:
    def __init__(self, server, folder, to, limit):
        keys = f'kind = "mail"\nto = {list(to)}\nserver = "127.0.0.1"\nport = {server.port}'
        self.said, self.settled = [], []
        self.delivery = Delivery(
            "mail",
            ListSender(opened(keys)),
            Delivered(folder / "mail.delivered"),
            lambda data, _: self.said.append(data),
            wait=lambda _: 0.01,
            limit=limit,
        )

    def offer(self, *envelopes, reached=()):
        for one in envelopes:
            self.delivery.offer(Ticket(one, 1, self.settled.append), reached)

    async def settles(self, count):
        await until(lambda: len(self.settled) == count, what=f"{count} settled")

    def outcomes(self):
        return [event_name(one) for one in self.said if not isinstance(one, ChannelState)]

    def states(self):
        return [one.works for one in self.said if isinstance(one, ChannelState)]


@asynccontextmanager
async def notifier(server, folder, to=(A, B), limit=100):
    made = Notifier(server, folder, to, limit)
    work = asyncio.create_task(made.delivery.run())
    try:
        yield made
    finally:
        await end(work)


async def test_all_recipients_share_one_mail_and_one_event(tmp_path):
    async with mail_server() as server, notifier(server, tmp_path, (A, B, f"Ann <{A}>")) as one:
        one.offer(issued("down"))
        await one.settles(1)
    assert [mail.recipients for mail in server.mails] == [[A, B]]
    assert (one.outcomes(), one.states()) == (["notification_sent"], [True])


async def test_a_full_mailbox_delays_nobody_else_also_across_a_restart(tmp_path, monkeypatch):
    monkeypatch.setattr(delivery, "FAILING_AFTER", 0.0)
    answers, messages = {A: "250 OK", B: "452 4.2.2 full"}, [issued(one) for one in "123"]
    async with mail_server(to_recipient=answers.get) as server:
        async with notifier(server, tmp_path) as first:
            first.offer(*messages[:2])
            record = tmp_path / "mail.delivered"  # written after the outcome is reported
            await until(lambda: len(record.read_text().split()) == 2, what="two mails to a")
        assert first.outcomes() == 2 * ["notification_partly_sent"]
        assert (first.states(), first.settled) == ([False], [])

        async with notifier(server, tmp_path) as second:
            second.offer(*messages)
            await until(second.outcomes, what="the third mail to a")
            answers[B] = "250 OK"
            await second.settles(3)
    assert inbox(server, A) == inbox(server, B) == ["1", "2", "3"]
    assert second.outcomes()[1:] == 3 * ["notification_sent"]
    assert second.states() == [False, True]


async def test_a_message_that_comes_again_while_it_waits_is_not_repeated(tmp_path):
    answers, message = {A: "250 OK", B: "450 greylisted"}, issued("down")
    async with mail_server(to_recipient=answers.get) as server, notifier(server, tmp_path) as one:
        one.offer(message, message)
        await until(one.outcomes, what="the mail to a")
        answers[B] = "250 OK"
        await one.settles(2)
    assert inbox(server, A) == inbox(server, B) == ["down"]


async def test_a_mailbox_that_is_gone_is_given_up_alone(tmp_path):
    answers = {A: "250 OK", B: "550 unknown"}
    async with mail_server(to_recipient=answers.get) as server, notifier(server, tmp_path) as one:
        one.offer(issued("1"), issued("2"))
        await one.settles(2)
    assert inbox(server, A) == ["1", "2"]
    assert one.outcomes() == 2 * ["notification_partly_sent", "notification_failed"]
    assert f"{B}: 550 unknown" in one.said[1].reason
    assert one.states() == [False]


async def test_a_refusal_that_names_nobody_is_tried_again_for_each_alone(tmp_path):
    async with mail_server() as server, notifier(server, tmp_path) as one:
        server.to_data = lambda recipients: "554 no" if B in recipients else "250 OK"
        one.offer(issued("1"), issued("2"))
        await one.settles(2)
    assert (inbox(server, A), inbox(server, B)) == (["1", "2"], [])


async def test_a_full_queue_drops_only_what_is_owed(tmp_path):
    answers = {A: "250 OK", B: "552 5.2.2 full"}
    async with (
        mail_server(to_recipient=answers.get) as server,
        notifier(server, tmp_path, limit=3) as one,
    ):
        for count in range(1, 6):
            one.offer(issued(str(count)))
            await until(lambda count=count: len(inbox(server, A)) == count, what="a has it")
        answers[B] = "250 OK"
        await one.settles(5)
    assert (len(inbox(server, B)), one.outcomes().count("notification_failed")) == (3, 2)


async def test_the_channel_works_again_when_the_full_mailbox_is_taken_off_the_list(tmp_path):
    async with mail_server() as server, notifier(server, tmp_path, [A]) as one:
        one.offer(issued("down"), reached=[A])
        await one.settles(1)
    assert (server.mails, one.states()) == ([], [True])


def test_slow_attempts_at_stuck_queues_leave_time_for_a_new_one():
    queues, now = ChannelQueues(10), 0.0
    for name in ("a", "b", "c", "new"):
        queues.add(Entry(name, name, until=1e9))
    tried = []
    for _ in range(4):
        entry = queues.next(now)
        tried.append(entry.item)
        now += 20.0
        queues.pause(now + 10.0, ONLY, entry.queue)
    assert tried == ["a", "b", "c", "new"]
