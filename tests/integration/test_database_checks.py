"""The checks by protocol against real servers, and what those servers count and log of them."""

import asyncio
import getpass
import os
import shutil
import signal
import subprocess
from contextlib import asynccontextmanager, suppress
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from holdfast import checks
from holdfast.checks import passwords
from holdfast.config.model import ProcessResource
from holdfast.console.protect import port_check
from holdfast.events.fields import Health
from holdfast.kinds.section import MysqlCheck, PostgresqlCheck, RedisCheck, TcpCheck
from holdfast.parsing.text import TextError
from holdfast.structs import replace
from tests.support.examined import examined
from tests.support.freezing import freeze
from tests.support.nats import free_ports
from tests.support.program import open_folder
from tests.support.strained import observed, until_failed
from tests.support.waiting import until
from tests.system.volumes.tools import need
from tests.unit.recovery.test_checks import failed, looking
from tests.unit.recovery.test_checks import process as managed  # noqa: F401

POSTGRES = max(Path("/usr/lib/postgresql").glob("*/bin/initdb"), default=Path("/none/x")).parent
HOST = "127.0.0.1"


def output(*command):
    done = subprocess.run(command, check=True, capture_output=True, text=True, timeout=120, cwd="/")
    return done.stdout


def certificate(folder):
    need("openssl")
    key, public = folder / "key.pem", folder / "certificate.pem"
    options = ["req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=server"]
    output("openssl", *options, "-keyout", key, "-out", public)
    return key, public


@asynccontextmanager
async def server(log, ready, *command):
    with log.open("w") as file:
        process = await asyncio.create_subprocess_exec(*command, stdout=file, stderr=file, cwd="/")
    try:
        await until(lambda: ready in log.read_text(), what=f"{ready} in {log}")
        yield process
    finally:
        with suppress(ProcessLookupError):
            process.send_signal(signal.SIGCONT)
            process.terminate()
        await asyncio.wait_for(process.wait(), 60)


async def times_out_while_stopped(check, process):
    freeze(process.pid)
    result = await checks.run(replace(check, deadline=0.1))
    process.send_signal(signal.SIGCONT)
    assert (result.health, result.slow) == (Health.FAILED, True)


@pytest.mark.slow
@pytest.mark.skipif(os.geteuid() != 0 or not POSTGRES.exists(), reason="needs root and PostgreSQL")
async def test_postgresql():
    (port,) = free_ports(1)
    user = ("setpriv", "--reuid=postgres", "--regid=postgres", "--init-groups")
    with open_folder() as folder:
        data, log = folder / "data", folder / "log"
        output(*user, POSTGRES / "initdb", "--no-sync", "--locale=C", "-D", data)
        key, public = certificate(folder)
        shutil.chown(key, "postgres")
        (data / "pg_hba.conf").write_text(
            "hostssl postgres postgres all trust\nhostssl all app all scram-sha-256\n"
        )
        options = (f"--port={port}", "--fsync=off", "--unix_socket_directories=", "--ssl=on")
        options += (f"--ssl_key_file={key}", f"--ssl_cert_file={public}")
        command = (*user, POSTGRES / "postgres", "-D", data, *options)
        check = PostgresqlCheck(host=HOST, port=port, deadline=60)
        async with server(log, "ready to accept", *command) as process:
            before = log.read_text()
            assert (await checks.run(check)).ok
            assert (await checks.run(replace(check, user="app"))).ok
            refused = await checks.run(replace(check, user="stranger"))
            assert (refused.health, refused.alive) == (Health.UNKNOWN, True)
            assert "give the check a `user`" in refused.reason
            # A client that has not logged in yet keeps the server in its shutdown.
            reader, writer = await asyncio.open_connection(HOST, port)
            writer.write(bytes.fromhex("0000000804d2162f"))
            await reader.readexactly(1)
            process.terminate()
            await until(lambda: "smart shutdown" in log.read_text())
            leaving = await checks.run(check)
            logged = log.read_text().removeprefix(before).splitlines()
            writer.close()
        assert (leaving.health, leaving.busy) == (Health.FAILED, False)
        assert "shutting down" in leaving.reason
        assert [line for line in logged if "stranger" not in line and "shut" not in line] == []
        (data / "standby.signal").touch()  # it replays its log for good, as after a crash
        async with server(log, "entering standby mode", *command, "--hot_standby=off"):
            recovering = await checks.run(check)
        assert (recovering.health, recovering.busy) == (Health.FAILED, True)


