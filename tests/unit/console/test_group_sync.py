"""Which files the nodes are compared in, which are copied, and when a certificate is told."""

from datetime import UTC, datetime, timedelta

import pytest
from hypothesis import given, seed
from hypothesis import strategies as st

from holdfast.checks.certificates import Term, term_of, worse
from holdfast.console.commands import group_sync
from holdfast.console.protect.reachability import Trial
from holdfast.events.fields import Health, Layer
from holdfast.failover_decider.core import differences
from holdfast.local import compared
from holdfast.monitor.core.observation import Subject
from holdfast.monitor.shell.probes.service_certificates import judge
from holdfast.recovery.sync.entries import Scope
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
    assert not Scope(configuration=[]).may_copy(path)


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


KEY = {READ + "/etc/ssl/private/a.pem": Setting("1", rights="2", common="3")}


@pytest.mark.parametrize(
    ("other", "differs"),
    [
        (Settings({}, further={}), True),
        (Settings({}, anywhere=True), False),
        (Settings(dict.fromkeys(KEY, Setting("1")), anywhere=True), False),
        (Settings(dict.fromkeys(KEY, Setting("4")), anywhere=True), True),
    ],
)
def test_an_earlier_version_does_not_seem_to_lack_keys_or_permissions(other, differs):
    both = {"alpha": Settings({}, further=KEY), "beta": other}
    described = {node: Described(resources={"web": settings}) for node, settings in both.items()}
    assert bool(differences.of_standby(described, "alpha", "beta", [])) is differs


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
