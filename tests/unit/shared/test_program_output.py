"""A user's program prints a secret: no reason has it, and the log that the reason names does."""

import asyncio
import math
import os
import stat
from pathlib import Path

import msgspec
import pytest

from holdfast import checks, log_reading
from holdfast.checks.probe import Own
from holdfast.config.model import (
    CommandCheck,
    CommandResource,
    FenceDevice,
    Node,
    ProcessResource,
    RedisCheck,
)
from holdfast.failover_decider.shell.fence_agent import fence
from holdfast.kinds import registry
from holdfast.kinds.address import route_command
from holdfast.kinds.address.routing import Holder
from holdfast.kinds.base import ActionFailed, ResourceState, RunAction
from holdfast.kinds.container import connection
from holdfast.kinds.container.members import explain_start_failure
from holdfast.kinds.ocf import section as ocf
from holdfast.kinds.site import Site
from holdfast.kinds.vm.answers import without_hook_output
from holdfast.local import child_log, program_logs
from holdfast.local.program_logs import ProgramLog
from holdfast.recovery.shell.roles import RoleCommands
from holdfast.storage_replication.shell.drivers import nas
from holdfast.storage_replication.shell.drivers.base import VolumeProblem
from holdfast.wire import MAX_MESSAGE_BYTES
from holdfast.wire.logs import MAX_FILES, MAX_LINES, LogsRequest
from holdfast.workloads.deadman import DeadMan
from tests.support.waiting import until

SECRET = "Xk29-fq7"
FAILS = ["sh", "-c", f"echo {SECRET}; echo {SECRET} >&2; exit 1"]
START = RunAction(1, "start", "web", "app", 1, ResourceState(token="t"), 60.0, "", "")
NAMED = "see `holdfast logs web app`"


def make_kind(config, folder: Path):
    dead_man = DeadMan()
    dead_man.arm(math.inf)
    log = folder / "web.app.log"
    site = Site("alpha", "b", log=log, dead_man=dead_man, spawned=id, bus=None, volumes={})
    return registry.make(config, site), log


def assert_withheld(reason: str, log: Path, named: str = NAMED) -> None:
    assert SECRET not in reason
    assert named in reason
    assert SECRET in log.read_text()
    assert stat.S_IMODE(log.stat().st_mode) == 0o600


async def test_a_process_that_ends(tmp_path):
    kind, log = make_kind(ProcessResource(command=FAILS), tmp_path)
    running = await kind.start(START)
    await asyncio.wait_for(running.died.wait(), 60)
    assert_withheld(running.how(), log)


async def test_a_start_command_that_fails(tmp_path):
    config = CommandResource(start=FAILS, stop=["true"], probe=["sh", "-c", "exit 7"])
    kind, log = make_kind(config, tmp_path)
    with pytest.raises(ActionFailed) as raised:
        await kind.start(START)
    assert_withheld(str(raised.value), log)


@pytest.mark.parametrize(
    ("marked", "named"), [("", NAMED), ("echo ocf-exit-reason:no disk;", "no disk")]
)
async def test_an_ocf_agent_is_quoted_only_where_it_marks_a_reason(
    marked, named, tmp_path, monkeypatch, logged
):
    monkeypatch.setattr(ocf, "ROOT", tmp_path)
    config = ocf.OcfResource(agent="test:agent")
    config.program.parent.mkdir(parents=True)
    config.program.write_text(f"#!/bin/sh\n{marked} echo {SECRET}; exit 1\n")
    config.program.chmod(0o755)
    kind, log = make_kind(config, tmp_path)
    with pytest.raises(ActionFailed) as raised:
        await kind.start(START)
    assert_withheld(str(raised.value), log, named)
    result = await Own.of(config, checks.Setting.of(config, "web", "app", 1, "alpha")).run()
    assert_withheld(result.reason, await logged("web.app", SECRET), named)


@pytest.mark.parametrize("end", ["exit 1", "exit 127", "kill -9 $$", "sleep 600"])
async def test_a_command_check_that_fails(end, logged):
    setting = checks.Setting.of(ProcessResource(command=["x"]), "web", "app", 1, "alpha")
    deadline = 1.0 if "sleep" in end else 60.0
    check = CommandCheck(command=["sh", "-c", f"echo {SECRET}; {end}"], deadline=deadline)
    result = await checks.run(check, setting)
    assert_withheld(result.reason, await logged("web.app", SECRET))


async def test_a_database_that_answers_with_an_error(logged):
    async def refuse(reader, writer):
        await reader.read(100)
        writer.write(f"-{SECRET} is wrong\r\n".encode())
        writer.close()

    setting = checks.Setting.of(ProcessResource(command=["x"]), "web", "app", 1, "alpha")
    async with await asyncio.start_server(refuse, "127.0.0.1", 0) as server:
        check = RedisCheck(host="127.0.0.1", port=server.sockets[0].getsockname()[1], deadline=60)
        result = await checks.run(check, setting)
    assert_withheld(result.reason, await logged("web.app", SECRET))


async def test_a_role_command_that_fails(tmp_path, logged):
    failures = []
    commands = RoleCommands({"web": FAILS}, "a", tmp_path, lambda: {"web": True}, failures.append)
    running = asyncio.create_task(commands.run())
    commands.changed()
    await until(lambda: failures)
    running.cancel()
    await asyncio.wait([running])
    log = await logged("web.on_role_change", SECRET)
    assert_withheld(failures[0].reason, log, "holdfast logs web on_role_change")


