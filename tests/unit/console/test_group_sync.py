"""Which files the nodes are compared in, how they are copied, and when a certificate is told."""

import os
from datetime import UTC, datetime, timedelta

import pytest
from hypothesis import given, seed
from hypothesis import strategies as st

from holdfast.checks.certificates import Term, term_of, worse
from holdfast.console import file_sync
from holdfast.console.commands import group_sync
from holdfast.console.deploy import file_steps
from holdfast.console.deploy.machine import Failed
from holdfast.console.protect.reachability import Trial
from holdfast.events.fields import Health, Layer
from holdfast.failover_decider.core import differences
from holdfast.local import compared
from holdfast.monitor.core.observation import Subject
from holdfast.monitor.shell.probes.service_certificates import judge
from holdfast.structs import replace
from holdfast.wire.behaviour import Certificate
from holdfast.wire.comparisons import READ, Described, Setting, Settings
from holdfast.wire.replies import Tried
from holdfast.wire.surveys import Endpoint

NOW, DAY = datetime(2030, 1, 1, tzinfo=UTC), timedelta(days=1)


@pytest.mark.parametrize(
    "path",
    [
        "/etc/ssl/private/shop.pem",
        "/etc/letsencrypt/live/shop/fullchain.pem",
        "/etc/pki/tls/certs/shop.crt",
        "/srv/shop/users",
        "/home/shop/.env",
        "/usr/local/bin/shop",
    ],
)
def test_a_file_is_compared_wherever_it_lies(path):
    assert compared.is_compared(path)


@pytest.mark.parametrize(
    "path",
    [
        "/etc/shadow",
        "/etc/ssh/ssh_host_ed25519_key",
        "/etc/holdfast/secrets/server.key",
        "/etc/ssl/private/ssl-cert-snakeoil.key",
        "/etc/ssl/../shadow",
        "/etc/ssl/certs/java/cacerts",
        "/etc/systemd/system/../../shadow",
        "/root/.ssh/authorized_keys",
        "/usr/sbin/nginx",
        "/var/log/shop/access.log",
        "/var/lib/dbus/machine-id",
        "/var/lib/holdfast/recovery/x",
        "etc/shop.conf",
    ],
)
def test_the_identity_of_a_host_and_its_programs_are_neither_compared_nor_copied(path):
    assert not compared.is_compared(path)
    assert not file_sync.may_copy(path)


@seed(1)
@given(st.binary(max_size=300), st.sampled_from([b"", b"-----BEGIN CERTIFICATE-----\n"]))
def test_what_is_no_certificate_has_no_term(content, head):
    assert term_of(head + content) is None


def nodes(**files):
    return {
        node: Described(
            resources={"web": Settings({"/etc/web.conf": Setting(text, hash(text))}, anywhere=True)}
        )
        for node, text in files.items()
    }


def test_a_file_with_accepted_lines_of_the_standby_is_not_copied_unasked():
    silent = differences.accepted(nodes(alpha="a", beta="b"), everything=False)
    edited = differences.with_files(nodes(alpha="a2", beta="b"), "alpha", "beta", silent)
    assert (edited.files, edited.own_files) == ([], ["/etc/web.conf"])
    on_the_standby = differences.with_files(nodes(alpha="a", beta="b2"), "alpha", "beta", silent)
    assert on_the_standby.files == []
    equal = {n: replace(one, accepted=silent) for n, one in nodes(alpha="a2", beta="a2").items()}
    silent = differences.accepted(equal, everything=False)
    copied_once = differences.with_files(nodes(alpha="a3", beta="a2"), "alpha", "beta", silent)
    assert (copied_once.files, copied_once.own_files) == (["/etc/web.conf"], [])


def test_a_file_with_an_accepted_difference_is_copied_if_it_is_named():
    silent = differences.accepted(nodes(alpha="a", beta="b"), everything=False)
    found = differences.with_files(nodes(alpha="a", beta="b"), "alpha", "beta", silent)
    assert (found.differs, found.files, found.own_files) == ("", [], [])
    standby = Tried(node="beta", kept_files=[*found.kept_files])
    assert group_sync._wanted(standby, []) == group_sync._wanted(standby, ["/etc"]) == []
    assert group_sync._wanted(standby, ["/etc/web.conf"]) == ["/etc/web.conf"]


