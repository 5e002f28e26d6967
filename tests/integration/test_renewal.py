"""Certificates that end: it is told in time, and new ones are taken without a restart."""

import asyncio
import ssl
from datetime import UTC, datetime, timedelta
from pathlib import Path
from unittest.mock import patch

import pytest
from cryptography import x509

from holdfast.bus.certificates import RenewedContext, Validity, ending
from holdfast.bus.credentials import bus_of
from holdfast.client.connection import Unreachable, connect
from holdfast.config.load import load
from holdfast.console.cli import build
from holdfast.console.frame.process import run
from holdfast.console.provision import certificates
from holdfast.errors import HoldfastError
from holdfast.events.fields import Health
from holdfast.monitor.core.observation import Observation
from holdfast.monitor.shell.probes.certificates import CertificatesProbe, judge
from tests.support.cluster_file import write_cluster_file
from tests.support.nats import MakeServers
from tests.support.users import authorization
from tests.support.waiting import until

USER = "monitor@alpha"


def names_in(path: Path) -> set[str]:
    known = x509.load_pem_x509_certificate(path.read_bytes()).extensions
    names = known.get_extension_for_class(x509.SubjectAlternativeName).value
    return {str(one.value) for one in names}


@patch("holdfast.bus.certificates.LOG_EVERY", 0.0)  # the first connection may take two attempts
async def test_a_service_outlives_its_certificates_once_they_are_renewed(
    make_nats: MakeServers, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    secrets, alpha = tmp_path / "secrets", tmp_path / "secrets" / "alpha"
    places = load(write_cluster_file(tmp_path, [])).places()
    alpha.mkdir(parents=True)
    (secrets / "operator").mkdir()
    certificates.issue_missing(places, ["operator"], secrets, {"alpha": ["alpha.example.org"]})
    tls = (
        f'tls {{ cert_file: "{alpha}/server.pem", key_file: "{alpha}/server.key",'
        f' ca_file: "{alpha}/ca.pem", verify: true }}'
    )
    (server,) = make_nats(["alpha"], extra=f"{tls}\n{authorization([USER], tmp_path)}")
    (tmp_path / f"{USER}.nk").rename(alpha / "monitor.nk")
    cluster = load(write_cluster_file(tmp_path, [server]))
    bus = bus_of(cluster, "alpha", "monitor", alpha)
    await bus.connect()
    with patch.object(certificates, "LEAF_DAYS", -0.01):  # as if their time had passed
        certificates.renew(places, ["operator"], secrets, {})
    (first, *_) = ending(alpha, datetime.now(UTC), within=0)
    assert "has expired" in first.describe(datetime.now(UTC))
    server.kill()
    server.start()
    await until(lambda: not bus.connected)
    seen: list[Observation] = []
    probe = CertificatesProbe("alpha", alpha, {"alpha": ("127.0.0.1", server.port)})
    looking = asyncio.create_task(probe.run(seen.append))
    await until(lambda: len(seen) == 2)
    looking.cancel()
    assert [one.state for one in seen] == [Health.FAILED] * 2
    assert all("holdfast init --renew" in one.reason for one in seen)
    assert not bus.connected
    await until(lambda: "client.pem has expired" in caplog.text)
    with pytest.raises(Unreachable, match="has expired"):
        await connect(cluster, secrets, USER, timeout=1.0)

    made = certificates.renew(places, ["operator"], secrets, {})
    assert {path.parent.name for path in made} == {*places, "operator"}
    assert {"alpha.example.org", "127.0.0.1"} <= names_in(alpha / "server.pem")
    server.reload()
    await until(lambda: bus.connected)
    await bus.close()


def test_the_authority_lasts_as_long_as_what_it_signs(tmp_path: Path) -> None:
    places = load(write_cluster_file(tmp_path, [])).places()
    (tmp_path / "alpha").mkdir()
    with patch.object(certificates, "CA_DAYS", 100):
        certificates.issue_missing(places, [], tmp_path, {})
    old = x509.load_pem_x509_certificate((tmp_path / "ca" / "ca.pem").read_bytes())
    leaf = x509.load_pem_x509_certificate((tmp_path / "alpha" / "client.pem").read_bytes())
    assert leaf.not_valid_after_utc == old.not_valid_after_utc
    certificates.renew(places, [], tmp_path, {})
    new = x509.load_pem_x509_certificate((tmp_path / "alpha" / "ca.pem").read_bytes())
    again = x509.load_pem_x509_certificate((tmp_path / "alpha" / "client.pem").read_bytes())
    for authority in (old, new):  # so nobody has to change at the same moment
        again.verify_directly_issued_by(authority)
        leaf.verify_directly_issued_by(authority)
    assert again.not_valid_after_utc - datetime.now(UTC) > timedelta(days=800)
    assert again.public_key() == leaf.public_key()
    (tmp_path / "ca" / "ca.key").unlink()
    with pytest.raises(HoldfastError, match="authority is not here"):
        certificates.renew(places, [], tmp_path, {})


def test_a_renewal_makes_stored_certificates_of_825_days_last(tmp_path):
    file, keys = write_cluster_file(tmp_path, []), tmp_path / "keys"

    def init(flags):
        return run(build(), f"init --config {file} --out {keys} {flags}".split())

    def days_left(name="alpha/server.pem"):
        certificate = x509.load_pem_x509_certificate((keys / name).read_bytes())
        return (certificate.not_valid_after_utc - datetime.now(UTC)).days + 1

    assert init("--tls --certificate-days 5") == 2
    assert not keys.exists()
    with patch.object(certificates, "CA_DAYS", 825):
        assert init("--tls") == 0
    assert certificates.needless_end(keys)
    assert init("--renew") == 0
    assert days_left() == days_left("alpha/ca.pem") == days_left("operator/client.pem") == 36_500
    assert certificates.needless_end(keys) is None

    assert init("--renew --certificate-days 365") == init("--renew") == 0
    assert (days_left(), certificates.needless_end(keys)) == (365, None)
    assert init("--renew --certificate-days 0") == 0
    assert days_left() == 36_500


def test_the_nearer_the_end_the_louder() -> None:
    now = datetime(2026, 1, 31, tzinfo=UTC)

    def told(days: float) -> tuple[Health, str]:
        certificate = Validity(what="the certificate x", ends=now + timedelta(days=days))
        seen = judge("alpha", "certificates", certificate, now)
        return seen.state, seen.subject.instance

    assert told(61) == (Health.OK, "")
    assert told(59) == (Health.DEGRADED, "60 days")
    assert told(20) == (Health.DEGRADED, "30 days")
    assert told(13) == (Health.FAILED, "14 days")
    assert told(-2) == (Health.FAILED, "0 days")


def test_what_has_run_out_is_logged_once_when_a_connection_is_tried_again(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    places, alpha = load(write_cluster_file(tmp_path, [])).places(), tmp_path / "alpha"
    alpha.mkdir()
    with patch.object(certificates, "LEAF_DAYS", -0.01):
        certificates.issue_missing(places, [], tmp_path, {})
    context = RenewedContext.of(alpha)

    def handshake() -> None:
        context.wrap_bio(ssl.MemoryBIO(), ssl.MemoryBIO(), server_hostname="alpha")

    handshake()
    assert caplog.text == "", "it may well succeed, and a service that starts has no time"
    handshake()
    handshake()
    assert caplog.text.count("client.pem has expired") == 1
    assert "holdfast init --renew" in caplog.text
    certificates.renew(places, [], tmp_path, {})
    handshake()
    assert ending(alpha, datetime.now(UTC)) == []
