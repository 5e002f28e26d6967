"""The mail channel against a real SMTP server."""

import random
import socket
from email import message_from_bytes, policy
from pathlib import Path

import pytest

from holdfast.channels.mail import MailChannel, message
from holdfast.channels.plain import heading, plain
from tests.support.channels import HOSTILE, ending, failure_of, hostile, notice, opened, self_signed
from tests.support.mail import MailServer, mail_server

# aiosmtpd warns of its own attribute at every sign-in.
pytestmark = pytest.mark.filterwarnings("ignore:Session.login_data is deprecated")
LOGIN = ("ann@example.org", "pässword s3cret")


def keys(server: MailServer, more: str = "", to: str = '"ops@example.org"') -> str:
    return f'kind = "mail"\nto = [{to}]\nserver = "127.0.0.1"\nport = {server.port}\n{more}'


async def test_an_incident_is_one_thread() -> None:
    async with mail_server() as server:
        channel = opened(keys(server))
        for one in (notice(), notice(id="again", stage="waiting"), ending(), notice(key="other")):
            await channel.notify(one)
    first, waiting, last, other = (one.message for one in server.mails)
    assert first["Subject"] == "[shop] critical: alpha is lost; orders moves to beta"
    assert last["Subject"] == "[shop] resolved: orders answers on beta"
    assert "In-Reply-To" not in first
    for later in (waiting, last):
        assert later["In-Reply-To"] == later["References"] == first["Message-ID"]
    assert len({one["Message-ID"] for one in (first, waiting, last, other)}) == 4
    mail = server.mails[0]
    assert (mail.sender, mail.recipients) == ("holdfast@example.org", ["ops@example.org"])
    for words in ("Cause: alpha is silent", "holdfast why orders", "http://traces.test/trace/ab12"):
        assert words in mail.text


async def test_after_an_outage_another_notifier_sends_the_same_mail() -> None:
    async with mail_server() as server:
        channel = opened(keys(server))
        await channel.notify(notice())
        await server.stop()
        failed = await failure_of(channel)
        assert (failed.final, failed.everything) == (False, True)
        assert f"127.0.0.1 port {server.port}: Connection refused" in failed.reason
        await server.start()
        await opened(keys(server)).notify(notice())
    assert server.mails[0].raw == server.mails[1].raw


@pytest.mark.parametrize("tls", ["starttls", "implicit"])
async def test_tls_and_sign_in(tls: str, tmp_path: Path) -> None:
    folder = tmp_path / "channels.d"
    folder.mkdir()
    context = self_signed(folder / "ca.pem")
    signed_in = f'tls = "{tls}"\nuser = "{LOGIN[0]}"\npassword_file = "smtp"\n'
    async with mail_server(**{tls: context}, login=LOGIN) as server:
        channel = opened(keys(server, signed_in + 'ca_file = "ca.pem"'), tmp_path)
        assert "smtp does not exist" in (await failure_of(channel)).reason
        (folder / "smtp").write_text("wrong s3cret")
        failed = await failure_of(channel)
        assert "check `user` and `password`" in failed.reason
        assert "s3cret" not in failed.reason
        assert not failed.final
        (folder / "smtp").write_bytes(f"\ufeff{LOGIN[1]}\r\n".encode())
        await channel.notify(notice())
        untrusting = opened(keys(server, signed_in), tmp_path)
        assert "certificate is not trusted" in (await failure_of(untrusting)).reason
    (mail,) = server.mails
    assert (mail.encrypted, mail.sender) == (True, LOGIN[0])


async def test_a_certificate_for_another_host_is_refused(tmp_path: Path) -> None:
    async with mail_server(starttls=self_signed(tmp_path / "ca.pem", "127.0.0.9")) as server:
        failed = await failure_of(opened(keys(server, f'ca_file = "{tmp_path}/ca.pem"')))
    assert "mismatch" in failed.reason
    assert not server.mails


async def test_nothing_is_sent_to_a_server_that_offers_no_starttls() -> None:
    async with mail_server() as server:
        failed = await failure_of(opened(keys(server, 'tls = "starttls"')))
    assert "STARTTLS" in failed.reason
    assert not server.mails


@pytest.mark.parametrize(("answer", "final"), [("451 later", False), ("554 spam", True)])
async def test_only_a_refused_content_is_given_up(answer: str, final: bool) -> None:
    async with mail_server(to_data=lambda: answer) as server:
        failed = await failure_of(opened(keys(server)))
        assert (failed.final, answer in failed.reason) == (final, True)
        server.to_recipient = lambda _: "550 relaying denied"
        failed = await failure_of(opened(keys(server)))
        assert (failed.final, "relaying denied" in failed.reason) == (False, True)


async def test_a_recipient_that_is_put_off_gets_it_later_and_the_other_once() -> None:
    answers = {"a@example.org": "250 OK", "b@example.org": "450 greylisted"}
    async with mail_server(to_recipient=answers.get) as server:
        channel = opened(keys(server, to='"a@example.org", "b@example.org"'))
        assert not (await failure_of(channel)).final
        assert not (await failure_of(channel)).final
        answers["b@example.org"] = "250 OK"
        await channel.notify(notice())
        assert [one.recipients for one in server.mails] == [["a@example.org"], ["b@example.org"]]
        answers["b@example.org"] = "450 mailbox full"
        assert not (await failure_of(channel, ending())).final
        answers["b@example.org"] = "550 unknown"
        assert (await failure_of(channel, notice(id="news", stage="single"))).final
        failed = await failure_of(channel, ending())
    assert failed.final
    assert "b@example.org: 550 unknown" in failed.reason


async def test_a_silent_server_is_left_at_the_deadline() -> None:
    unused = MailServer()
    with socket.create_server(("127.0.0.1", unused.port)):
        failed = await failure_of(opened(keys(unused, "deadline = 0.2")))
    assert "no answer within 0.2 s" in failed.reason


@pytest.mark.parametrize("times", [1, 200])
async def test_text_adds_no_header_recipient_or_link(times: int) -> None:
    async with mail_server() as server:
        await opened(keys(server)).notify(notice())
        await opened(keys(server)).notify(hostile(times))
    usual, odd = server.mails
    assert odd.message.keys() == usual.message.keys()
    assert odd.recipients == usual.recipients
    assert odd.subject.isprintable()
    assert (odd.subject + odd.text).count("://") == 1
    assert odd.raw.isascii()
    assert max(map(len, odd.raw.split(b"\r\n"))) <= 998


def test_any_subject_arrives_as_it_was_meant() -> None:
    draw, settings = random.Random(2), MailChannel(to=["ops@example.org"])
    pieces = [*HOSTILE.split(" "), *"   ,é…?=", "orders", "x" * 90]
    for _ in range(100):
        one = notice(title="".join(draw.choices(pieces, k=draw.randrange(40))))
        read = message_from_bytes(message(settings, one), policy=policy.default)
        assert read["Subject"] == heading(plain(one))
