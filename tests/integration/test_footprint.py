"""Stops that a manager calls done while the kernel still has something of the resource."""

import os

import pytest

from holdfast.kinds.address.network import where
from holdfast.kinds.base import ActionFailed, ResourceState
from holdfast.kinds.ocf import section
from holdfast.kinds.ocf.section import OcfResource
from holdfast.kinds.volume.kind import VolumeKind
from holdfast.kinds.volume.section import VolumeResource
from holdfast.recovery.shell.groups import footprints, wrappers
from tests.support.loop_device import loop_device
from tests.support.mounting import cleared, need_mounts
from tests.support.network_namespace import neighbours
from tests.support.supervised import supervised
from tests.support.waiting import until
from tests.system.volumes.tools import need, run

pytestmark = pytest.mark.slow

AGENT = """#!/bin/sh
case $1 in
start) {start}; touch "$0.up" ;;
stop) rm -f "$0.up"; {stop} ;;
monitor) test -e "$0.up" || exit 7 ;;
*) exit 3 ;;
esac
"""


@pytest.fixture
def agent(tmp_path, monkeypatch):
    """Makes an agent; the name of a well-known one decides what its parameters claim."""
    monkeypatch.setattr(section, "ROOT", tmp_path)

    def make(name, start, stop, **parameters):
        config = OcfResource(agent=name, parameters=parameters, stop_timeout=60.0)
        config.program.parent.mkdir(parents=True)
        config.program.write_text(AGENT.format(start=start, stop=stop))
        config.program.chmod(0o755)
        return config

    return make


@pytest.fixture
def disk(tmp_path):
    need_mounts()
    image = tmp_path / "disk.raw"
    image.touch()
    os.truncate(image, 16 << 20)
    run("mkfs.ext4", "-q", image)
    (tmp_path / "data").mkdir()
    with loop_device(image) as device, cleared(tmp_path):
        yield device


async def test_an_agent_that_says_7_while_half_up_gets_its_stop(agent, tmp_path):
    half = tmp_path / "half"
    config = agent("server", f"touch {half}", f"rm {half}")
    with supervised(config, tmp_path) as server:
        await server.start()
        config.program.with_suffix(".up").unlink()
        await server.stop()
        assert not half.exists()
        await server.stop()  # of what is known to be stopped, the failing `rm` is not called


async def test_a_failed_stop_of_an_agent_is_not_undone_by_its_monitor(agent, tmp_path):
    with supervised(agent("server", "true", "exit 1"), tmp_path) as server:
        await server.start()
        with pytest.raises(ActionFailed, match="the stop command exited with 1"):
            await server.stop()


async def test_a_stop_command_reports_that_it_had_to_kill(agent, tmp_path):
    with supervised(agent("server", "true", "echo killed: a worker"), tmp_path) as server:
        await server.start()
        assert (await server.stop()).killed


@pytest.fixture
def lan():
    need("ip")
    with neighbours(["10.77.0.1/24"], ["10.77.0.2/24"]):
        yield


@pytest.mark.parametrize("by", ["stop", "lease"])
async def test_an_address_that_an_agent_leaves_is_removed(agent, lan, by, tmp_path):
    config = agent("IPaddr2", "ip address add 10.77.0.10/24 dev lan0", "true", ip="10.77.0.10")
    with supervised(config, tmp_path) as address:
        await address.start()
        address.restart_recovery()
        assert where("10.77.0.10")
        if by == "lease":
            address.end_lease()
            await until(lambda: not where("10.77.0.10"))
        await address.stop()
        assert not where("10.77.0.10")
        assert where("10.77.0.1")


async def test_a_lazy_unmount_is_no_stop_while_a_file_is_open(agent, disk, tmp_path, monkeypatch):
    data = tmp_path / "data"
    config = agent(
        "Filesystem", f"mount {disk} {data}", f"umount -l {data}; true", directory=str(data)
    )
    with supervised(config, tmp_path) as files:
        await files.start()
        files.restart_recovery()
        with (data / "file").open("w") as file:
            monkeypatch.setattr(wrappers, "RELEASED_WITHIN", 0.0)
            with pytest.raises(ActionFailed, match=f"file system on {disk} is still in use"):
                await files.stop()
            file.write("it still takes writes")
        # A mount namespace that another test has made meanwhile may hold a copy of the mount.
        monkeypatch.setattr(wrappers, "RELEASED_WITHIN", 60.0)
        await files.stop()


async def test_a_mount_that_was_there_before_a_failed_start_is_not_the_resources(
    agent, disk, tmp_path
):
    data = tmp_path / "data"
    run("mount", disk, data)
    with supervised(agent("Filesystem", "exit 1", "true", directory=str(data)), tmp_path) as files:
        with pytest.raises(ActionFailed):
            await files.start()
        files.restart_recovery()
        await files.stop()
    assert data.is_mount()


async def test_a_volumes_device_is_left_while_it_is_mounted_or_open_for_writing(disk, tmp_path):
    volume = VolumeKind(
        VolumeResource(volume="data"), node="a", boot="b", bus=None, served=str(disk)
    )
    footprint = await volume.footprint(ResourceState())
    with open(disk, "rb"):  # noqa: ASYNC230
        assert footprints.leftover(footprint) == ""
    with open(disk, "wb"):  # noqa: ASYNC230
        assert f"pid {os.getpid()} still has {disk} open for writing" in footprints.leftover(
            footprint
        )
    run("mount", disk, tmp_path / "data")
    assert footprints.leftover(footprint) == f"{disk} is still mounted at {tmp_path}/data"
