"""The files whose end is announced."""

import asyncio
import subprocess
import sys
from datetime import UTC, datetime, timedelta

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from holdfast.config.load import understood
from holdfast.events.fields import Health
from holdfast.kinds.systemd import packages
from holdfast.local import compared
from holdfast.monitor.shell.probes import service_certificates
from holdfast.monitor.shell.probes.certificates import CertificatesProbe, named_in
from tests.support.waiting import until
from tests.unit.console.test_protect import FILE

KEY, NAME = ec.generate_private_key(ec.SECP256R1()), x509.Name.from_rfc4514_string("CN=shop")


def pem(days_left, *, revocations=False):
    ends = datetime.now(UTC) + timedelta(days_left)
    begins = ends - timedelta(365)
    if revocations:
        made = x509.CertificateRevocationListBuilder(NAME, begins, ends)
    else:
        made = x509.CertificateBuilder(NAME, NAME, KEY.public_key(), 1, begins, ends)
    return made.sign(KEY, hashes.SHA256()).public_bytes(serialization.Encoding.PEM)


@pytest.mark.parametrize("line_end", ["\n", "\r\n"])
def test_only_the_certificates_that_a_configuration_uses_count(tmp_path, monkeypatch, line_end):
    monkeypatch.setattr(compared, "is_compared", lambda path: True)  # /tmp is a cache
    files = {
        "used.crt": pem(20),
        "revoked.pem": pem(3, revocations=True),
        "unnamed.pem": pem(1),
        "commented.pem": pem(1),
        "retired.pem": pem(-30),
        "authorities.pem": pem(-1) * 6,
    }
    for name, content in files.items():
        (tmp_path / name).write_bytes(content)
    lines = [f'cert "{tmp_path}/used.crt";', "crl revoked.pem", "# cert commented.pem"]
    lines += ["cert=retired.pem", "ca: authorities.pem", "key missing.key"]
    (tmp_path / "shop.conf").write_bytes(line_end.join(lines).encode())
    found = service_certificates.in_files([str(tmp_path)], [])
    assert sorted(found) == [f"{tmp_path}/revoked.pem", f"{tmp_path}/used.crt"]


async def test_the_certificate_of_the_page_and_the_authority_of_a_channel_are_told(tmp_path):
    (tmp_path / "channels.d").mkdir()
    (tmp_path / "channels.d/relay").write_bytes(pem(20))
    (tmp_path / "web.pem").write_bytes(pem(5))
    more = f"""
[web]
certificate = "{tmp_path}/web.pem"
key = "{tmp_path}/web.key"
[notifications.channels.chat]
kind = "slack"
url = "https://chat.example.org"
ca_file = "relay"
"""
    cluster, seen = understood(FILE + more.encode(), "file").cluster, []
    probe = CertificatesProbe("alpha", tmp_path, {}, lambda: named_in(cluster, tmp_path))
    looking = asyncio.create_task(probe.run(seen.append))
    await until(lambda: seen)
    looking.cancel()
    assert seen[0].state is Health.DEGRADED
    assert "web.pem expires in 5 days" in seen[0].reason
    assert "channels.d/relay ends on" in seen[0].reason


def test_rpm_is_at_work_while_it_holds_its_lock(tmp_path, monkeypatch):
    monkeypatch.setattr(packages, "_DPKG_LOCK", f"{tmp_path}/none")
    monkeypatch.setattr(packages, "_RPM_LOCK", f"{tmp_path}/lock")
    hold = "import fcntl, sys; fcntl.lockf(f := open(sys.argv[1], 'w'), 2); print(); input()"
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen([sys.executable, "-uc", hold, tmp_path / "lock"], **pipes) as rpm:
        rpm.stdout.readline()
        assert packages.being_changed()
        rpm.communicate(b"\n")
    assert not packages.being_changed()
