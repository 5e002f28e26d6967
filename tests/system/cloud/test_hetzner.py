"""A routed address with the shipped command `hetzner`, in a network that has no way out."""

import asyncio
import math
from pathlib import Path

import psutil
import pytest

from holdfast.console.protect import routing as protect
from holdfast.kinds.address import kind, route, route_command, route_note
from holdfast.kinds.address.routing import Holder
from holdfast.kinds.address.section import AddressResource
from holdfast.kinds.base import ResourceState, RunAction, Unable
from holdfast.kinds.site import Site
from holdfast.local import netlink
from holdfast.workloads.deadman import DeadMan
from tests.support import hetzner
from tests.support.network_namespace import neighbours, present
from tests.support.waiting import until

pytestmark = pytest.mark.apps

IP, ALPHA, BETA = "203.0.113.10", *hetzner.SERVERS.values()
RUNNING = ResourceState(state="running", instance="epoch:1.1", starts=1)
START, STOP = (
    RunAction(1, verb, "web", "ip", 1, RUNNING, 40, "", "") for verb in ("start", "stop")
)


@pytest.fixture
def project(tmp_path, monkeypatch):
    monkeypatch.setattr(route, "FIRST_PAUSES", (0.1,))
    for pause in ("OWNER_PAUSE", "STANDBY_PAUSE", "TROUBLE_PAUSE", "CLAIM_PAUSE"):
        monkeypatch.setattr(route, pause, 0.1)
    # The other machine answers ARP for the address, as a cloud's router may.
    with neighbours(["10.77.0.1/24"], [f"{IP}/32"]), hetzner.serving(tmp_path) as serving:
        yield serving


class Alpha:
    """One run of recovery."""

    def __init__(self, folder: Path, project: hetzner.Project, **keys: str) -> None:
        self.config = AddressResource(**{"address": IP, **keys}, routed_by=project.routed_by)
        self.lease, self.in_maintenance, self._folder = DeadMan(), False, folder
        self.lease.arm(math.inf)
        log = folder / "web.ip.log"
        site = Site("alpha", "boot", log, self.lease, print, None, {}, lambda: self.in_maintenance)
        self.kind = kind.make(self.config, site)

    @property
    def problem(self) -> str:
        note = route_note.read(route_note.path(self._folder, IP))
        return note.problem if note else ""

    async def until_unable(self, wanted: bool) -> None:
        async with asyncio.timeout(60):
            while bool(await kind.missing(self.config)) != wanted:  # noqa: ASYNC110
                await asyncio.sleep(0.05)


@pytest.fixture
async def alpha(tmp_path, project):
    node = Alpha(tmp_path, project)
    yield node
    await node.kind.stop(STOP)


def holder(project):
    return project.addresses[1]["server"]


async def checks_pass(project, count=2):
    """Wait until so many further checks have begun."""
    begun = lambda: sum(request.endswith("&page=1") for request in project.requests)  # noqa: E731
    before = begun()
    await until(lambda: begun() >= before + count)


async def test_a_start_claims_it_and_a_stop_calls_no_api(project, alpha):
    project.addresses[1]["server"] = BETA
    await alpha.kind.start(START)
    (held,) = present(IP)
    assert (holder(project), str(held.address)) == (ALPHA, f"{IP}/32")
    assert next(link for link in netlink.links() if link.index == held.link).loopback
    project.answers.clear()
    async with asyncio.timeout(5):
        await alpha.kind.stop(STOP)
    assert (holder(project), present(IP)) == (ALPHA, [])


@pytest.mark.parametrize("keys", [{"address": "2001:db8:1::5"}, {"interface": "lan0"}])
async def test_ipv6_and_a_named_interface(tmp_path, project, keys):
    node = Alpha(tmp_path, project, **keys)
    await node.kind.start(START)
    assert present(node.config.ip)
    assert await route_command.check(project.routed_by, node.config.ip, "beta") == (
        Holder.ELSEWHERE,
        f"server {ALPHA}",
    )
    await node.kind.stop(STOP)


@pytest.mark.parametrize("refusal", [(423, "locked"), (422, "floating_ip_assigned")])
async def test_a_claim_gets_past_a_refusal_that_passes(project, alpha, refusal):
    project.refusals.append(refusal)
    await alpha.kind.start(START)
    assert holder(project) == ALPHA


async def test_a_changed_route_is_claimed_back_and_reported(project, alpha, monkeypatch):
    monkeypatch.setattr(route, "REPAIR_SHOWN_FOR", 1.0)
    await alpha.kind.start(START)
    project.addresses[1]["server"] = BETA
    await until(lambda: f"was routed to server {BETA}" in alpha.problem)
    assert holder(project) == ALPHA
    await until(lambda: not alpha.problem)


