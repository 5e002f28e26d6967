"""Units that only run a client of a real docker engine: systemd never sees their containers."""

import shutil
from pathlib import Path

import pytest

from tests.support.container_engine import IMAGE, own_engine
from tests.support.guest.systemd_stops import WITHIN, WORKER, resource, workers
from tests.support.waiting import until

__all__ = ["resource"]

DOCKER = shutil.which("docker")
RUN = f"{DOCKER} run --network none"
ONCE = "Type=oneshot\nRemainAfterExit=yes"
SERVICES = {
    "named": f"Environment=NAME=shop\nExecStart={RUN} --rm --name ${{NAME}} {IMAGE} {WORKER}",
    "unnamed": f"ExecStart={RUN} --rm {IMAGE} {WORKER}",
    "detached": f"{ONCE}\nExecStartPre=-{DOCKER} rm blog\n"
    f"ExecStart={RUN} --detach --restart always --name blog {IMAGE} {WORKER}",
}


@pytest.fixture(scope="module")
def engine(tmp_path_factory):
    with own_engine(tmp_path_factory.mktemp("engine")) as started:
        Path("/run/docker.sock").unlink(missing_ok=True)
        Path("/run/docker.sock").symlink_to(started.socket)
        started.make("bystander", ["sleep", "1000"], HostConfig={"NetworkMode": "none"})
        started.act("start", "bystander")
        yield started


def listed(engine):
    return [one["Names"] for one in engine.ask("GET", "/containers/json")]


@pytest.mark.parametrize("by", ["stop", "lease"])
@pytest.mark.parametrize("name", SERVICES)
async def test_the_container_ends_with_its_unit(engine, resource, name, by):
    """As the first process of its namespace, the worker ignores SIGTERM."""
    unit = resource({f"{name}.service": f"[Service]\n{SERVICES[name]}\nTimeoutStopSec=1"})
    await unit.start()
    await until(workers, within=WITHIN)
    if by == "lease":
        await until(lambda: len(listed(engine)) == 2, within=WITHIN)
        await unit.tracker.trace(unit.known)  # now, instead of at its next turn
        unit.restart_recovery()
        (first,) = workers()
        unit.end_lease()
        await until(lambda: first not in workers(), within=20)
    assert (await unit.stop()).killed
    assert not workers()
    # The engine's list can lag behind its reply to a stop (moby/moby#50133).
    await until(lambda: listed(engine) == [["/bystander"]], within=WITHIN)
