"""A port is sent only what it is known to speak, and in a dry run nothing. The servers are real."""

import asyncio
import os
import sys
from contextlib import asynccontextmanager, suppress
from dataclasses import replace

import pytest
from hypothesis import given, seed
from hypothesis import strategies as st

from holdfast.checks import endpoints, proxies, servers
from holdfast.checks.servers import Speaks
from holdfast.console.protect import port_check, processes
from holdfast.console.protect.draft import Inside
from holdfast.errors import HoldfastError
from holdfast.kinds.section import HttpCheck, RedisCheck, TcpCheck
from holdfast.kinds.systemd.section import SystemdResource
from holdfast.local.listeners import Listener
from holdfast.recovery import behaviour
from holdfast.wire.behaviour import Opening
from holdfast.wire.surveys import Endpoint
from tests.integration.test_database_checks import HOST, certificate, redis
from tests.support.examined import examined
from tests.support.nats import free_ports
from tests.support.waiting import until
from tests.system.volumes.tools import need

COLLECTOR = """
import http.server, socketserver, sys, threading
records, lines, page = open(sys.argv[1], "ab", 0), int(sys.argv[2]), int(sys.argv[3])
class Lines(socketserver.StreamRequestHandler):
    def handle(self):
        while received := self.rfile.read1(): records.write(received)
class Datagrams(socketserver.BaseRequestHandler):
    def handle(self): records.write(self.request[0] + b"\\n")
class Page(http.server.BaseHTTPRequestHandler):
    def log_request(self, *_): open(sys.argv[1] + ".requests", "a").close()
for server in (
    socketserver.ThreadingTCPServer(("127.0.0.1", lines), Lines),
    socketserver.UDPServer(("127.0.0.1", lines), Datagrams),
    http.server.ThreadingHTTPServer(("127.0.0.1", page), Page),
): threading.Thread(target=server.serve_forever).start()
"""
NGINX = """daemon off; pid {folder}/pid; error_log stderr; events {{}}
http {{
    access_log {folder}/requests; include sites/*;
    client_body_temp_path {folder}/t; proxy_temp_path {folder}/t; fastcgi_temp_path {folder}/t;
    uwsgi_temp_path {folder}/t; scgi_temp_path {folder}/t;
}}"""
SITES = """server {{ listen 127.0.0.1:{0}; return 301 https://shop/; }}
server {{ listen 127.0.0.1:{1} ssl; ssl_certificate_key {2}; ssl_certificate {3}; return 200; }}"""
HAPROXY = """defaults
    mode http
    timeout client 9s
listen lines
    bind 127.0.0.1:{0}
    mode tcp
    server collector 127.0.0.1:{2}
frontend web
    bind 127.0.0.1:{1}
    http-request return status 200
"""


@asynccontextmanager
async def running(ports, *command):
    process = await asyncio.create_subprocess_exec(*map(str, command))
    try:
        await until(lambda: len(processes.listeners([process.pid])) >= ports, what=str(command[0]))
        yield process.pid
    finally:
        with suppress(ProcessLookupError):
            process.terminate()
        await process.wait()


@pytest.fixture
async def collector(tmp_path):
    """One process that stores lines on a port, and has a web server without GET on another."""
    records, (lines, page) = tmp_path / "records", sorted(free_ports(2))
    async with running(3, sys.executable, "-c", COLLECTOR, records, lines, page) as pid:
        yield pid, lines, page
        async with asyncio.timeout(30):  # what was sent earlier is stored before this
            _, writer = await asyncio.open_connection(HOST, lines)
            writer.write(b"order 42")
            writer.close()
        await until(lambda: b"order 42" in records.read_bytes())
    assert records.read_bytes() == b"order 42"


@pytest.fixture(autouse=True)
def brief_wait_for_greetings(monkeypatch):
    monkeypatch.setattr("holdfast.checks.handshake.GREETS_WITHIN", 0.1)


async def test_an_unknown_server_gets_only_a_connection(collector, tmp_path):
    pid, lines, _ = collector
    assert await port_check.choose(examined(pid), None) == ([TcpCheck(host=HOST, port=lines)], [])
    assert await endpoints.answering(Endpoint(HOST, lines, "udp")) == ""
    assert not (tmp_path / "records.requests").exists()


async def test_the_operator_names_a_port_and_its_present_error_is_accepted(collector, tmp_path):
    pid, _, page = collector
    planned, _ = await port_check.choose(examined(pid, http=(page,), dry_run=True), None)
    assert not (tmp_path / "records.requests").exists()
    (_, check), (warning,) = await port_check.choose(examined(pid, http=(page,)), None)
    assert check.url == planned[1].url == f"http://{HOST}:{page}/"
    assert (check.reports(501), check.reports(502), "501" in warning) == (False, True, True)
    with pytest.raises(HoldfastError, match="--http 1"):
        examined(pid, http=(1,))