@pytest.mark.slow
@pytest.mark.parametrize("tls", [False, True])
async def test_mariadb(tmp_path, tls):
    need("mariadbd", "mariadb-install-db", "mariadb")
    (port,) = free_ports(1)
    with open_folder() as folder:
        where = ("--no-defaults", f"--datadir={folder}/data", f"--user={getpass.getuser()}")
        where += ("--innodb-log-file-size=4M", "--skip-name-resolve")
        output("mariadb-install-db", *where, "--skip-test-db")
        local = f"--socket={folder}/socket"
        command = ("mariadbd", *where, local, f"--port={port}", f"--bind-address={HOST}")
        if tls:
            key, public = certificate(folder)
            command += (f"--ssl-key={key}", f"--ssl-cert={public}", "--require-secure-transport")

        def sql(statement):
            return output("mariadb", "--no-defaults", local, "-sNe", statement).split()

        check = MysqlCheck(host=HOST, port=port, deadline=60)
        async with server(tmp_path / "log", "ready for connections", *command) as process:
            sql(f"CREATE USER holdfast@'{HOST}'; CREATE USER app@'{HOST}' IDENTIFIED BY 'secret'")
            for _ in range(3):
                assert (await checks.run(check)).ok
            await until(lambda: sql("SHOW STATUS LIKE 'Threads_connected'")[1] == "1")
            counted = sql("SHOW GLOBAL STATUS LIKE 'Aborted_c%'")
            assert counted[:4] == ["Aborted_clients", "0", "Aborted_connects", "0"]
            refused = await checks.run(replace(check, user="app"))
            assert (refused.health, refused.alive) == (Health.UNKNOWN, True)
            assert "create the account `app`" in refused.reason
            await times_out_while_stopped(check, process)


async def test_redis(tmp_path):
    need("redis-server", "redis-cli")
    (port,) = free_ports(1)
    command = ("redis-server", "--port", str(port), "--bind", HOST, "--dir", tmp_path, "--save", "")
    check = RedisCheck(host=HOST, port=port, deadline=60)
    async with server(tmp_path / "log", "Ready to accept", *command) as process:
        assert (await checks.run(check)).ok
        output("redis-cli", "-p", str(port), "config", "set", "requirepass", "secret")
        unseen = await checks.run(check)
        assert (unseen.health, unseen.alive) == (Health.UNKNOWN, True)
        assert "give the check a `password_file`" in unseen.reason
        stats = output("redis-cli", "-p", str(port), "-a", "secret", "info", "stats")
        assert "rejected_connections:0" in stats
        assert output("redis-cli", "-p", str(port), "-a", "secret", "acl", "log").strip() == ""
        await times_out_while_stopped(check, process)
    gone = await checks.run(check)
    assert (gone.health, gone.slow) == (Health.FAILED, False)


@asynccontextmanager
async def redis(folder, *options, ready="Ready to accept"):
    """A server, its check, and a function that runs redis-cli."""
    need("redis-server", "redis-cli")
    (port,) = free_ports(1)
    command = ("redis-server", "--port", str(port), "--bind", HOST, "--dir", folder, *options)
    async with server(folder / "log", ready, *command) as process:
        try:
            check = RedisCheck(host=HOST, port=port, deadline=60)
            yield process, check, lambda *words: output("redis-cli", "-p", str(port), *words)
        finally:
            with suppress(ProcessLookupError):
                process.kill()


@asynccontextmanager
async def endless_script(check, before=b""):
    _, writer = await asyncio.open_connection(HOST, check.port)
    writer.write(before + b'EVAL "while true do end" 0\r\n')
    async with asyncio.timeout(60):
        while not (await checks.run(check)).busy:
            pass
    try:
        yield
    finally:
        writer.close()


async def test_a_redis_in_a_long_script_is_slowed_by_its_own_load(tmp_path):
    async with (
        redis(tmp_path, "--lua-time-limit", "10") as (process, check, _),
        endless_script(check),
    ):
        async with observed(process.pid, [check]) as seen:
            finding, failure = await until_failed(seen)
        recheck, _ = looking(ProcessResource(command=["x"], checks=[check]))
        assert not await recheck.confirms("it", 1, failed("redis-1"))
    assert (finding.subject.probe, finding.state) == ("own-load", Health.DEGRADED)
    assert "BUSY" in finding.reason
    assert (failure.subject.probe, failure.slow) == ("redis-1", True)


