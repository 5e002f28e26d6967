"""`holdfast health`: the state of each layer, the cause, and the lines for people."""

import json

import msgspec
import pytest

from holdfast.bus.errors import BusTimeout
from holdfast.client import layers
from holdfast.client.findings import degradations
from holdfast.client.layers import Scope
from holdfast.client.observations import read_observations
from holdfast.config.model import ClusterFile, Thresholds
from holdfast.console.commands import health
from holdfast.errors import HoldfastError
from holdfast.events.fields import Health, Layer
from holdfast.prose import fitted
from holdfast.structs import replace
from holdfast.wire import MAX_MESSAGE_BYTES, GroupStatus, NodeStatus, StatusReply
from holdfast.wire.observations import ObservationsReply, Observed
from tests.support.signals import signal

PROCESS = {"kind": "process", "command": ["true"]}
CLUSTER = msgspec.convert(
    {
        "cluster": {"name": "test", "voters": ["alpha", "beta", "gamma"]},
        "nodes": {name: {"address": "127.0.0.1"} for name in ("alpha", "beta", "gamma")},
        "groups": {
            name: {"nodes": ["alpha", "beta"], "resources": {"app": PROCESS}}
            for name in ("web", "db")
        },
    },
    ClusterFile,
)
EVERYTHING = Scope()


def status(*signals, silent=(), groups=("web", "db")):
    nodes = [
        NodeStatus(
            node=name,
            state="suspected" if name in silent else "alive",
            boot="boot",
            silent_for=9.0 if name in silent else 0.1,
            lease_valid=True,
            term=1,
            signals=[one for one in signals if one.node == name],
        )
        for name in CLUSTER.nodes
    ]
    active = {"owner": "alpha", "epoch": 1, "phase": "active", "reported": "active", "reason": ""}
    running = [GroupStatus(group=name, **active) for name in groups]
    return StatusReply(cluster="test", leader="beta", leader_term=1, nodes=nodes, groups=running)


def seen(probe, layer, reason="well", entity="node/alpha", **fields):
    fields = {"state": Health.OK, **fields}
    return Observed(entity=entity, layer=Layer(layer), probe=probe, reason=reason, **fields)


def report(reply, *observed, scope=EVERYTHING, cluster=CLUSTER, **answer):
    live = [one.node for one in reply.nodes if one.state == "alive"]
    answers = {name: ObservationsReply(node=name) for name in live}
    if "alpha" in live:
        answers["alpha"] = ObservationsReply(node="alpha", observed=list(observed), **answer)
    return layers.report(reply, cluster, scope, answers)


def states(found):
    return {one.layer.value: one.state for one in found.nodes[0].layers}


def lines(found):
    return [" ".join(line.plain.split()) for line in health.render(found)]


def test_only_what_a_probe_saw_is_ok_and_a_line_names_what_the_machine_lacks():
    found = report(
        status(groups=["web"]),
        seen("smart", "hardware", "no smartctl", supported=False),
        seen("memory", "host_os", "80 % of memory available (degraded from 5 %)"),
        seen("pressure-cpu", "host_os", "no PSI", supported=False),
        seen("links", "network", "it has no result yet", state=Health.UNKNOWN),
        seen("cluster-file", "application"),
        seen("own-load", "host_os", entity="resource/db/app", supported=False),
        scope=Scope(node="alpha"),
        left_out={Layer.STORAGE: 3},
    )
    assert lines(found) == [
        "node alpha, owner of web",
        "hardware unsupported smart: no smartctl",
        "hypervisor unsupported no probe runs here",
        "host_os ok 80 % of memory available; unsupported: pressure-cpu; "
        "unsupported for db/app: own-load",
        "network unknown links",
        "storage unknown 3 more results did not fit into the answer",
        "guest_os unsupported no guest is watched here",
        "application unknown cluster-file: well; no probe watches web at present",
        "finding unknown node/alpha (links): it has no result yet",
        "cause none",
    ]


def test_a_silent_host_is_unknown_in_every_layer_and_is_the_cause():
    reply = status(silent=["alpha"])
    found = report(reply)
    assert set(states(found).values()) == {"unknown"}
    assert {one.diagnosis.cause for one in [found.nodes[0], *found.groups]} == {"host_lost"}
    assert layers.wrong(layers.within(reply, CLUSTER, EVERYTHING))
    assert not layers.wrong(layers.within(reply, CLUSTER, Scope(node="beta")))


def test_the_cause_has_the_latest_figure_of_its_probe():
    began = status(signal("smart-sda"))
    worse = seen("smart-sda", "hardware", "2 % of spare is left", state=Health.FAILED)
    assert report(began, worse).nodes[0].diagnosis.reason.endswith("2 % of spare is left")
    unconfirmed = seen("smart-sda", "hardware")
    assert report(began, unconfirmed).nodes[0].diagnosis.reason.endswith("smart-sda is failed")


