"""The subscribers of docs/examples, against a cluster that `holdfast deploy` has installed."""

import asyncio
import shutil

import pytest

from tests.support import lab
from tests.support.subscriber import all_hear_of_a_failover, node_example
from tests.system.lab.test_deploy import GROUP, INIT, PLACES, site, software  # noqa: F401

pytestmark = [pytest.mark.lab, pytest.mark.timeout(1800)]


def test_each_needs_only_a_copy_of_the_readers_folder(tmp_path, software):  # noqa: F811
    node, wheels = node_example(tmp_path), software.preinstalled(software.present())
    with site(tmp_path, software, *PLACES) as (desk, alpha, beta, witness):
        desk.run(f"{INIT}; holdfast deploy {wheels}")
        desk.describe(GROUP)
        desk.run("holdfast config apply web/cluster.toml --yes")
        (group,) = desk.status(lambda now: now["groups"] and not now["wrong"])["groups"]
        owner = {"alpha": alpha, "beta": beta}[group["owner"]]
        reader = shutil.copytree(desk.home / "reader", tmp_path / "elsewhere")
        given = {"reader.nk", "ca.pem", "client.pem", "client.key", "servers"}
        assert {one.name for one in reader.iterdir()} == given
        with lab.inside(witness.namespace):
            asyncio.run(all_hear_of_a_failover(reader, node, owner.cut_power))
