from itertools import permutations
from pathlib import Path

import pytest
from docs.generate.causes import page

from holdfast.diagnosis import Cause, Response, advisory, concerning, diagnose
from tests.support.signals import signal

WEB = "resource/web/server"
EXITED = signal("process", entity=WEB)
TIMED_OUT = signal("http-1", entity=WEB, slow=True)
NEIGHBOUR = signal("neighbour-cpu", "degraded", WEB, object="/batch.slice")
DYING = signal("smart-nvme0", object="nvme0")
WORN = signal("smart-sda", "degraded")
STEAL = signal("steal", "degraded")
STALLED = signal("hung-io-sdb", "degraded")


@pytest.mark.parametrize(
    ("signals", "cause", "restart"),
    [
        ([EXITED], "application", True),
        ([TIMED_OUT], "application", True),
        ([EXITED, WORN], "application", True),
        ([EXITED, NEIGHBOUR], "application", True),
        ([EXITED, TIMED_OUT, NEIGHBOUR], "application", True),
        ([TIMED_OUT, NEIGHBOUR], "noisy_neighbour", False),
        ([TIMED_OUT, NEIGHBOUR, STALLED], "noisy_neighbour", False),
        ([TIMED_OUT, signal("neighbour-io", "degraded", WEB), STALLED], "slow_storage", False),
        ([TIMED_OUT, signal("own-load", "degraded", WEB), STALLED], "slow_storage", False),
        ([TIMED_OUT, NEIGHBOUR, signal("own-limit", "degraded", WEB)], "own_limit", False),
        ([TIMED_OUT, signal("own-load", "degraded", WEB)], "own_load", False),
        ([EXITED, signal("killed-by-limit", "degraded", WEB)], "memory_limit", True),
        ([DYING], "hardware_failing", False),
        ([DYING, EXITED], "hardware_failing", True),
        ([DYING, TIMED_OUT, NEIGHBOUR], "hardware_failing", False),
        ([DYING, signal("pulse")], "host_lost", False),
        ([TIMED_OUT, signal("guest-hang", entity=WEB)], "guest_hung", True),
        ([WORN], "hardware_warning", False),
        ([STEAL, signal("pressure-cpu", "degraded")], "hypervisor_busy", False),
        ([STEAL, signal("libvirt", "degraded")], "hypervisor_warning", False),
        ([STEAL, signal("guest-space-/mnt", "degraded", WEB)], "guest_warning", False),
    ],
)
def test_the_lowest_layer_that_explains_the_failure_is_the_cause(signals, cause, restart):
    for ordered in permutations(signals):
        found = diagnose(ordered)
        assert (found.cause, found.restart) == (cause, restart)


def test_what_could_not_be_told_is_no_cause():
    assert diagnose([signal("smart-sda", "unknown"), signal("http-1", "unknown", WEB)]) is None


def test_the_event_names_the_object_and_the_evidence():
    event = diagnose([TIMED_OUT, NEIGHBOUR]).event("alpha", "web", "server")
    assert (event.object, event.layer) == ("/batch.slice", "host_os")
    assert event.signals[0] == NEIGHBOUR.event


def test_an_exit_is_named_rather_than_the_time_out_before_it():
    exited = signal("process", entity=WEB)
    assert diagnose([TIMED_OUT, exited, NEIGHBOUR]).signal == exited


def test_a_fault_of_every_host_moves_nothing():
    others = [[signal("smart-sda", node="beta")], [signal("bmc-Fan 1", node="gamma")]]
    found = diagnose([DYING], others)
    assert (found.cause, found.response, found.signal) == ("every_host", "report", DYING)
    assert diagnose([DYING], [*others, [WORN]]).response is Response.SWITCH_OVER


def test_report_only_turns_off_one_response_and_no_other():
    found = diagnose([DYING, EXITED], report_only=["hardware_failing"])
    assert (found.response, found.restart) == (Response.REPORT, True)
    assert not diagnose([EXITED], report_only=["application"]).restart
    assert diagnose([signal("pulse")], report_only=list(Cause)).response is Response.FAIL_OVER


def test_other_groups_hosts_and_holdfasts_own_files_are_left_out():
    volume = signal("volume", entity="volume/data")
    foreign = [
        signal("process", entity="resource/web2/server"),
        signal("volume", entity="volume/other"),
        signal("pulse", node="beta"),
        signal("cluster-file"),
    ]
    signals = [*foreign, DYING, EXITED, volume]
    assert concerning(signals, "alpha", "web", ["data"]) == [DYING, EXITED, volume]
    assert concerning(signals, "alpha") == [DYING]


def test_a_stalled_device_is_advisory_until_a_group_needs_it():
    assert advisory(STALLED)
    assert not advisory(signal("hung-io-sdb", entity="volume/data"))
    assert not advisory(WORN)


def test_the_page_is_fresh():
    assert (Path(__file__).parents[3] / "docs/causes.md").read_text() == page()