async def test_a_stop_ends_a_script_so_that_redis_saves(tmp_path, managed):  # noqa: F811
    need("redis-server")
    (port,) = free_ports(1)
    (tmp_path / "password").write_text("secret\n")
    check = RedisCheck(host=HOST, port=port, deadline=60, password_file=f"{tmp_path}/password")
    options = f"--port {port} --bind {HOST} --dir {tmp_path} --lua-time-limit 10 --save '900 1'"
    executor, start = managed(f"exec redis-server {options} --requirepass secret", check)
    assert (await executor.run(start)).ok
    async with endless_script(check, b"AUTH secret\r\nSET acknowledged 1\r\n"):
        stopped = await executor.run(replace(start, verb="stop"))
    assert (stopped.ok, stopped.killed) == (True, False)
    assert b"acknowledged" in (tmp_path / "dump.rdb").read_bytes()


async def test_a_redis_with_a_password_is_seen_to_load(tmp_path):
    async with redis(tmp_path) as (_, _, cli):
        cli("eval", "for i = 1, 5000 do redis.call('set', 'key' .. i, i) end", "0")
        cli("save")
    (tmp_path / "password").write_bytes("secret\r\n".encode("utf-8-sig"))
    slowly = ("--key-load-delay", "5000", "--loading-process-events-interval-bytes", "1024")
    async with redis(tmp_path, *slowly, "--requirepass", "secret", ready="Loading RDB") as started:
        result = await checks.run(replace(started[1], password_file=f"{tmp_path}/password"))
    assert (result.health, result.busy) == (Health.FAILED, True)
    assert "LOADING" in result.reason


async def test_a_refused_login_to_redis_is_no_failure_and_names_no_password(tmp_path):
    file = tmp_path / "password"
    async with redis(tmp_path) as (_, check, cli):
        cli("acl", "setuser", "watch", "on", ">secret", "+ping")
        cli("acl", "setuser", "idle", "on", ">secret")
        check = replace(check, user="watch", password_file=str(file))
        assert (await checks.run(check)).ok, "no password is needed yet"
        cli("acl", "setuser", "default", "off")
        missing = await checks.run(check)
        file.write_text("secret")
        assert (await checks.run(check)).ok
        forbidden = await checks.run(replace(check, user="idle"))
        wrong = await checks.run(replace(check, user="stranger"))
    for result, why in ((missing, "No such file"), (forbidden, "NOPERM"), (wrong, "login failed")):
        assert (result.health, result.alive) == (Health.UNKNOWN, True)
        assert why in result.reason
        assert "secret" not in result.reason


@pytest.mark.parametrize("written", [r"a\b#c", r'"a b\x41\"\t"', r"'it\'s \n'", "gr\xfcn"])
async def test_protect_finds_the_password_as_redis_reads_it(tmp_path, monkeypatch, written):
    monkeypatch.setattr(port_check, "_ETC", tmp_path / "etc")
    file = tmp_path / "etc/redis/redis.conf"
    file.parent.mkdir(parents=True)
    text = f"requirepass first\r\n  RequirePass {written}\r\n# requirepass foobared\r\n"
    file.write_text(text, encoding="latin-1")
    async with redis(tmp_path, "--include", file) as (process, check, _):
        found = examined(process.pid)
        expected = RedisCheck(host=HOST, port=check.port, password_file=str(file))
        assert await port_check.choose(found, None) == ([expected], [])
        file.unlink()
        (chosen,), (warning,) = await port_check.choose(found, None)
    assert chosen == TcpCheck(host=HOST, port=check.port)
    assert "`password_file`" in warning


@settings(max_examples=60)
@given(st.binary(min_size=1, max_size=12), st.binary(max_size=12))
def test_any_password_can_be_written_and_any_file_gives_one_or_a_reason(password, other):
    escaped = "".join(f"\\x{byte:02x}" for byte in password)
    assert passwords.parse(f'port 1\nrequirepass "{escaped}"\n'.encode()) == password
    with suppress(ValueError, TextError):
        assert passwords.parse(other)


@settings(max_examples=60)
@given(
    kind=st.sampled_from([PostgresqlCheck, MysqlCheck, RedisCheck]),
    start=st.sampled_from([b"", b"N", b"NE\0\0\0\6", b"\4\0\0\0\x0a", b"\2\0\0\0\xff", b"-"]),
    rest=st.binary(max_size=40),
)
def test_any_reply_gives_a_printable_result(kind, start, rest):
    async def reply(reader, writer):
        writer.write(start + rest)
        writer.write_eof()
        try:
            await reader.read()
        except ConnectionError:
            return
        finally:
            writer.close()

    async def ask():
        async with await asyncio.start_server(reply, HOST, 0) as listener:
            port = listener.sockets[0].getsockname()[1]
            return await checks.run(kind(host=HOST, port=port, deadline=60))

    result = asyncio.run(ask())
    assert result.reason.isprintable()
    assert not result.slow
