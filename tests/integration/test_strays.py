"""I17 in a real recovery service: a stray ends before the mount, or nothing is mounted."""

import os
import re
import shlex
import subprocess
import sys

import pytest

from holdfast.bus import subjects
from holdfast.events import decode_data
from holdfast.events.hands import RecoverySucceeded, ResourceStopped
from holdfast.wire import PreflightReply, PreflightRequest
from tests.support.kind_parts import ocf
from tests.support.nats import free_ports
from tests.support.recovery_host import BOOT, PATIENCE
from tests.support.strays import Shop, ends_before_the_mount, run
from tests.support.waiting import until

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="needs root: mount")
COMMANDS = """
[groups.GROUP.resources.server]
kind = "command"
start = ["/bin/sh", "{folder}/start"]
stop = ["/bin/sh", "{folder}/stop"]
probe = ["/bin/sh", "{folder}/probe"]
"""
OWN = COMMANDS.replace("GROUP", "web")
OF_ANOTHER_GROUP = """
[groups.db]
nodes = ["alpha"]
redundant = false
requires = ["web"]
""" + COMMANDS.replace("GROUP", "db")
PROCESS = """
[groups.web.resources.server]
kind = "process"
command = ["/bin/sh", "{folder}/server"]
"""
SCRIPTS = {
    "start": "test -e serves || setsid sh $PWD/server >/dev/null 2>&1 &\n"
    "until test -s serves; do sleep 0.05; done",
    "stop": "test ! -e stuck && kill $(cat pid)",
    # With the file `races`, a stray begins just after the first start's probe has seen none.
    "probe": "test -e serves && exit\n"
    "test $HOLDFAST_EPOCH = 1 && rm races 2>/dev/null && sh start\nexit 7",
}
LISTENER = (
    "import socket, time; held = socket.create_server(('', {port})); print(); time.sleep(600)"
)


@pytest.fixture
def shop(tmp_path):
    for name, script in SCRIPTS.items():
        (tmp_path / name).write_text(f"cd {tmp_path}\n{script}\n")
    return Shop(tmp_path)


def start_by_hand(shop):
    run("sh", shop.folder / "start")
    assert shop.serves() == "empty"


def launch(shop, command):
    return subprocess.Popen(command, cwd=shop.folder / "data", stdout=subprocess.PIPE)


def stopped(made):
    return [(data.group, data.resource) for data in map(decode_data, made.all(ResourceStopped))]


async def inspected(made):
    """The group's report after `holdfast try`."""
    asked = PreflightRequest(group="web", node="alpha", boot=BOOT, thorough=True)
    subject = subjects.command("alpha", "recovery")
    return (await made.bus.request(subject, asked, PreflightReply, timeout=PATIENCE)).report


async def test_a_stray_ends_before_the_mount(shop, make_bus, nats_server):
    async with shop.recovery(make_bus, nats_server, OWN) as made:
        start_by_hand(shop)
        assert (await made.done("start", 1, "a")).error == ""
        assert shop.serves() == "production"
        assert (await made.event(ResourceStopped)).causationid
        assert (await made.done("stop", 1, "b")).error == ""
        assert shop.intact()


@pytest.mark.slow
async def test_a_stray_of_an_ocf_agent_ends_before_the_mount(nats_server, make_bus, tmp_path):
    with ocf(tmp_path) as part:
        await ends_before_the_mount("ocf", part, nats_server, make_bus, tmp_path)


@pytest.mark.slow
async def test_nothing_is_mounted_over_a_stray_that_does_not_end(shop, make_bus, nats_server):
    async with shop.recovery(make_bus, nats_server, OWN) as made:
        start_by_hand(shop)
        (shop.folder / "stuck").touch()
        assert "then run `holdfast start web`" in (await made.done("start", 1, "a")).error
        assert not shop.mounted()
        assert (await made.done("stop", 1, "b")).error, "I4"
        (shop.folder / "stuck").unlink()
        assert (await made.done("start", 2, "c")).error == ""
        assert (shop.serves(), shop.intact()) == ("production", True)


