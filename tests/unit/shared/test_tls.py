"""Servers outside the cluster are verified as curl verifies them."""

import contextlib
import shutil
import ssl
import subprocess
from pathlib import Path

import pytest

from holdfast.local.tls import verifying

ROOT = Path(__file__).parents[3]


def issue(folder, name, *more):
    command = ["openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-subj", f"/CN={name}"]
    command += ["-keyout", f"{name}.key", "-out", f"{name}.pem", *more]
    subprocess.run(command, cwd=folder, check=True, capture_output=True)


def shake_hands(client, folder, name):
    server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    server.load_cert_chain(folder / "pve.pem", folder / "pve.key")
    up, down = ssl.MemoryBIO(), ssl.MemoryBIO()
    asking = client.wrap_bio(down, up, server_hostname=name)
    for side in (asking, server.wrap_bio(up, down, server_side=True)):
        with contextlib.suppress(ssl.SSLWantReadError):
            side.do_handshake()
    asking.do_handshake()


@pytest.mark.skipif(not shutil.which("openssl"), reason="needs openssl")
def test_an_authority_without_key_usage_is_trusted_and_no_other(tmp_path):
    issue(tmp_path, "ca")
    issue(tmp_path, "other")
    signed = ("-CA", "ca.pem", "-CAkey", "ca.key", "-addext", "subjectAltName=DNS:pve")
    issue(tmp_path, "pve", *signed)

    shake_hands(verifying(cafile=str(tmp_path / "ca.pem")), tmp_path, "pve")
    for context, name in (
        (ssl.create_default_context(cafile=tmp_path / "ca.pem"), "pve"),
        (verifying(cafile=str(tmp_path / "other.pem")), "pve"),
        (verifying(cafile=str(tmp_path / "ca.pem")), "another"),
    ):
        with pytest.raises(ssl.SSLCertVerificationError):
            shake_hands(context, tmp_path, name)


def test_no_other_module_takes_the_defaults_of_its_python():
    sources = [*ROOT.glob("shared/**/*.py"), *ROOT.glob("services/**/*.py")]
    assert [one.name for one in sources if "create_default_context" in one.read_text()] == [
        "tls.py"
    ]