def test_without_the_monitors_answer_the_faults_of_its_pulse_still_show():
    found = report(status(signal("smart-sda", object="/dev/sda")), problem="no monitor")
    assert states(found) == dict.fromkeys(Layer, "unknown") | {"hardware": "failing"}
    assert "finding failing /dev/sda (smart-sda): smart-sda is failed" in lines(found)
    assert found.nodes[0].diagnosis.object == "/dev/sda"


@pytest.mark.parametrize(
    ("failing", "silent", "report_only", "expected"),
    [
        (["alpha"], [], [], ("hardware_failing", "switch_over")),
        (["alpha", "gamma"], [], [], ("hardware_failing", "switch_over")),
        (["alpha", "beta"], [], [], ("every_host", "report")),
        (["alpha"], ["beta"], [], ("hardware_failing", "switch_over")),
        (["alpha"], [], ["hardware_failing"], ("hardware_failing", "report")),
    ],
)
def test_the_cause_counts_the_hosts_that_the_group_could_move_to(
    failing, silent, report_only, expected
):
    cluster = replace(CLUSTER, monitor=Thresholds(report_only=report_only))
    reply = status(*(signal("smart-sda", node=name) for name in failing), silent=silent)
    named = report(reply, cluster=cluster).groups[0].diagnosis
    assert (named.cause, named.response) == expected


def test_a_group_is_shown_on_its_owner_without_the_faults_of_another():
    reply = status(signal("process", entity="resource/db/app"))
    web = seen("process", "application", entity="resource/web/app")
    for group, state, cause in (("web", "ok", None), ("db", "failing", "application")):
        found = report(reply, web, scope=Scope(group=group))
        assert [one.node for one in found.nodes] == ["alpha"]
        assert states(found)["application"] == state
        assert [one.diagnosis and one.diagnosis.cause for one in found.groups] == [cause]
        assert layers.wrong(layers.within(reply, CLUSTER, Scope(group=group))) is bool(cause)


def test_a_busy_host_is_a_warning_and_no_reason_for_exit_code_1():
    reply = status(signal("pressure-cpu", "degraded"))
    assert states(report(reply))["host_os"] == "warn"
    assert not layers.wrong(layers.within(reply, CLUSTER, EVERYTHING))


def test_status_counts_many_like_findings_and_stays_within_one_message():
    def many(node):
        disks = [signal(f"smart-sd{n}", "degraded", node=node, reason="x" * 300) for n in range(60)]
        return [
            *disks,
            signal("smart-nvme0", node=node),
            signal("link-eth0", "degraded", node=node),
        ]

    whole = status(*(one for node in CLUSTER.nodes for one in many(node)))
    assert len(msgspec.json.encode(whole)) > MAX_MESSAGE_BYTES
    sent = fitted(whole, MAX_MESSAGE_BYTES)
    assert len(msgspec.json.encode(sent)) <= MAX_MESSAGE_BYTES
    for node in sent.nodes:
        assert [one.probe for one in node.signals[:2]] == ["link-eth0", "smart-nvme0"]

    said = list(degradations(status(*many("alpha"))))
    assert len(said) == 5
    assert "smart-nvme0" in said[0]
    assert (
        said[-1] == "node alpha has 58 more findings in the layer hardware: `holdfast health alpha`"
    )


def test_foreign_text_reaches_the_terminal_without_control_characters(capsys):
    text = "[/bold] \x1b[2J\x9b1m\u202e\nend"
    found = report(status(signal("smart-sda", reason=text, object=text)))
    shown = "".join(line.plain.strip() for line in health.render(found))
    assert shown.isprintable()
    assert "[/bold]" in shown
    health.print_json(found)
    line = capsys.readouterr().out.removesuffix("\n")
    assert line.isprintable()
    assert json.loads(line)["nodes"][0]["diagnosis"]["object"] == text


def test_a_name_that_is_ambiguous_or_a_command_is_written_with_its_kind():
    reply = status(groups=["explain", "alpha"])
    assert health._scope("group/explain", reply) == Scope(group="explain")
    assert health._scope("node/alpha", reply) == Scope(node="alpha")
    assert health._scope("beta", reply) == Scope(node="beta")
    with pytest.raises(HoldfastError, match="node/alpha, group/alpha"):
        health._scope("alpha", reply)
    with pytest.raises(HoldfastError, match="no such node or group"):
        health._scope("nothing", reply)


async def test_a_lost_leader_is_named_as_the_problem():
    class Leader:
        async def request(self, subject, request, reply, *, timeout):
            raise BusTimeout("no answer", place=subject, cure="")

    leader = Leader()
    assert "no decider answered" in (await read_observations(leader, "alpha")).problem


@pytest.mark.parametrize(
    ("peer", "leaving", "network"),
    [("suspected", "", "failing"), ("dead", "", "ok"), ("unseen", "it shuts down", "ok")],
)
def test_the_silence_of_a_dead_peer_is_no_fault_of_the_survivors_network(peer, leaving, network):
    reply = status()
    reply.nodes[1] = replace(reply.nodes[1], state=peer, leaving=leaving)
    silent = seen("pulse", "network", "no pulse", entity="node/beta", state=Health.FAILED)
    heard = seen("pulse", "network", entity="node/gamma")
    assert states(report(reply, silent, heard))["network"] == network
