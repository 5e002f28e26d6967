"""The sandbox of a rehearsal on this machine, for groups without units."""

import asyncio
import json
import os
import shutil
import signal
import socket
import sys
import time

import pytest

from holdfast.kinds.base import ActionFailed
from holdfast.local import netlink
from holdfast.local.stopping import end
from holdfast.recovery.rehearsal import planning
from holdfast.recovery.rehearsal import run as run_module
from tests.support.standby import Standby, on_volume, sh
from tests.support.waiting import until

TOOLS = ("nbdkit", "nbdfuse", "fusermount3", "losetup", "mkfs.ext4", "mkfs.xfs", "ip")
pytestmark = [
    pytest.mark.volumes,
    pytest.mark.skipif(os.geteuid() != 0, reason="the sandbox needs root"),
    pytest.mark.skipif(not all(map(shutil.which, TOOLS)), reason=f"needs {', '.join(TOOLS)}"),
]
PID_NAMESPACE = "/proc/self/ns/pid"
PAGE = 'checks = [{ kind = "http", url = "http://127.0.0.1:8080/index.html" }]'
WROTE = 'checks = [{ kind = "command", command = ["test", "-s", "/var/log/other.log"] }]'
PORT = 'checks = [{ kind = "tcp", host = "127.0.0.1", port = 8080 }]'


def program(script, more=""):
    command = json.dumps(["sh", "-c", script])
    return f'[groups.shop.resources.web]\nkind = "process"\ncommand = {command}\n{more}\n'


def serving(folder):
    return f"exec {sys.executable} -m http.server -b 127.0.0.1 -d {folder} 8080"


@pytest.fixture
def standby(tmp_path):
    (content := tmp_path / "content").mkdir()
    (content / "index.html").write_text("from the volume")
    (found := Standby(tmp_path)).fill(content)
    return found


async def test_a_sound_group_passes_and_reaches_nothing_of_the_node(standby, tmp_path, monkeypatch):
    (tmp_path / "own").write_text("the node's")
    (standby.secrets / "recovery.nk").write_text("key")
    with socket.socket(socket.AF_UNIX) as unix, socket.create_server(("127.0.0.1", 0)) as tcp:
        monkeypatch.chdir(tmp_path)
        unix.bind("daemon.sock")
        unix.listen()
        connect = f"{sys.executable} -c 'from socket import *; socket(%s).connect(%s)'"
        tries = {
            "volume": "grep -q from data/index.html",
            "write": "echo changed >own",
            "unix": connect % ("AF_UNIX", '"daemon.sock"'),
            "tcp": connect % ("", f'("127.0.0.1", {tcp.getsockname()[1]})'),
            "link": "ip link | grep link-netns",
            "key": "cat secrets/recovery.nk",
            "sysctl": "test -w /proc/sys/vm/swappiness -o -w /sys/kernel/mm/ksm/run",
            "devices": "ls /dev | grep -E 'loop|nbd|vd|sd|watchdog|rtc|kmsg'",
            "mknod": "mknod node c 1 3",
            "processes": f"readlink {PID_NAMESPACE} | grep -F '{os.readlink(PID_NAMESPACE)}'",
            "last for oom": "grep -qvx 1000 /proc/self/oom_score_adj",
        }
        script = "".join(f"({one}) >/dev/null 2>&1 && echo {name}\n" for name, one in tries.items())
        result = await standby.rehearse(
            on_volume(tmp_path / "data") + program(serving(tmp_path / "data"), PAGE),
            f"cd {tmp_path}\n{script}exit 3",
        )
    assert result.outcome == "passed", result
    assert (result.ran.exit_code, result.ran.output) == (3, "volume\nwrite\n")
    assert (tmp_path / "own").read_text() == "the node's"
    assert not (tmp_path / "data").exists()
    assert "the real network" in result.untried


OWN_ADDRESSES = """
import socket
for family, away in (socket.AF_INET, "198.51.100.7"), (socket.AF_INET6, "2001:db8:7::7"):
    try:
        with socket.socket(family, socket.SOCK_DGRAM) as asking:
            asking.connect((away, 53))  # sends nothing
            print(asking.getsockname()[0])
    except OSError:
        print("no route")
"""
CALL_AWAY = """
import errno, socket
with socket.socket() as calling:
    calling.settimeout(2)  # less than the kernel usually asks for a neighbour
    assert calling.connect_ex(("198.51.100.7", 80)) in (errno.EHOSTUNREACH, errno.ENETUNREACH)
"""


async def test_the_default_route_is_the_nodes_and_leads_nowhere(standby, tmp_path):
    (tmp_path / "own.py").write_text(OWN_ADDRESSES)
    (tmp_path / "call.py").write_text(CALL_AWAY)
    look = f"{sys.executable} {tmp_path}/own.py; ip -4 route show default | cut -d' ' -f1-5"
    if "default" not in (outside := sh(look)):
        pytest.skip("needs a default route")
    command = f"{look}; {sys.executable} {tmp_path}/call.py"
    result = await standby.rehearse(program("exec sleep 100"), command)
    assert (result.ran.exit_code, result.ran.output.split()) == (0, outside.split()), result


