"""The web service as a process: who gets in, and what it does when it cannot serve."""

import asyncio
import contextlib
import http.client
import json
import shutil
import socket
import ssl
import subprocess
import sys
from functools import partial
from pathlib import Path
from types import SimpleNamespace

import pytest

from holdfast.bus import subjects
from holdfast.bus.decoding import Rejects
from holdfast.bus.requests import Gate
from holdfast.config.load import load
from holdfast.console.provision import credentials
from holdfast.web.core.attempts import PER_NAME_AND_ADDRESS
from holdfast.wire import AdminRequest, GroupRequest, Refused, StatusReply
from tests.support.cluster import eventually
from tests.support.cluster_file import write_cluster_file
from tests.support.documents import DOCS, blocks
from tests.support.nats import NatsServer, free_ports
from tests.support.web_service import PASSWORD, request, web_service

SWITCHOVER = {"kind": "switchover", "group": "orders"}
call = partial(asyncio.to_thread, request)


def user(*arguments: str) -> str:
    """The table of `holdfast web user`, for a password from a file that Notepad saved."""
    command = [sys.executable, "-m", "holdfast.console", "web", "user", *arguments]
    typed = f"\ufeff{PASSWORD}\r\n".encode()
    return subprocess.run(
        command, input=typed, capture_output=True, check=True, timeout=120
    ).stdout.decode()


async def test_on_loopback_anybody_there_may_look_and_nobody_act(
    tmp_path: Path, nats_server: NatsServer
) -> None:
    (port,) = free_ports(1)
    section = f'[web]\nport = {port}\nurls = {{ witness = "http://localhost:9000" }}\n'
    config = write_cluster_file(tmp_path, [nats_server], extra=section)
    with socket.create_server(("127.0.0.1", port)) as taken:
        async with web_service(config, "beta", nats_server) as web:
            await web.says("cannot be listened on")
            taken.close()
            url = (await web.says()).url

            page = await call(url, "/")
            assert b"<title>Holdfast" in page.body
            assert "script-src 'self';" in page.headers["content-security-policy"]
            assert (await call(url, "/api/view")).json()["site"]["person"] is None
            assert (await call(url, "/api/action", SWITCHOVER)).status == 401
            assert (await call(url, "/../service.py")).status == 404

            assert (await call(url, "/manual/")).headers["location"] == "/manual/README.md"
            assert b'href="docs/install.md"' in (await call(url, "/manual/README.md")).body
            fencing = await call(url, "/manual/docs/fencing.md")
            assert b'<h2 id="without-fence-devices">' in fencing.body
            assert (await call(url, "/manual/docs/web.png")).headers["content-type"] == "image/png"
            assert (await call(url, "/manual/shared/holdfast/kinds/vm/README.md")).status == 200
            assert (await call(url, "/manual/docs/../pyproject.toml")).status == 404

            assert (await call(url, "/", host="localhost:1234")).status == 200
            assert (await call(url, "/", host=f"rebound.example:{port}")).status == 421
            assert (await call(url, "/api/view", origin="http://localhost:9001")).status == 403
            assert (await call(url, "/api/view", sec_fetch_site="cross-site")).status == 403
            other = await call(url, "/api/action", method="OPTIONS", origin="http://localhost:9000")
            assert other.headers["access-control-allow-origin"] == "http://localhost:9000"
            assert (
                await call(url, "/api/preview", SWITCHOVER, content_type="text/plain")
            ).status == 415

            for bad in (b"{", b"\xff", b"[" * 8000, {"kind": "fence"}, SWITCHOVER | {"node": "-x"}):
                assert (await call(url, "/api/preview", bad)).status == 400
            assert (await call(url, "/api/preview", b" " * 9000)).status == 413
            assert (await call(url, "/api/session", {"link": "a.b"})).status == 401


