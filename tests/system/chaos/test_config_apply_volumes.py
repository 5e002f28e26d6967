"""A replicated volume's life by `config apply`: a new member, a larger size, removal and return."""

from pathlib import Path

import pytest

from holdfast.console.commands.config_apply import apply
from holdfast.console.commands.group import stop
from tests.support.cluster import RunningCluster
from tests.support.config_author import Operator
from tests.support.nats import free_ports
from tests.support.nbd_client import Client
from tests.support.waiting import until

pytestmark = [pytest.mark.asyncio(loop_scope="module"), pytest.mark.chaos, pytest.mark.timeout(400)]
MIB = 1 << 20
VOLUME = """
[groups.{group}]
nodes = ["beta"]
resources.store = {{ kind = "volume", volume = "attic" }}
[volumes.attic]
driver = "replicated"
size = "{size}MiB"
"""
MEMBER = 'members.{0} = {{ path = "{1}/{0}.{2}", port = {3}, socket = "{1}/{0}.nbd" }}\n'


def data_paths(folder: Path) -> int:
    """How many processes have a copy in that folder as their argument."""
    count = 0
    for process in Path("/proc").glob("[0-9]*"):
        try:
            count += f"--file\0{folder}/".encode() in (process / "cmdline").read_bytes()
        except OSError:
            continue
    return count


async def test_a_volume_gets_a_member_grows_is_removed_and_returns(
    cluster: RunningCluster,
    tmp_path_factory: pytest.TempPathFactory,
    capsys: pytest.CaptureFixture[str],
) -> None:
    folder, (port,) = tmp_path_factory.mktemp("a"), free_ports(1)
    ann = Operator(cluster, folder)

    def text(group: str, size: int, nodes=("beta", "alpha"), suffix="raw") -> str:
        members = "".join(MEMBER.format(node, folder, suffix, port) for node in nodes)
        return ann.own + VOLUME.format(group=group, size=size) + members

    async def removed(group: str) -> None:
        assert await stop(group, which=ann.which) == 0
        assert await ann.applies(ann.own) == 0
        assert "ends the data paths of the volume attic" in capsys.readouterr().out
        await until(lambda: not data_paths(folder), within=30, what="the data paths end")

    assert await ann.applies(text("first", 8, ["beta"])) == 0
    with Client(folder / "beta.nbd", export=b"attic") as client:
        assert client.write(0, b"old") == client.flush() == 0
        assert await ann.applies(text("first", 8)) == 0
        await cluster.seen("volume_set_changed", volume="attic", change="taken_in", member="alpha")
        assert await ann.applies(text("first", 16)) == 0
        assert client.write(16 * MIB - 3, b"new") == client.flush() == 0
    assert (folder / "alpha.raw").read_bytes() == b"old" + bytes(16 * MIB - 6) + b"new"
    assert await ann.applies(text("first", 8)) == 1
    assert await ann.applies(text("first", 16, ["beta"])) == 1
    said = capsys.readouterr().out
    assert "cannot shrink" in said
    assert "holdfast volume members remove attic alpha" in said

    assert data_paths(folder) == 2
    await removed("first")
    assert await ann.applies(text("second", 24)) == 0
    with Client(folder / "beta.nbd", export=b"attic") as client:
        assert (client.size, client.read(16 * MIB - 3, 3)) == (24 * MIB, b"new")

    await removed("second")
    elsewhere = ann.writes(text("third", 24, suffix="other"))
    assert await apply(elsewhere, yes=True, timeout=15, which=ann.which) == 1
    assert "a removed volume had this name" in capsys.readouterr().out
    await cluster.audit()