@pytest.mark.slow
async def test_a_stray_that_begins_after_the_sweep_ends_without_the_mount(
    shop, make_bus, nats_server
):
    async with shop.recovery(make_bus, nats_server, OWN) as made:
        (shop.folder / "races").touch()
        assert (await made.done("start", 1, "a")).error == ""
        assert (shop.serves(), shop.intact()) == ("production", True)
        await made.event(ResourceStopped)
        assert stopped(made) == [("web", "server")]


@pytest.mark.slow
async def test_a_probe_that_is_misled_by_the_data_prevents_no_start(shop, make_bus, nats_server):
    (shop.folder / "probe").write_text(f"grep -q production {shop.folder}/data/control || exit 7")
    async with shop.recovery(make_bus, nats_server, OWN) as made:
        assert (await made.done("start", 1, "a")).error == ""
        assert shop.serves() == "production"


@pytest.mark.slow
async def test_a_restart_of_the_file_system_ends_a_stray_too(shop, make_bus, nats_server):
    async with shop.recovery(make_bus, nats_server, OWN) as made:
        await made.done("start", 1, "a")
        # The stray begins as soon as the probe runs without the mount.
        (shop.folder / "probe").write_text(
            f"cd {shop.folder}; test -e serves && exit\n"
            "grep -q empty data/control && mkdir once && sh start && exit\nexit 7"
        )
        await made.failed("files", probe="test")
        await made.event(RecoverySucceeded)
        assert (shop.folder / "once").exists()
        assert (shop.serves(), shop.intact()) == ("production", True)


@pytest.mark.slow
async def test_a_mount_ends_the_stray_of_a_group_that_requires_it(shop, make_bus, nats_server):
    async with shop.recovery(make_bus, nats_server, OF_ANOTHER_GROUP) as made:
        await made.group("stopped", "db")
        start_by_hand(shop)
        (shop.folder / "stuck").touch()
        assert "server of group db" in (await made.done("start", 1, "a")).error
        await made.group("unknown", "db")
        assert (await made.done("start", 2, "b")).error
        assert not shop.mounted()

        (shop.folder / "stuck").unlink()
        await made.group("stopped", "db")
        start_by_hand(shop)
        assert (await made.done("start", 3, "c")).error == ""
        assert (shop.serves(), shop.mounted(), shop.intact()) == ("", True, True)


@pytest.mark.slow
async def test_a_standby_reports_a_stray_until_the_named_command_is_run(
    shop, make_bus, nats_server
):
    async with shop.recovery(make_bus, nats_server, OWN) as made:
        assert not (await inspected(made)).stray
        start_by_hand(shop)
        report = await inspected(made)
        assert report.stray
        run(*shlex.split(re.findall("`(.*)`", report.obstacle)[0]))
        await until(lambda: not shop.serves(), within=PATIENCE)
        assert not (await inspected(made)).stray


@pytest.mark.slow
@pytest.mark.parametrize("known_by", ["command", "port"])
async def test_nothing_is_mounted_over_a_copy_of_a_process(known_by, shop, make_bus, nats_server):
    (port,) = free_ports(1)
    listener = [sys.executable, "-uc", LISTENER.format(port=port)]
    if known_by == "command":
        more, command = PROCESS, ["/bin/sh", shop.server]
    else:
        same_port = f'exec {sys.executable} -c "{LISTENER.format(port=port)}"'
        shop.server.write_text(same_port)
        check = f'checks = [{{{{ kind = "tcp", host = "127.0.0.1", port = {port} }}}}]\n'
        more, command = PROCESS + check, listener
    async with shop.recovery(make_bus, nats_server, more) as made:
        with launch(shop, command) as copy:
            try:
                assert known_by == "command" or copy.stdout.readline()
                assert f"`kill {copy.pid}`" in (await inspected(made)).obstacle
                assert f"`kill {copy.pid}`" in (await made.done("start", 1, "a")).error
                assert not shop.mounted()
            finally:
                copy.terminate()
        assert (await made.done("start", 2, "b")).error == ""
        assert (await made.done("stop", 2, "c")).error == ""
        assert shop.intact()
