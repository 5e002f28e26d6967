"""A real cluster and a real engine: data that would stay on a node is reported everywhere."""

import json

import pytest

from holdfast.console.sandbox.demo.processes import run
from tests.support.cluster import RunningCluster
from tests.support.cluster_fixture import running
from tests.support.config_author import Operator
from tests.support.container_engine import own_engine, possible

pytestmark = [
    pytest.mark.compose,
    pytest.mark.skipif(not possible(), reason="needs root and dockerd"),
]

GROUP = """
[groups.shop]
nodes = ["alpha", "beta"]
enabled = false
[groups.shop.resources.app]
kind = "container"
compose = "/srv/shop/compose.yaml"
engine = "{socket}"
"""
SAID = "app of group shop keeps data in the volume shop_db, which a move would leave behind"


def make_project(engine):
    nfs = {"type": "nfs", "o": "addr=127.0.0.1", "device": ":/export"}
    engine.ask("POST", "/volumes/create", {"Name": "shop_files", "DriverOpts": nfs})
    mounts = [
        {"Type": "volume", "Source": "shop_db", "Target": "/db"},
        {"Type": "volume", "Source": "shop_seed", "Target": "/seed", "ReadOnly": True},
        {
            "Type": "volume",
            "Source": "shop_files",
            "Target": "/files",
            "VolumeOptions": {"NoCopy": True},
        },
    ]
    labels = {"com.docker.compose.project": "shop", "com.docker.compose.service": "db"}
    engine.make("shop-db-1", ["sleep", "1000"], Labels=labels, HostConfig={"Mounts": mounts})


async def test_plan_try_and_status_name_it_until_the_file_accepts_it(tmp_path, tmp_path_factory):
    def reported(status):
        return any(one.local_data for one in status.groups)

    async def holdfast(*words):
        code, said = await run(cluster.holdfast(*words), timeout=90)
        return code, " ".join(said.split())

    with own_engine(tmp_path_factory.mktemp("engine")) as engine:
        make_project(engine)
        async with running(RunningCluster(tmp_path)) as cluster:
            ann = Operator(cluster, tmp_path)
            text = ann.own + GROUP.format(socket=engine.socket)
            _, said = await holdfast("config", "plan", str(ann.writes(text)))
            assert SAID in said
            assert await ann.applies(text) == 0

            await cluster.status_where(reported, "the data is reported")
            code, said = await holdfast("status")
            assert (code, SAID in said) == (1, True), said
            _, said = await holdfast("try", "shop", "--json")
            assert [SAID in " ".join(one["obstacles"]) for one in json.loads(said)] == [True, True]
            code, said = await holdfast("switchover", "shop")
            assert (code, SAID in said) == (1, True), said
            signal = await cluster.seen("health_signal", since="", probe="readiness")
            assert SAID in signal.data["reason"]

            text += "local_data = true\n"
            _, said = await holdfast("config", "plan", str(ann.writes(text)))
            assert "leave behind" not in said
            assert await ann.applies(text) == 0
            await cluster.status_where(lambda status: not reported(status), "it is accepted")