async def test_a_database_beside_it_does_not_make_a_port_known(collector, tmp_path):
    async with redis(tmp_path) as (process, check, _):
        chosen, _ = await port_check.choose(examined(collector[0], process.pid), None)
    assert chosen[1:] == [RedisCheck(host=HOST, port=check.port)]


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
async def test_a_published_port_is_known_by_the_program_in_its_container(collector):
    need("redis-server")
    command = ["unshare", "--net", "redis-server", "--save", "", "--logfile", "/dev/null"]
    async with running(0, *command) as pid:
        await until(lambda: servers.spoken([pid], 6379))
        found = replace(
            examined(collector[0]),
            pids=[pid, collector[0]],
            contained=True,
            listeners=[Listener(port, "tcp", HOST) for port in (7000, 6379)],
            published={(7000, "tcp"): Inside(pid, 6379), (6379, "tcp"): Inside(*collector[:2])},
        )
        found = port_check.with_protocols(found, (), dry_run=True)
    assert found.speaks == {(7000, "tcp"): Speaks.REDIS}


async def test_a_rehearsal_asks_production_only_what_its_checks_do(collector, monkeypatch):
    pid, lines, page = collector

    async def of_the_unit(_):
        return {pid}

    monkeypatch.setattr(behaviour, "_pids", of_the_unit)
    monkeypatch.setattr(behaviour, "named", lambda *_: asyncio.sleep(0, []))
    monkeypatch.setattr(behaviour, "LISTENS_FOR", 0.1)
    checks = [
        TcpCheck(host=HOST, port=lines),
        HttpCheck(url=f"http://127.0.0.2:{lines}/"),  # another server's port of that number
        HttpCheck(url=f"http://{HOST}:{page}/"),
    ]
    unit = SystemdResource(unit="shop.service", checks=checks)
    seen = await behaviour.of_production(unit, behaviour.Surroundings(), asks=True)
    openings = {one.port: one.opening for one in seen.ports if one.protocol == "tcp"}
    assert openings == {lines: Opening(), page: Opening(status=501)}


async def test_nginx_is_checked_at_its_site_and_not_at_a_redirect(tmp_path):
    need("nginx")
    plain, secure = sorted(free_ports(2))
    (tmp_path / "sites").mkdir()
    (tmp_path / "shop").write_text(SITES.format(plain, secure, *certificate(tmp_path)))
    (tmp_path / "sites/shop").symlink_to(tmp_path / "shop")
    (tmp_path / "nginx.conf").write_text(NGINX.format(folder=tmp_path))
    async with running(2, "nginx", "-e", "stderr", "-c", tmp_path / "nginx.conf") as pid:
        planned, _ = await port_check.choose(examined(pid, dry_run=True), None)
        assert isinstance(planned[1], HttpCheck)
        assert not (tmp_path / "requests").read_text()
        chosen, _ = await port_check.choose(examined(pid), None)
    assert [check.url for check in chosen[1:]] == [f"https://{HOST}:{secure}/"]


async def test_haproxy_is_sent_nothing_that_it_would_pass_on(collector, tmp_path):
    need("haproxy")
    passing, web = sorted(free_ports(2))
    (tmp_path / "haproxy.cfg").write_text(HAPROXY.format(passing, web, collector[1]))
    async with running(2, "haproxy", "-q", "-f", tmp_path / "haproxy.cfg") as pid:
        found = examined(pid)
        chosen, _ = await port_check.choose(found, None)
    assert found.speaks == {(web, "tcp"): Speaks.HTTP}
    assert chosen[1].url == f"http://{HOST}:{web}/"


@pytest.mark.parametrize(
    ("text", "ports"),
    [
        ("http { server { listen 80; listen [::]:443 ssl; # listen 81;\n} }", {80, 443}),
        ("stream { server { listen 80; } } mail { server { listen 25; } }", set()),
        ("http { server { listen a:80; listen 90; } } stream { include more; }", {90}),
        ('http { server { return 200 "} listen 1;"; set $a ${b}; listen 80; } }', {80}),
        ("http { server { listen 80; ", set()),
    ],
)
def test_only_the_http_blocks_of_nginx_count(text, ports):
    assert proxies.of_nginx(text, lambda _: ["server { listen b:79-81; }"]) == ports


@pytest.mark.parametrize(
    ("text", "ports"),
    [
        ("frontend a|bind :80", set()),
        ("frontend a|bind :80,*:81 ssl|mode http|listen b|bind :82", {80, 81}),
        ("defaults|mode http|frontend a|bind :80|backend b|mode tcp|peers c|bind :1", {80}),
        ("defaults|mode http|defaults|frontend a|bind :80", set()),
        ("defaults raw|defaults|mode http|frontend a from raw|bind :80", set()),
        ("defaults|mode http|log-forward a|bind :514", set()),
        ("frontend a|bind :80|.if defined(WEB)|mode http|.endif", set()),
    ],
)
def test_only_the_http_mode_of_haproxy_counts(text, ports):
    assert proxies.of_haproxy(text.replace("|", "\n")) == ports


WORDS = "server stream listen bind mode tcp frontend defaults include :80 9-1 { } ; # \" ' \\ ${"


@seed(1)
@given(st.lists(st.sampled_from([*WORDS.split(), "\n"]) | st.text(max_size=3)).map(" ".join))
def test_no_configuration_without_the_word_http_has_an_http_port(text):
    assert proxies.of_nginx(text, lambda _: []) == proxies.of_haproxy(text) == set()
