"""Passed, failed, could not tell: names, certificates, contents and users, against real servers."""

import asyncio
import contextlib
import datetime
import ipaddress
import os
import random
import socket
import ssl
import subprocess
import sys
import threading

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from holdfast import checks
from holdfast.checks import Setting
from holdfast.config.model import CommandCheck, HttpCheck, ProcessResource
from holdfast.events import Health
from holdfast.http_client import MAX_BODY
from holdfast.local.threads import MAX_THREADS, Loop
from tests.system.volumes.tools import need
from tests.unit.shared.test_checks import PATIENCE, serving

OK, FAILED, UNKNOWN = Health.OK, Health.FAILED, Health.UNKNOWN


def test_a_silent_name_server_fails_no_live_server_and_hides_no_dead_one(tmp_path):
    need("unshare", "ip")
    apart = ["unshare", "--map-root-user", "--net", "--mount"]
    if subprocess.run([*apart, "true"], check=False).returncode:
        pytest.skip("needs namespaces")
    scene = [sys.executable, "-m", "tests.support.name_outage", tmp_path]
    subprocess.run([*apart, *scene], check=True, timeout=100)


def test_calls_that_hang_are_bounded_and_delay_no_other_function():
    release, entered = threading.Event(), []

    def hang():
        entered.append(1)
        release.wait(PATIENCE)

    async def main():
        calls = [asyncio.create_task(asyncio.to_thread(hang)) for _ in range(3 * MAX_THREADS)]
        while len(entered) < MAX_THREADS:
            assert await asyncio.to_thread(int, "7") == 7
        calls.pop(0).cancel()
        with pytest.raises(ValueError, match="seven"):
            await asyncio.to_thread(int, "seven")
        assert len(entered) == MAX_THREADS
        release.set()
        await asyncio.gather(*calls)

    with asyncio.Runner(loop_factory=Loop) as runner:
        runner.run(main())
    assert len(entered) == 3 * MAX_THREADS


def certificate(path, days):
    """Self-signed, for 127.0.0.1, with its key; it ends in `days`."""
    key, now = ec.generate_private_key(ec.SECP256R1()), datetime.datetime.now(datetime.UTC)
    name = x509.Name.from_rfc4514_string("CN=test")
    here = x509.SubjectAlternativeName([x509.IPAddress(ipaddress.ip_address("127.0.0.1"))])
    begins, ends = now - datetime.timedelta(9), now + datetime.timedelta(days)
    made = x509.CertificateBuilder(name, name, key.public_key(), 1, begins, ends)
    signed = made.add_extension(here, critical=False).sign(key, hashes.SHA256())
    pem, pkcs8 = serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8
    path.write_bytes(
        signed.public_bytes(pem) + key.private_bytes(pem, pkcs8, serialization.NoEncryption())
    )
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(path)
    return context


@pytest.mark.parametrize(
    ("days", "keys", "status", "outcome", "says"),
    [
        (1, {"ca_file": "own"}, 200, OK, "status 200"),
        (-1, {"verify": False}, 200, OK, "status 200"),
        (-1, {"ca_file": "own"}, 200, UNKNOWN, "expired"),
        (1, {}, 200, UNKNOWN, "`ca_file`"),
        (1, {"ca_file": "missing"}, 200, UNKNOWN, "missing cannot be read"),
        (-1, {"ca_file": "own"}, 503, FAILED, "status 503"),
    ],
)
async def test_certificates(tmp_path, days, keys, status, outcome, says):
    tls = certificate(tmp_path / "own", days)
    if "ca_file" in keys:
        keys = {"ca_file": str(tmp_path / keys["ca_file"])}
    async with serving(b"HTTP/1.1 %d X\r\n\r\n" % status, tls=tls) as (port, _):
        check = HttpCheck(url=f"https://127.0.0.1:{port}/", deadline=PATIENCE, **keys)
        result = await checks.run(check)
    assert (result.health, result.alive) == (outcome, outcome is not FAILED)
    assert says in result.reason
    assert (await checks.run(check)).health is FAILED, "the server is gone"


async def test_an_unverified_server_gets_no_secret(tmp_path):
    tls = certificate(tmp_path / "own", 1)
    async with serving(b"HTTP/1.1 401 Who\r\n\r\n", tls=tls) as (port, requests):
        url = f"https://me:secret@127.0.0.1:{port}/up?token=secret"
        result = await checks.run(HttpCheck(url=url, deadline=PATIENCE))
    assert (result.health, result.alive) == (UNKNOWN, True)
    (request,) = requests
    assert request.startswith(b"GET /up HTTP")
    assert b"Authorization" not in request


