"""The kind against a scripted agent of Windows. tests/system/guests has a real Linux guest."""

import asyncio
import contextlib
import socket

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from holdfast.config import ordering
from holdfast.config.check import problems
from holdfast.kinds.base import ActionFailed, Postponed, ResourceState, RunAction, TooSlow, Unable
from holdfast.kinds.guest_service import agent, kind, managers
from holdfast.kinds.guest_service.section import GuestServiceResource
from holdfast.kinds.section import TcpCheck
from holdfast.kinds.vm.section import VmResource
from holdfast.kinds.vm.states import State
from holdfast.structs import replace
from tests.support.decider_world import cluster
from tests.support.guest_agent import RelayedDomain, WindowsAgent
from tests.support.waiting import until

NAME = "MSSQL$ERP'; Stop-Computer; ‘"
START = RunAction(1, "start", "erp", "db", 1, ResourceState(starts=1), 60.0, "incident", "cause")
RESTART = replace(START, restart=True)
CHECK = TcpCheck(host="127.0.0.1", port=1, deadline=30.0)


class Guest:
    def __init__(self, path, port):
        self.path, self.agent, self.domain = path, WindowsAgent(NAME, port), RelayedDomain(path)
        config = GuestServiceResource(service=NAME, checks=[replace(CHECK, port=port)])
        self.kind = kind.GuestServiceKind(config, self.domain, "alpha")
        self.server = None

    async def boot(self):
        self.server = await asyncio.start_unix_server(self.agent.serve, self.path)


@pytest.fixture
async def guest(tmp_path_factory, monkeypatch):
    monkeypatch.setattr(kind, "ASK_EVERY", 0.005)
    monkeypatch.setattr(kind, "GRACE", 0.02)
    monkeypatch.setattr(agent, "FIRST_POLL", 0.001)
    with socket.socket() as reserved:  # nobody else gets the port while the service is stopped
        reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
        reserved.bind(("127.0.0.1", 0))
        made = Guest(tmp_path_factory.mktemp("qga") / "s", reserved.getsockname()[1])
        yield made
        made.agent.stop_service()
        if made.server is not None:
            made.server.close()


async def test_a_start_waits_for_the_boot_and_the_name_stays_data(guest):
    starting = asyncio.create_task(guest.kind.start(START))
    assert not (await asyncio.wait([starting], timeout=0.1))[0]
    await guest.boot()
    assert (await starting).instance == "epoch:1.1"
    assert guest.agent.cmdlets == ["Start"]
    assert "Stop-Computer" not in guest.agent.scripts[0]
    assert '"' not in guest.agent.scripts[0], "Windows would have to quote it"


async def test_a_service_that_runs_is_left_alone_by_start_and_stop_but_not_by_a_restart(guest):
    await guest.boot()
    await guest.agent.start_service()
    await guest.kind.start(START)
    assert not (await guest.kind.stop(replace(START, verb="stop", handover=True))).found
    assert guest.agent.asked == []
    await guest.kind.start(RESTART)
    assert guest.agent.cmdlets == ["Restart"]


async def test_a_lost_outcome_does_not_repeat_the_restart(guest):
    await guest.boot()
    guest.agent.loses_outcomes = True
    await guest.kind.start(RESTART)
    assert guest.agent.cmdlets == ["Restart"]


@pytest.mark.parametrize("action", [START, RESTART])
async def test_a_broken_service_fails_early_and_its_words_are_only_logged(guest, action, logged):
    await guest.boot()
    guest.agent.broken = True
    with pytest.raises(ActionFailed, match="see `holdfast logs erp db`") as raised:
        await guest.kind.start(action)
    assert "Failed to start service" not in str(raised.value)
    await logged("erp.db", "Failed to start service")
    assert type(raised.value) is ActionFailed
    assert str(raised.value).isprintable()
    assert len(str(raised.value)) < 400


@pytest.mark.parametrize("why", ["blocks guest-exec", "has no channel"])
async def test_without_guest_exec_a_restart_is_impossible_and_a_start_verifies(guest, why):
    await guest.boot()
    guest.agent.blocked = {"guest-exec", "guest-exec-status"}
    guest.domain.has_channel = why != "has no channel"
    with pytest.raises(Unable, match=why):
        await guest.kind.start(RESTART)
    starting = asyncio.create_task(guest.kind.start(START))
    assert not (await asyncio.wait([starting], timeout=0.1))[0]
    await guest.agent.start_service()
    await starting
    assert guest.agent.cmdlets == []


async def test_a_restart_waits_for_the_end_of_a_backup(guest):
    await guest.boot()
    guest.agent.frozen = True
    restarting = asyncio.create_task(guest.kind.start(RESTART))
    await until(lambda: guest.agent.asked.count("guest-fsfreeze-status") > 10, within=30.0)
    guest.agent.frozen = False
    await restarting
    assert guest.agent.cmdlets == ["Restart"]


async def test_a_time_out_is_a_failure_only_if_the_guest_could_run(guest):
    brief = replace(RESTART, timeout=0.05)
    with pytest.raises(TooSlow, match=r"not connected.*start_timeout"):
        await guest.kind.start(brief)
    guest.domain.seen = State("paused", "user")
    with pytest.raises(Postponed, match="paused"):
        await guest.kind.start(brief)
    guest.domain.seen = State("shut off", "crashed")
    with pytest.raises(ActionFailed, match=r"^the guest is shut off"):
        await guest.kind.start(START)


BYTES = st.binary().map(lambda raw: raw.decode(errors="replace"))
JSON = st.recursive(
    st.none() | st.booleans() | st.integers() | st.sampled_from(["", "AAAA", "\ud800"]),
    lambda inner: st.dictionaries(st.sampled_from(["return", "exited", "out-data"]), inner),
    max_leaves=5,
)


@settings(derandomize=True, deadline=None, max_examples=60, database=None)
@given(BYTES | JSON.map(agent.json.dumps) | st.just('{"return":' + "[" * 50_000))
def test_any_answer_is_understood_or_refused(text):
    with contextlib.suppress(agent.Refused):
        assert isinstance(agent.parse(text, agent._Status).exited, bool)


def test_a_unit_is_one_argument():
    assert managers.systemd("a b; reboot").restart[-1] == (
        "systemctl",
        "restart",
        "--",
        "a b; reboot",
    )


def problems_of(**resources):
    file = cluster()
    group = replace(file.groups["g0"], resources=resources)
    found = problems(replace(file, groups={"g0": group}))
    return [one.key.split("resources.")[1] for one in found if "resources." in one.key]


def test_the_service_must_follow_exactly_one_guest():
    one, two = VmResource(domain="one"), VmResource(domain="two")
    service = GuestServiceResource(service="app", checks=[CHECK])
    assert problems_of(one=one, app=service) == []
    assert problems_of(app=service) == problems_of(app=service, one=one) == ["app.after"]
    assert problems_of(one=one, two=two, app=service) == ["app.after"]
    named = {"app": replace(service, after=["one"]), "two": two, "one": one}
    assert problems_of(**named) == []
    assert ordering.with_dependents(named, "two") == ("two",)
    assert ordering.with_dependents({"one": one, "app": service}, "one") == ("one", "app")


@pytest.mark.parametrize("name", ["*", "app?", "--all", "a\nb", " app", "/srv", "a`b"])
def test_a_name_that_could_mean_other_services_is_refused(name):
    faults = GuestServiceResource(service=name).faults()
    assert [one.key for one in faults] == ["service", "checks"]