@pytest.mark.slow
async def test_beyond_loopback_there_is_tls_and_a_sign_in_that_holds_on_both_places(
    tmp_path: Path, nats_server: NatsServer
) -> None:
    pem, key, tls = tmp_path / "page.pem", tmp_path / "page.key", tmp_path / "tls"
    ports = [f"port = {port}" for port in free_ports(2)]
    section = f'[web]\nlisten = "address"\n{ports[0]}\ncertificate = "{pem}"\nkey = "{key}"\n'
    ann = await asyncio.to_thread(user, "ann.lee", "--act")
    section += ann + ann.replace('"ann.lee"', "bob").replace('"act"', '"look"')
    first = write_cluster_file(tmp_path, [nats_server], extra=section)
    second = tmp_path / "second.toml"
    second.write_text(
        first.read_text().replace(f"\n{ports[0]}", f'\nplaces = ["witness"]\n{ports[1]}')
    )
    asked: list[AdminRequest] = []

    async def decide(wanted: AdminRequest) -> Refused | StatusReply | None:
        if not isinstance(wanted, GroupRequest):
            return StatusReply(cluster="test", leader="alpha", leader_term=1, nodes=[], groups=[])
        asked.append(wanted)
        return Refused(reason="not now")

    def issue(folder: Path) -> Path:
        credentials.initialise(load(first), folder, tls=True)
        shutil.copy(folder / "beta/server.key", key)
        shutil.copy(folder / "beta/server.pem", pem)
        return folder / "beta/ca.pem"

    async with (
        web_service(first, "beta", nats_server) as beta,
        web_service(second, "witness", nats_server) as witness,
    ):
        secrets, rejects = tmp_path / "secrets/alpha", Rejects(print)
        gate = Gate(SimpleNamespace(cluster=load(first), secrets=secrets, rejects=rejects))
        await witness.bus.serve(subjects.admin("decider"), AdminRequest, decide, gate)
        await beta.says("cannot be used for TLS")
        secure = partial(call, ca=issue(tls))
        here, there = (await beta.says()).url, (await witness.says()).url

        async def sign_in(name: str) -> str:
            answer = await secure(here, "/api/session", {"name": name, "password": PASSWORD})
            return f"Bearer {answer.json()['token']}"

        for path, body in (("view", None), ("incidents/0", None), ("preview", SWITCHOVER)):
            assert (await secure(here, f"/api/{path}", body)).status == 401
        looks, acts = await sign_in("bob"), await sign_in("ann.lee")
        assert (await secure(there, "/api/view", authorization=looks)).status == 200
        assert (await secure(there, "/api/action", SWITCHOVER, authorization=looks)).status == 403
        assert asked == []

        async def arrives() -> bool:
            await secure(there, "/api/action", SWITCHOVER, authorization=acts)
            return bool(asked)

        await eventually(arrives, "the decider is asked")
        assert asked[0].operator == "ann.lee via web@witness"

        guess = partial(secure, here, "/api/session", {"name": "bob", "password": "a guess"})
        answers = await asyncio.gather(*(guess() for _ in range(PER_NAME_AND_ADDRESS + 2)))
        assert sorted(one.status for one in answers) == [401] * PER_NAME_AND_ADDRESS + [429] * 2
        assert PASSWORD not in beta.log.read_text()

        renewed = issue(tmp_path / "renewed")

        async def has_the_new_certificate() -> bool:
            try:
                return (await call(here, "/", ca=renewed)).status == 200
            except ssl.SSLError, ConnectionError:
                return False

        await eventually(has_the_new_certificate, "the renewed certificate is served")


@pytest.mark.slow
@pytest.mark.skipif(not shutil.which("nginx"), reason="needs nginx")
async def test_behind_the_manuals_nginx_each_browser_has_its_own_address(
    tmp_path: Path, nats_server: NatsServer
) -> None:
    port, front = free_ports(2)
    section = f'[web]\nport = {port}\nproxies = ["127.0.0.1"]\n'
    section += await asyncio.to_thread(user, "ann")
    (location,) = [one for one in blocks(DOCS / "web.md", "text") if "proxy_pass" in one]
    folders = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
    (tmp_path / "nginx.conf").write_text(
        f"daemon off; master_process off; pid {tmp_path}/pid; events {{}} http {{ access_log off; "
        + "".join(f"{one}_temp_path {tmp_path}/{one};" for one in folders)
        + f"server {{ listen 127.0.0.1:{front}; {location.replace('8470', str(port))} }} }}"
    )

    def sign_in(machine: str, password: str) -> int:
        link = http.client.HTTPConnection("127.0.0.1", front, 60, source_address=(machine, 0))
        headers = {"content-type": "application/json", "x-forwarded-for": "192.0.2.1"}
        with contextlib.closing(link), contextlib.suppress(ConnectionRefusedError):
            body = json.dumps({"name": "ann", "password": password})
            link.request("POST", "/api/session", body, headers)
            return link.getresponse().status
        return 0

    async def signs_in() -> bool:
        return await asyncio.to_thread(sign_in, "127.0.0.51", PASSWORD) == 200

    config = write_cluster_file(tmp_path, [nats_server], extra=section)
    async with web_service(config, "beta", nats_server) as web:
        await web.says()
        nginx = await asyncio.create_subprocess_exec(
            "nginx", "-e", "stderr", "-c", tmp_path / "nginx.conf"
        )
        try:
            await eventually(signs_in, "nginx passes a sign-in on")
            guess = partial(asyncio.to_thread, sign_in, "127.0.0.52", "a guess")
            answers = [await guess() for _ in range(PER_NAME_AND_ADDRESS + 1)]
            assert answers == [401] * PER_NAME_AND_ADDRESS + [429]
            assert await signs_in()
        finally:
            nginx.kill()
            await nginx.wait()
        assert "a sign-in of ann from 127.0.0.52 failed" in web.log.read_text()


async def test_without_the_extra_the_service_stays_up_and_names_the_cure(
    tmp_path: Path, nats_server: NatsServer
) -> None:
    config = write_cluster_file(tmp_path, [nats_server])
    (tmp_path / "uvicorn.py").write_text("raise ModuleNotFoundError(name='uvicorn')")
    async with web_service(config, "beta", nats_server, PYTHONPATH=str(tmp_path)) as web:
        assert "holdfast[web]" in (await web.says("uvicorn is not installed")).problem