async def test_a_program_that_ends_after_its_start_fails_with_its_logs(standby):
    script = "echo no such option; echo cause in a file >/var/log/rehearsed.log; sleep 0.3; exit 4"
    earlier = program("echo up >/var/log/other.log; exec sleep 100", WROTE).replace(".web]", ".db]")
    result = await standby.rehearse(earlier + program(script))
    assert (result.outcome, result.reason) == ("failed", "web ends soon after its start")
    assert result.log == ["no such option", "/var/log/rehearsed.log:", "cause in a file"]
    assert "exited with 4" in result.detail
    sh("test ! -e /var/log/rehearsed.log")


@pytest.mark.parametrize(
    ("first", "outcome", "reason"),
    [
        ("mkdir -p /srv/other; echo 1 >/srv/other/index.html", "failed", "/srv/other"),
        (
            "mkdir -p /srv/other; echo 1 >/srv/other/session",
            "cannot",
            "uses nothing on volume data",
        ),
    ],
)
async def test_a_service_that_uses_nothing_does_not_pass(standby, tmp_path, first, outcome, reason):
    data = tmp_path / "data"
    web = program(f"{first}; ls -lR {data}; cd {data}; {serving(data)}", PORT)
    result = await standby.rehearse(on_volume(data) + web)
    assert result.outcome == outcome, result
    assert result.reason.endswith(reason)


async def test_a_check_that_cannot_tell_is_no_pass(standby):
    check = 'checks = [{ kind = "command", command = ["/no/such/check"] }]'
    result = await standby.rehearse(program("exec sleep 100", check))
    assert (result.outcome, result.reason) == ("cannot", "the check command-1 of web cannot tell")


async def test_commands_run_on_the_groups_address(standby):
    card = next(one.name for one in netlink.links() if one.up and not one.loopback)
    result = await standby.rehearse(f"""
[groups.shop.resources.address]
kind = "address"
address = "192.0.2.77/24"
interface = "{card}"
[groups.shop.resources.web]
kind = "command"
start = ["sh", "-c", "{sys.executable} -m http.server -b 192.0.2.77 80 & echo $! >/run/web.pid"]
stop = ["true"]
probe = ["sh", "-c", "kill -0 $(cat /run/web.pid) || exit 7"]
checks = [{{ kind = "tcp", host = "192.0.2.77", port = 80 }}]
""")
    assert result.outcome == "passed", result
    assert "192.0.2.77" not in sh("ip address")


async def test_the_real_xfs_mounts_beside_a_killed_run(standby, tmp_path):
    sh(f"mkfs.xfs -qf {standby.image}")
    group = on_volume(tmp_path / "data", "xfs") + program("exec sleep 100")
    async with standby.prepared(group, "sleep 100") as (run, perform):
        performing = asyncio.create_task(perform)
        await until(lambda: "start web" in standby.steps or performing.done(), within=60)
        assert not performing.done(), performing.result()
        run.kill()
        await end(performing)
        assert await run.ended(10)
        assert standby.left()
        sh(f"cd {tmp_path}; mkdir real; mount -o loop {standby.image} real; umount real")


async def test_nothing_is_left_wherever_it_is_killed(standby, tmp_path):
    group = on_volume(tmp_path / "data") + program(serving(tmp_path / "data"), PAGE)
    began = time.monotonic()
    built = began + (await standby.rehearse(group)).answered_after
    for share in range(8):
        async with standby.prepared(group) as (run, perform):
            performing = asyncio.create_task(perform)
            await asyncio.sleep((built - began) * share / 6)
            run.kill()
            await end(performing)


async def test_writes_to_another_file_system_of_the_node_are_bounded_and_thrown_away(
    standby, tmp_path, monkeypatch
):
    monkeypatch.setattr(planning, "MOST_ROOM", 16 << 20)
    sh(f"mkdir '{(other := tmp_path / 'a, b:c')}'; mount -t tmpfs other '{other}'")
    try:
        (other / "own").write_text("the node's")
        script = f"cd '{other}'; grep -q node own || exit; rm own; cat /dev/zero >large"
        result = await standby.rehearse(program(script))
        assert (result.outcome, result.reason) == (
            "cannot",
            "it writes more than 16 MiB to the node",
        )
        assert os.listdir(other) == ["own"]
    finally:
        sh(f"umount '{other}'")


@pytest.mark.parametrize("how", [signal.SIGKILL, signal.SIGSTOP])
async def test_nothing_is_left_when_the_view_dies_or_hangs(standby, tmp_path, monkeypatch, how):
    monkeypatch.setattr(run_module, "END_WITHIN", 2.0)
    monkeypatch.setattr(run_module, "REMOVE_WITHIN", 5.0)
    data = tmp_path / "data"
    writer = program(f"while :; do date >>{data}/log; sync {data}/log; done")
    async with standby.prepared(on_volume(data) + writer) as (run, perform):
        performing = asyncio.create_task(perform)
        await until(lambda: "verify" in standby.steps or performing.done(), within=60)
        standby.server.send_signal(how)
        run.kill()
        await end(performing)
        async with asyncio.timeout(60):
            while standby.left():  # recovery repeats a removal that fails
                try:
                    await run.remove()
                except ActionFailed:
                    await asyncio.sleep(0.5)