@pytest.mark.parametrize("why", ["maintenance", "no lease"])
async def test_nothing_is_claimed_back_in_maintenance_or_without_a_lease(project, alpha, why):
    await alpha.kind.start(START)
    alpha.in_maintenance = why == "maintenance"
    alpha.lease.arm(math.inf if alpha.in_maintenance else 0.0)
    project.addresses[1]["server"] = BETA
    await until(lambda: "clients do not reach" in alpha.problem)
    await checks_pass(project)
    assert why in alpha.problem
    assert holder(project) == BETA


async def test_a_stop_kills_a_claim_that_is_under_way(project, alpha):
    project.answers.clear()
    starting = asyncio.create_task(alpha.kind.start(START))
    await until(lambda: project.requests)
    claiming = psutil.Process().children(recursive=True)
    assert len(claiming) >= 2
    starting.cancel()
    await asyncio.wait([starting])
    await alpha.kind.stop(STOP)
    project.answers.set()
    assert not psutil.wait_procs(claiming, timeout=30)[1]
    assert len(project.requests) == 1


async def test_the_last_holder_runs_and_starts_through_an_outage(tmp_path, project, alpha):
    await alpha.kind.start(START)
    project.down = True
    await until(lambda: "a failover needs the provider" in alpha.problem)
    assert present(IP)
    await alpha.kind.stop(STOP)
    rebooted = Alpha(tmp_path, project)
    assert await kind.missing(rebooted.config) == ""
    await checks_pass(project, 3)
    assert await kind.missing(rebooted.config) == ""
    await rebooted.kind.start(START)
    assert present(IP)
    project.down = False
    await until(lambda: not rebooted.problem)
    await rebooted.kind.stop(STOP)


async def test_a_former_holder_waits_for_a_slow_claim(project, alpha):
    await alpha.kind.start(START)
    await alpha.kind.stop(STOP)
    project.addresses[1]["server"] = BETA
    project.answers.clear()
    asyncio.get_running_loop().call_later(12, project.answers.set)
    await alpha.kind.start(START)
    assert holder(project) == ALPHA


async def test_a_standby_does_not_start_in_an_outage_and_is_ready_after_it(project, alpha):
    project.addresses[1]["server"], project.down = BETA, True
    await alpha.until_unable(True)
    with pytest.raises(Unable, match="503"):
        await alpha.kind.start(START)
    assert not present(IP)
    project.down = False
    await alpha.until_unable(False)
    assert holder(project) == BETA


async def test_what_ran_before_a_reboot_is_not_claimed(project, alpha):
    project.addresses[1]["server"] = BETA
    alpha.kind.hold(ResourceState(state="running", instance="epoch:1.1", earlier=True))
    await kind.missing(alpha.config)
    await checks_pass(project, 3)
    assert holder(project) == BETA


async def test_protect_names_what_is_missing(tmp_path, project):
    async def refusal(ip=IP, node="alpha", more=()):
        address = AddressResource(address=ip, routed_by=[*project.routed_by, *more])
        return "".join(await protect.refusals(address, node))

    assert await refusal() == ""
    assert "no floating address 203.0.113.77" in await refusal("203.0.113.77")
    assert "404" in await refusal(node="gamma", more=["id.gamma=33"])
    project.addresses[1]["server"] = BETA
    assert f"routes {IP} to server {BETA}" in await refusal()
    project.addresses[1]["blocked"] = True
    assert "blocked" in await refusal()
    (tmp_path / "token").write_text("wrong")
    assert "401" in await refusal()
    (tmp_path / "token").write_text(f"token={hetzner.TOKEN}")
    said = await refusal()
    assert "the API token alone" in said
    assert hetzner.TOKEN not in said
    (tmp_path / "token").unlink()
    assert "cannot be read" in await refusal()


async def test_the_operators_own_program(tmp_path, project):
    program, state = tmp_path / "route", tmp_path / "holder"
    program.write_text(
        '#!/bin/sh\ncase $2 in claim) echo "$HOLDFAST_NODE $3" >"$1" ;;\n'
        'check) test -e "$1" || exit 7; grep "$HOLDFAST_NODE" "$1" || { cat "$1"; exit 3; } ;; esac'
    )
    program.chmod(0o755)
    command = [str(program), str(state)]
    assert (await route_command.check(command, IP, "beta"))[0] is Holder.NOWHERE
    await route_command.claim(command, IP, "alpha", 30)
    assert (await route_command.check(command, IP, "alpha"))[0] is Holder.HERE
    assert await route_command.check(command, IP, "beta") == (Holder.ELSEWHERE, f"alpha {IP}")
    program.unlink()
    with pytest.raises(route_command.NoAnswer, match=str(program)):
        await route_command.check(command, IP, "alpha")
