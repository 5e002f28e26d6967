"""Agents get the times that they advertise. Debian's agents are only asked for their metadata,
which those of clouds print before they contact anything."""

import asyncio
import os
from pathlib import Path

import msgspec
import pytest

from holdfast.config.comparison import same
from holdfast.config.load import understood
from holdfast.config.model import ClusterFile, FenceDevice
from holdfast.failover_decider.core.messages import DevicesTimed
from holdfast.failover_decider.core.rules.retry import extra_time_over
from holdfast.failover_decider.shell.device_times import DeviceTimes
from holdfast.fence_agents import options, program
from holdfast.fence_agents.times import LONGEST, limit
from holdfast.kinds.ocf import section, times
from holdfast.kinds.ocf.metadata import parse
from holdfast.local.stopping import end
from holdfast.ownership import Phase
from holdfast.recovery.core.plan import plans
from holdfast.structs import replace
from tests.support.decider_world import World
from tests.support.waiting import until

FILE = """\
[cluster]
name = "c"
voters = ["alpha", "beta", "witness"]
[nodes.alpha]
address = "10.0.0.1"
fence = [{{ {device} }}]
[nodes.beta]
address = "10.0.0.2"
fence = [{{ agent = "fence_test" }}]
[witnesses.witness]
address = "10.0.0.3"
[groups.web]
nodes = ["alpha", "beta"]
[groups.web.resources.it]
kind = "ocf"
agent = "{agent}"
{keys}
"""
DEFAULTS = (20, 10, 20, 5)


def cluster(agent="test:agent", keys="", device='agent = "fence_test"') -> ClusterFile:
    return understood(FILE.format(agent=agent, keys=keys, device=device).encode(), "file").cluster


def times_of(file: ClusterFile) -> tuple[float, ...]:
    it = times.timed(file.groups["web"].resources["it"])
    return it.start_timeout, it.stop_timeout, it.deadline, it.interval


def document(actions: str) -> str:
    return f"<resource-agent><actions>{actions}</actions></resource-agent>"


def needs(path: str | Path) -> None:
    if not Path(path).exists():
        pytest.skip(f"there is no {path} (Debian: resource-agents, fence-agents)")


@pytest.fixture(autouse=True)
def _nothing_learnt(monkeypatch):
    monkeypatch.setattr(times, "_advertised", {})


@pytest.mark.parametrize(
    ("agent", "keys", "expected"),
    [
        ("aws-vpc-move-ip", "", (180, 180, 30, 60)),
        ("Delay", "", (30, 30, 30, 10)),
        ("Delay", "start_timeout = 7\ninterval = 90", (7, 30, 30, 90)),
        ("Delay", 'start_timeout = 20\nstop_timeout = "10s"\ninterval = 5.0', (20, 10, 30, 5)),
    ],
)
async def test_debians_ocf_agents_get_their_times_unless_the_file_names_others(
    agent, keys, expected
):
    needs(section.ROOT / "resource.d/heartbeat" / agent)
    file = cluster(agent, keys)
    await times.learn(file, "alpha")
    assert times_of(file) == expected
    assert same(file, cluster(agent, keys))


@pytest.mark.parametrize(
    ("actions", "keys", "expected"),
    [
        ('<action name="start" timeout="2m"/><action name="stop" timeout="45"/>', "", (120, 45)),
        ('<action name="start" timeout="5s"/><action name="stop" timeout="500ms"/>', "", ()),
        ('<action name="start" timeout="soon"/><action name="stop" timeout="-90"/>', "", ()),
        ('<action name="start" timeout="99 weeks" depth="deep"/><action/>', "", ()),
        ('<action name="start" timeout="999h"/>', "", (times.LONGEST,)),
        ('<action name="monitor" interval="9" role="Promoted"/>', "", ()),
        ('<action name="monitor" interval="9" role="Unpromoted"/>', "", (20, 10, 20, 9)),
        (
            '<action name="monitor" interval="8"/>'
            '<action name="monitor" interval="9" role="Slave"/>',
            "",
            (20, 10, 20, 8),
        ),
        (
            "".join(
                f'<action name="monitor" depth="{n}" timeout="{n + 30}"/>' for n in (20, 10, 0)
            ),
            "depth = 10",
            (20, 10, 40),
        ),
    ],
)
def test_which_advertised_times_count(actions, keys, expected):
    config = cluster(keys=keys).groups["web"].resources["it"]
    it = times.lengthened(config, parse(document(actions), "agent").actions)
    found = it.start_timeout, it.stop_timeout, it.deadline, it.interval
    assert found == (*expected, *DEFAULTS[len(expected) :])


