"""An image of a lost cluster is restored into a new one, whose group cannot start without it."""

import os
import re
import sys

import pytest

from holdfast.console.sandbox.demo.processes import run
from tests.support.cluster import HOSTS
from tests.support.cluster_fixture import running
from tests.support.restores import exported
from tests.support.volume_cluster import VolumeCluster

pytestmark = [pytest.mark.chaos, pytest.mark.timeout(300)]
MIB = 1 << 20
SERVICE = """
import sys, time
from holdfast.local.nbd_client import NbdClient
with NbdClient(sys.argv[1], "ledger") as volume:
    assert volume.read(0, 6) == b"orders", "there is no database"
    time.sleep(600)
"""


class NewCluster(VolumeCluster):
    def __init__(self, folder):
        super().__init__(folder, size="16MiB")
        (folder / "service.py").write_text(SERVICE)
        config = folder / "cluster.toml"
        command = f'["{sys.executable}", "{folder}/service.py", "{folder}/{{node}}.nbd"]'
        text = re.sub(
            r"command = \[.*?recovery = [^\n]*",
            f"command = {command}\nrecovery = {{ attempts = 1, window = 300 }}",
            config.read_text(),
            flags=re.DOTALL,
        )
        config.write_text(text)

    async def healthy(self):
        await self.seen("resource_failed", "recovery_exhausted", resource="web")


async def test_bad_images_change_nothing_and_a_sound_one_brings_the_service_back(tmp_path):
    content = b"orders" + os.urandom(5 * MIB + 506)
    sound = exported(tmp_path / "sound.tar", {"orders": content})
    raw = sound.read_bytes()
    (tmp_path / "truncated.tar").write_bytes(raw[:-2048])
    (tmp_path / "damaged.tar").write_bytes(raw[:MIB] + bytes([raw[MIB] ^ 1]) + raw[MIB + 1 :])
    exported(tmp_path / "large.tar", {"orders": bytes(17 * MIB)})
    async with running(NewCluster(tmp_path / "new")) as cluster:

        async def restore(name):
            command = cluster.holdfast("volume", "restore", "ledger", "--yes")
            code, said = await run([*command, "--from", str(tmp_path / name)], timeout=200)
            return code, " ".join(said.split())

        for name, cause in {
            "truncated.tar": "it is truncated",
            "damaged.tar": "orders.raw does not match its checksum",
            "large.tar": f"set its `size` to at least {17 * MIB}",
        }.items():
            code, said = await restore(name)
            assert (code, cause in said) == (2, True), said
        assert not (await cluster.group()).stopped_by_operator
        assert all(cluster.device(host).read_bytes() == bytes(16 * MIB) for host in HOSTS)

        code, said = await restore("sound.tar")
        assert code == 0, said
        assert "group orders of cluster lost" in said
        await cluster.in_sync()
        for host in HOSTS:
            assert cluster.device(host).read_bytes() == content.ljust(16 * MIB, b"\0")
        restored = await cluster.seen("volume_restored")
        assert (await cluster.wait_active()).epoch > restored.data["epoch"]