async def test_a_server_that_wants_a_client_certificate_has_not_failed(tmp_path):
    tls = certificate(tmp_path / "own", 1)
    tls.verify_mode = ssl.CERT_REQUIRED

    def refuse(listening):
        with contextlib.suppress(ssl.SSLError), listening.accept()[0] as connection:
            secured = tls.wrap_socket(connection.dup(), True, do_handshake_on_connect=False)
            with secured, contextlib.suppress(ssl.SSLError):
                secured.do_handshake()
            while connection.recv(4096):  # a reset would overtake the alert
                pass

    with socket.create_server(("127.0.0.1", 0)) as listening:
        threading.Thread(target=refuse, args=[listening], daemon=True).start()
        url = f"https://127.0.0.1:{listening.getsockname()[1]}/"
        result = await checks.run(HttpCheck(url=url, verify=False, deadline=PATIENCE))
    assert result.health is UNKNOWN, result


@pytest.mark.parametrize(
    ("answer", "keys", "outcome"),
    [
        (b"302 Found\r\nLocation: /login\r\n\r\n", {}, OK),
        (b"304 Same\r\nContent-Length: 9\r\n\r\n", {}, OK),
        (b"302 Found\r\n\r\n", {"status": [200]}, FAILED),
        (b"401 Who\r\n\r\n", {}, UNKNOWN),
        (b"429 Too many\r\n\r\n", {}, UNKNOWN),
        (b"429 Too many\r\n\r\n", {"status": [429]}, OK),
        (b"402 Pay\r\n\r\n", {"status": [200, "401-403"]}, OK),
        (b"200 OK\r\nContent-Length: 5\r\n\r\nready", {"contains": "ready"}, OK),
        (b"200 OK\r\nX: ready\r\nContent-Length: 4\r\n\r\nbusy", {"contains": "ready"}, FAILED),
        (b"200 OK\r\n\r\nit is ready", {"contains": "ready"}, OK),
        (b"200 OK\r\n\r\n" + b"x" * MAX_BODY + b"ready", {"contains": "ready"}, FAILED),
        (b"500 No\r\n\r\nready", {"contains": "ready"}, FAILED),
        (b"200 OK\r\nTransfer-Encoding: chunked\r\n\r\nready\r\n", {"contains": "ready"}, FAILED),
    ],
    ids=lambda value: str(value)[:30],
)
async def test_status_and_content(answer, keys, outcome):
    async with serving(b"HTTP/1.1 " + answer, hang=True) as (port, _):
        check = HttpCheck(url=f"http://127.0.0.1:{port}/", deadline=PATIENCE, **keys)
        assert (await checks.run(check)).health is outcome


async def test_content_is_found_however_the_body_is_cut_into_chunks():
    chance = random.Random(20)
    for _ in range(100):
        chunks = [bytes(chance.choices(b"a1\r\n", k=chance.randint(1, 20))) for _ in range(4)]
        framed = b"".join(
            b"%X%s\r\n%s\r\n" % (len(chunk), chance.choice([b"", b";a=1"]), chunk)
            for chunk in [*chunks, b""]
        )
        wanted = "".join(chance.choices("a1\r\n", k=3))
        head = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n"
        async with serving(head + framed, hang=True) as (port, _):
            check = HttpCheck(url=f"http://127.0.0.1:{port}/", contains=wanted, deadline=PATIENCE)
            assert (await checks.run(check)).ok == (wanted.encode() in b"".join(chunks))


async def as_resource(script, **keys):
    setting = Setting.of(ProcessResource(command=["x"], **keys), "web", "it", 7, "alpha")
    return await checks.run(CommandCheck(command=["sh", "-c", script], deadline=PATIENCE), setting)


async def test_a_command_gets_the_environment_of_its_resource_and_not_ours(monkeypatch):
    monkeypatch.setenv("http_proxy", "ours")
    script = 'test "$WHERE $HOLDFAST_RESOURCE [$http_proxy]" = "alpha/web/7 it []"'
    assert (await as_resource(script, environment={"WHERE": "{node}/{group}/{epoch}"})).ok


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
async def test_a_command_runs_as_the_user_of_its_resource():
    assert (await as_resource("test $(id -un) = nobody", user="nobody")).ok
    assert (await as_resource("exit 1", user="nobody")).health is FAILED


async def test_a_command_that_cannot_be_run_cannot_tell():
    assert (await as_resource("/nowhere/check")).health is UNKNOWN
    assert (await as_resource("/dev/null")).health is UNKNOWN
    result = await as_resource("true", user="no-such-user")
    assert result.health is UNKNOWN
    assert "there is no user no-such-user" in result.reason


async def test_a_directory_of_users_that_hangs_is_no_failure_of_the_resource(tmp_path):
    (tmp_path / "getent").write_text("#!/bin/sh\nsleep 100\n")
    (tmp_path / "getent").chmod(0o755)
    path = {"PATH": f"{tmp_path}:{os.defpath}"}
    config = ProcessResource(command=["x"], user="nobody", environment=path)
    check = CommandCheck(command=["true"], deadline=0.2)
    assert (await checks.run(check, Setting.of(config, "web", "it", 1, "alpha"))).health is UNKNOWN
