"""Fence devices whose off is no proof: what the commands and the decider's core say of them."""

import json

import pytest
from docs.generate.fence_agents import page

from holdfast.client.findings import degradations
from holdfast.config import agent_table, check, machines
from holdfast.config.agent_table import why_no_proof
from holdfast.config.load import load
from holdfast.config.model import FenceDevice
from holdfast.console.commands import config_check
from holdfast.console.commands.init import init
from holdfast.console.config.explain import facts
from holdfast.console.deploy.flags import Fencing, Layout
from holdfast.errors import HoldfastError
from holdfast.events.ownership import LeaseRevoked
from holdfast.failover_decider.core.messages import Configured
from holdfast.failover_decider.core.nodes.device_checks import FIRST
from holdfast.failover_decider.inputs.codec import encode_state, without_options
from holdfast.structs import replace
from tests.support.decider_world import cluster
from tests.support.documents import ROOT
from tests.unit.failover_decider.test_virtual_nodes import EXPIRED, changed, running, shown, what_if

SBD, IPMI = FenceDevice(agent="/usr/sbin/fence_sbd"), FenceDevice(agent="fence_ipmilan")
AZURE = FenceDevice(agent="fence_azure_arm", options={"password": "S3cr3t"})
AZURE_NETWORK = replace(AZURE, options={**AZURE.options, "network-fencing": "0"})


def test_the_table_names_each_agent_once_and_the_manual_has_it():
    assert len(" ".join(agent_table.ROWS).split()) == len(agent_table.AGENTS)
    assert (ROOT / "docs/fence-agents.md").read_text("utf-8") == page(), "run `make generate`"


def test_the_key_makes_no_refused_agent_usable():
    assert why_no_proof(FenceDevice(agent="fence_scsi", accept_unproven_off=True))


@pytest.mark.parametrize(
    ("devices", "proven"),
    [
        ([SBD], False),
        ([FenceDevice(agent="fence_aws_vpc_net")], False),
        ([AZURE_NETWORK], False),
        ([replace(SBD, accept_unproven_off=False)], False),
        ([replace(SBD, level=1), replace(IPMI, level=1)], False),
        ([SBD, IPMI], True),
        ([AZURE], True),
        ([replace(AZURE_NETWORK, accept_unproven_off=True)], True),
        ([FenceDevice(agent="fence_of_my_own")], True),
    ],
)
def test_status_explain_and_whatif_agree_on_whether_there_is_a_proof(devices, proven):
    file = changed(cluster(), alpha={"fence": devices})
    assert list(check.fencing_problems(file)) == []
    assert facts(file).losses[0].moves == {"g0": "beta" if proven else None}
    world = running(without_options(file))
    wrong = ["nothing could prove alpha off" in text for text in degradations(shown(world))]
    assert wrong == [True] * (not proven)
    assert what_if(world, "node alpha lost").unserved == ["g0"] * (not proven)
    assert b"S3cr3t" not in encode_state(replace(world.deciders["alpha"], cluster=file))


def test_a_watchdog_stands_in_for_the_device():
    file = changed(cluster(watchdog=True), alpha={"fence": [SBD]})
    assert machines.without_proof(file, "alpha") == ""
    world = running(file)
    world.fence_says["alpha"] = lambda _: ("failed", why_no_proof(SBD))
    world.kill("alpha")
    world.run(EXPIRED)
    assert [event.proof for event in world.emitted(LeaseRevoked)] == ["watchdog_expired"]


def test_a_device_that_changes_during_its_check_is_asked_again_at_once():
    world = running(changed(cluster(), alpha={"fence": [SBD]}))
    world.checkups = True
    world.fence_says["alpha"] = lambda _: ("failed", why_no_proof(SBD))

    def checked():
        return world.deciders["alpha"].device_checks.get("alpha")

    for _ in range(int(2 * FIRST / 0.1)):
        world.run(0.1)
        if checked() and checked().answered_at:
            break
    assert checked().answers
    del world.fence_says["alpha"]
    accepted = changed(cluster(), alpha={"fence": [replace(SBD, accept_unproven_off=True)]})
    world.feed("alpha", Configured(accepted, 1, [], ["alpha"]))
    world.run(FIRST)
    assert checked().problem == ""


def test_init_and_config_check_warn_unless_the_flag_accepts_the_risk(tmp_path, capsys):
    def initialise(value):
        agent = "fence_aws_vpc_net"
        devices = (f"alpha={agent}", f"beta={agent},accept_unproven_off={value}")
        layout = Layout(
            name="shop",
            node=("alpha=192.0.2.1", "beta=192.0.2.2"),
            witness="witness=192.0.2.3",
            fencing=Fencing(fence=devices),
        )
        return init(layout=layout, out=tmp_path / "out")

    with pytest.raises(HoldfastError, match="is not true or false"):
        initialise("perhaps")
    assert initialise("true") == 0
    warned = " ".join(capsys.readouterr().err.split())
    assert "of alpha gives no proof" in warned
    assert "of beta" not in warned
    file = tmp_path / "out" / "cluster.toml"
    assert load(file).nodes["beta"].fence[0].accept_unproven_off is True
    config_check.check(file, json=True)
    weaknesses = json.loads(capsys.readouterr().out)["weaknesses"]
    assert ["of alpha" in text for text in weaknesses if "no proof" in text] == [True]
