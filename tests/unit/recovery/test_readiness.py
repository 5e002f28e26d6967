"""What a passive node finds out by itself, and what it says of it."""

import dataclasses
import os
import socket

import pytest

from holdfast.config.model import HttpCheck, ProcessResource, TcpCheck
from holdfast.kinds.address.section import AddressResource
from holdfast.kinds.container.section import ContainerResource
from holdfast.kinds.filesystem.section import FilesystemResource
from holdfast.local import image
from holdfast.recovery.shell.readiness import ability, inspection, jobs, poller
from holdfast.recovery.shell.reporter import ReadinessSignals
from holdfast.structs import replace
from tests.unit.recovery.test_ability import commanded, plan, script, stopped


@pytest.fixture(autouse=True)
def patient(monkeypatch):
    monkeypatch.setattr(inspection, "WITHIN", 60.0)
    monkeypatch.setattr(inspection, "CONNECT_WITHIN", 60.0)
    monkeypatch.setattr(poller, "BACKGROUND_WITHIN", 60.0)


def passive(**resources):
    made = plan(**resources)
    return poller.Readiness(made, lambda: stopped(made), lambda: None)


async def test_a_preflight_sees_that_a_job_has_just_been_corrected(tmp_path, monkeypatch):
    monkeypatch.setattr(ability, "WITHIN", 60.0)
    monkeypatch.setattr(jobs, "SEARCH_WITHIN", 60.0)
    monkeypatch.setattr(image, "host_root", lambda: str(tmp_path))
    job = tmp_path / "etc/cron.d/mirror"
    job.parent.mkdir(parents=True)
    job.write_text("0 4 * * * root rsync -a --delete /srv/holdfast-test /backup\n")
    data = FilesystemResource(device="/dev/absent", mountpoint="/srv/holdfast-test")
    made = dataclasses.replace(plan(data=data), moving=("/srv/holdfast-test",))
    node = poller.Readiness(made, lambda: replace(stopped(made), phase="active"), lambda: None)
    await node.refresh()
    assert "/etc/cron.d/mirror" in node.jobs
    job.unlink()
    await node.preflight()
    assert not node.jobs


async def test_a_taken_port_is_found_within_a_day_and_its_cure_within_a_minute(monkeypatch):
    now, told = [0.0], []
    monkeypatch.setattr(poller.clock, "monotonic", lambda: now[0])
    signals = ReadinessSignals("alpha", told.append)

    async def after(seconds):
        now[0] += seconds
        await node.refresh()
        signals.see({"web": node})
        return [one.data.state for one in told]

    with socket.socket() as other:
        other.bind(("127.0.0.1", 0))
        check = TcpCheck(host="127.0.0.1", port=other.getsockname()[1])
        node = passive(server=ProcessResource(command=["true"], checks=[check]))
        assert await after(60) == []
        other.listen()
        assert await after(60) == []
        assert await after(86_400) == await after(60) == ["degraded"]
        assert (node.unable, "something else answers" in node.obstacle) == ("", True)
    assert await after(60) == ["degraded", "ok"]
    assert told[1].cause == told[0].id


async def test_a_slow_look_takes_no_finding_back(tmp_path, monkeypatch):
    node = passive(one=commanded(script(tmp_path, "exit 127")))
    await node.refresh()
    script(tmp_path, "sleep 60")
    monkeypatch.setattr(ability, "WITHIN", 0.1)
    monkeypatch.setattr(poller, "BACKGROUND_WITHIN", 0.1)
    assert "a program is missing" in (await node.preflight()).unable
    assert (await node.inspect(idle=True)).unchecked == [0]


@pytest.mark.parametrize(("bound", "found"), [("", ["server", "box"]), ("127.0.0.1", [])])
async def test_a_port_of_the_groups_address_is_taken_by_who_listens_everywhere(bound, found):
    with socket.create_server((bound, 0)) as other:
        at = f"192.0.2.10:{other.getsockname()[1]}"
        made = plan(
            address=AddressResource(address="192.0.2.10/24"),
            server=ProcessResource(command=["true"], checks=[HttpCheck(url=f"http://{at}/")]),
            box=ContainerResource(name="box", image="any", ports=[f"{at}:80"]),
        )
        said = await inspection.obstacles(made, idle=False)
    assert [one.partition(":")[0] for one in said] == found


@pytest.mark.skipif(os.geteuid() != 0, reason="only root may mount")
@pytest.mark.parametrize(
    ("device", "point", "idle", "finding"),
    [
        ("/dev/null", "new", True, ""),
        ("LABEL=nothing", "new", False, "by-label/nothing is not there"),
        ("/dev/null", "file", False, "is not a folder"),
        ("/dev/null", ".", True, "holds file, which the mount would hide"),
        ("/dev/null", ".", False, ""),
        ("/dev/null", "/proc", False, "is mounted at /proc"),
    ],
)
async def test_device_and_mount_point(tmp_path, device, point, idle, finding):
    (tmp_path / "file").touch()
    files = FilesystemResource(device=device, mountpoint=str(tmp_path / point))
    said = "".join(await inspection.obstacles(plan(files=files), idle=idle))
    assert finding in said if finding else not said
    assert os.listdir(tmp_path) == ["file"]