async def test_an_agent_that_is_installed_later_is_learnt_and_a_broken_one_keeps_its_times(
    tmp_path, monkeypatch
):
    monkeypatch.setattr(section, "ROOT", tmp_path)
    file, due, answers = cluster(), asyncio.Event(), []
    resources = file.groups["web"].resources.values()
    agent = tmp_path / "resource.d/test/agent"
    assert not times.asked(resources)
    task = asyncio.create_task(
        times.keep_learning(lambda: file, "alpha", due, lambda: answers.append(times_of(file)))
    )
    try:
        await until(lambda: times.asked(resources))
        agent.parent.mkdir(parents=True)
        metadata = document('<action name="stop" timeout="70s"/>')
        agent.write_text(f"#!/bin/sh\necho '{metadata}'\n")
        agent.chmod(0o755)
        due.set()
        await until(lambda: len(answers) == 2)
    finally:
        await end(task)
    assert answers == [DEFAULTS, (20, 70, 20, 5)]
    agent.write_text("#!/bin/sh\nexit 1\n")
    os.utime(agent, (0, 0))
    await times.learn(file, "alpha")
    assert times_of(file) == (20, 70, 20, 5)


def test_the_leader_leaves_a_start_the_time_that_recovery_asks_for():
    file = cluster()
    world = World(file)
    world.hosts["alpha"].start_hangs = True
    world.run(15)
    state = next(one for one in world.deciders.values() if one.leading)
    view = state.groups["web"]
    assert (view.record.phase, view.record.owner) == (Phase.STARTING, "alpha")
    actions = parse(document('<action name="start" timeout="180s"/>'), "agent").actions
    times._advertised[file.groups["web"].resources["it"].program] = actions

    def given_up(plan_of: ClusterFile, after: float) -> bool:
        takes = plans(plan_of, "alpha", "boot")["web"].takes("start")
        slow = replace(view, takes=takes, phase_since=world.now - after)
        return extra_time_over(state, slow, world.now)

    assert given_up(file, 170)
    assert not given_up(times.with_times(file), 170)
    assert given_up(times.with_times(file), 300)


@pytest.mark.parametrize(
    ("name", "given", "status", "off"),
    [
        ("fence_ipmilan", {}, 20, 30),
        ("fence_aws", {}, 20, 68),
        ("fence_azure_arm", {}, 20, 158),
        ("fence_ipmilan", {"delay": "15", "power_timeout": "60", "login_timeout": "30"}, 33, 110),
        ("fence_ipmilan", {"power_timeout": "0"}, 20, 20),
        ("fence_ipmilan", {"power_timeout": "99999"}, 20, LONGEST),
        ("fence_dummy", {"stonith_status_sleep": "3"}, 20, 68),
        ("fence_aws", {"plug": "a,b", "power_wait": "10"}, 20, 88),
    ],
)
async def test_debians_fence_agents_get_the_sum_of_their_waits(name, given, status, off):
    needs(f"/usr/sbin/{name}")
    agent, device = (
        await program.describe(program.find(name)),
        FenceDevice(agent=name, options=given),
    )
    order = options.order(agent, device, {}, "alpha", "boot")
    assert [limit(agent, device, order, action) for action in ("status", "off")] == [status, off]
    named = msgspec.json.decode(f'{{"agent": "{name}", "timeout": 20}}', type=FenceDevice)
    assert limit(agent, named, order, "off") == 20


async def test_a_fence_order_lasts_as_long_as_its_agent_may_run(tmp_path):
    needs("/usr/sbin/fence_aws")
    secrets = tmp_path / "secrets"
    secrets.write_text("power_timeout=200\n")
    file = cluster(device=f'agent = "fence_aws", secret_file = "{secrets}"')
    world, fed = World(file), []

    def feed(timed: DevicesTimed) -> None:
        fed.append(timed)
        for name in world.deciders:
            world.feed(name, timed)

    world.run(15)
    teller = DeviceTimes(lambda: file, lambda: world.deciders["beta"], feed)
    await teller.once()
    await teller.once()
    assert fed == [DevicesTimed("alpha", (208.0,))]
    world.hosts["alpha"].alive = False
    world.run(15)
    lasts = {getattr(draft.data, "expires_in", None) for _, _, draft in world.drafts}
    assert lasts == {None, 3 * 208.0}