@pytest.mark.parametrize("anywhere", [False, True])
def test_an_earlier_version_does_not_seem_to_lack_the_certificates(anywhere):
    new = Settings({READ + "/etc/ssl/private/a.pem": Setting("1")}, anywhere=True)
    both = {"alpha": new, "beta": Settings({}, anywhere=anywhere)}
    described = {node: Described(resources={"web": settings}) for node, settings in both.items()}
    assert bool(differences.of_standby(described, "alpha", "beta", [])) is anywhere


@pytest.fixture
def host(tmp_path, monkeypatch):
    monkeypatch.setattr(file_steps, "KEPT", str(tmp_path / "kept"))
    (tmp_path / "archive").mkdir()
    (tmp_path / "archive/2.pem").write_bytes(b"\xff new\r\n")
    (tmp_path / "archive/2.pem").chmod(0o640)
    (tmp_path / "live.pem").symlink_to("archive/2.pem")
    return tmp_path


def test_a_link_is_copied_with_its_target_and_the_old_files_are_kept(host):
    wanted = file_steps.read_entries([f"{host}/live.pem", f"{host}/removed"])
    (host / "archive").rename(host / "elsewhere")
    (host / "live.pem").unlink()
    for name in ("live.pem", "removed"):
        (host / name).write_text("old")
    kept = file_steps.write_entries(wanted, "now")
    assert os.readlink(host / "live.pem") == "archive/2.pem"
    assert (host / "live.pem").read_bytes() == b"\xff new\r\n"
    assert (host / "live.pem").stat().st_mode & 0o777 == 0o640
    assert not (host / "removed").exists()
    assert [(host / f"{kept}{host}/{n}").read_text() for n in ("live.pem", "removed")] == [
        "old"
    ] * 2


def test_a_missing_account_changes_nothing(host):
    wanted = file_steps.read_entries([f"{host}/live.pem"])
    wanted[f"{host}/live.pem"]["user"] = "nobody-has-this-name"
    (host / "archive/2.pem").write_text("old")
    with pytest.raises(Failed, match="nobody-has-this-name"):
        file_steps.write_entries(wanted, "now")
    assert (host / "live.pem").read_text() == "old"


@pytest.mark.parametrize(
    ("ours", "productions", "lack"),
    [
        (Certificate(ends=NOW), Certificate(ends=NOW + DAY), "it ends on"),
        (Certificate(ends=NOW + DAY), Certificate(ends=NOW), ""),
        (Certificate(ends=NOW), Certificate(ends=NOW, names=["shop"]), "no authority"),
        (Certificate(ends=NOW), Certificate(ends=NOW + DAY, of_the_host=True), ""),
    ],
)
def test_only_a_worse_certificate_fails_a_rehearsal(ours, productions, lack):
    found = worse(ours, productions)
    assert (found.startswith(lack), bool(found)) == (True, bool(lack))


@pytest.mark.parametrize(
    ("term", "left", "step"),
    [(90, 29, ""), (90, 17, "30 days"), (6, 2, ""), (365, 29, "30 days"), (90, -1, "0 days")],
)
def test_an_end_is_told_after_an_automatic_renewal_was_due_and_is_no_failure(term, left, step):
    subject = Subject(entity="resource/a/b", node="a", layer=Layer.APPLICATION, probe="p")
    seen = judge(subject, {"a.pem": Term(NOW + (left - term) * DAY, NOW + left * DAY)}, NOW)
    assert (seen.subject.instance, seen.state) == (step, Health.DEGRADED if step else Health.OK)


@pytest.mark.parametrize(
    ("protocol", "source", "said"),
    [
        ("tcp", "10.0.0.9", "clients connect to: 10.0.0.9, port 53"),
        ("tcp", "", "! beta cannot connect to 10.0.0.9"),
        ("tcp", None, "not confirmed"),
        ("udp", "", "not confirmed"),
        ("udp", "10.0.0.1", "! 10.0.0.9, port 53/udp answers from 10.0.0.1"),
    ],
)
def test_an_address_is_promised_only_if_it_has_answered(protocol, source, said):
    trial = Trial("beta", {Endpoint("10.0.0.9", 53, protocol): source})
    assert next(trial.lines(moves=True)).startswith(said)
    assert bool(trial.failures) is said.startswith("!")