async def test_a_route_command(logged):
    log = ProgramLog("web", "app")
    with pytest.raises(route_command.NoAnswer) as raised:
        await route_command.claim(FAILS, "192.0.2.1", "alpha", 60, log)
    assert_withheld(str(raised.value), await logged("web.app", SECRET))
    elsewhere = ["sh", "-c", "echo server 7; exit 3"]
    assert await route_command.check(elsewhere, "192.0.2.1", "alpha", log) == (Holder.ELSEWHERE, "")
    await logged("web.app", "server 7")


async def test_a_grant_command_that_fails(logged):
    with pytest.raises(VolumeProblem) as raised:
        await asyncio.to_thread(nas._run, "`grant`", FAILS, {}, 60, log=ProgramLog("v", "grant"))
    assert_withheld(str(raised.value), await logged("v.grant", SECRET), "holdfast logs v grant")


@pytest.mark.parametrize(
    "body",
    [
        f"failed to mount local volume: mount //nas/x:/data, data: password={SECRET}: no route",
        f'exec: "serve --password={SECRET}": executable file not found in $PATH',
    ],
)
async def test_a_container_engine_that_refuses(body, logged):
    refused = connection.Refused(500, body)
    assert SECRET not in str(refused)
    failure = explain_start_failure(refused, None, ProgramLog("web", "app"))
    assert_withheld(str(failure), await logged("web.app", SECRET))


async def test_a_login_to_a_hypervisor_that_fails(tmp_path, logged):
    agent, ssh = tmp_path / "fence_virsh", tmp_path / "ssh"
    parameters = "".join(
        f'<parameter name="{name}"><content type="string"/></parameter>'
        for name in ("action", "ip", "username", "plug", "ssh_path")
    )
    actions = '<action name="off"/><action name="status"/>'
    agent.write_text(
        f'#!/bin/sh\necho \'<resource-agent name="fence_virsh"><parameters>{parameters}'
        f"</parameters><actions>{actions}</actions></resource-agent>'"
    )
    ssh.write_text(f"#!/bin/sh\necho 'Permission denied for {SECRET}'; exit 255")
    agent.chmod(0o755)
    ssh.chmod(0o755)
    options = {"ip": "127.0.0.1", "username": "root", "ssh_path": str(ssh)}
    node = Node(address="127.0.0.1", fence=[FenceDevice(agent=str(agent), options=options)])
    detail = (await fence("alpha", "boot", node, "status")).detail
    assert "(Permission denied)" in detail
    assert_withheld(detail, await logged("alpha.fence", SECRET), "holdfast logs alpha fence")


def test_a_hook_of_libvirt_is_quoted_only_if_it_is_ours():
    error = (
        "error: Failed to start domain 'erp'\nerror: Hook script execution failed: internal error: "
        "Child process (LC_ALL=C /etc/libvirt/hooks/qemu erp prepare begin -) unexpected exit "
        "status 1: "
    )
    assert SECRET not in without_hook_output(f"{error}{SECRET}\nerror: {SECRET}\n")
    ours = f"{error}Holdfast protects erp, and its group does not run here: see holdfast status\n"
    assert without_hook_output(ours) == ours


async def test_a_log_is_bounded_and_a_repeated_entry_is_written_once(logged):
    log = ProgramLog("web", "app")
    for output in (b"same", b"same", b"other"):
        log.keep("check", output)
    assert (await logged("web.app", "other")).read_text().count("same") == 1
    for number in range(200):
        log.keep("check", b"x" * 100_000 + b"entry %d" % number)
    file = await logged("web.app", "entry 199")
    sizes = [one.stat().st_size for one in file.parent.iterdir()]
    assert len(sizes) == 2
    assert max(sizes) < child_log.MAX_BYTES + 2 * program_logs.MAX_ENTRY


def read_logs(state: Path, name: str = "web", **keys):
    request = LogsRequest(operator="ann", name=name, **keys)
    return log_reading.read(state, log_reading.NODE_FOLDERS, request)


def test_only_the_wanted_regular_files_are_read_across_their_rotation(tmp_path):
    folder = tmp_path / "recovery/log"
    folder.mkdir(parents=True)
    (folder / "web.app.log.1").write_text("one\ntwo\n")
    (folder / "web.app.log").write_text("three\n")
    (folder / "web2.app.log").write_text("another group\n")
    (folder / "web.link.log").symlink_to(folder / "web2.app.log")
    os.mkfifo(folder / "web.pipe.log")
    assert [one.content for one in read_logs(tmp_path, lines=2).logs] == [b"two\nthree"]
    assert read_logs(tmp_path, part="other").logs == []


def test_the_largest_reply_fits_into_a_message(tmp_path):
    folder, group = tmp_path / "storage_replication/output", "g" * 64
    folder.mkdir(parents=True)
    for number in range(100):
        (folder / f"{group}.{number:064}.log").write_bytes(b"\x1b" * 50_000)
    reply = read_logs(tmp_path, group, lines=MAX_LINES)
    assert (len(reply.logs), reply.omitted) == (MAX_FILES, 100 - MAX_FILES)
    assert len(msgspec.json.encode(reply)) <= MAX_MESSAGE_BYTES
