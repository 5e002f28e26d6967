"""Only the claimed containers are touched, and the engine's word is not taken for more than it is.

Under real engines: docker, and podman where it is installed.
"""

import asyncio
import shutil

import pytest

from holdfast.console.protect import containers
from holdfast.events.fields import Health
from holdfast.kinds.base import ActionFailed, ResourceState, Unable
from holdfast.kinds.container import members, watch
from holdfast.kinds.container.engine import Engine
from holdfast.kinds.container.kind import missing
from holdfast.kinds.container.section import ContainerResource
from holdfast.local.stopping import end
from tests.support.container_engine import IMAGE, own_engine, possible
from tests.support.waiting import gone, until
from tests.system.compose.test_kind_container import (
    DEAF,
    PROJECT,
    SLEEPS,
    action,
    kind,
    shell,
    watched,
)

pytestmark = [
    pytest.mark.compose,
    pytest.mark.timeout(240),
    pytest.mark.skipif(not possible(), reason="needs root and dockerd"),
]

SECOND = 1_000_000_000
NO_NETWORK = {"NetworkMode": "none"}
COMPOSE = "com.docker.compose"


@pytest.fixture(scope="module")
def docker(tmp_path_factory):
    with own_engine(tmp_path_factory.mktemp("docker")) as started:
        yield started


@pytest.fixture(scope="module")
def podman(tmp_path_factory):
    if shutil.which("podman") is None:
        pytest.skip("needs podman")
    with own_engine(tmp_path_factory.mktemp("podman"), podman=True) as started:
        yield started


@pytest.fixture(params=["docker", "podman"])
def engine(request):
    return request.getfixturevalue(request.param)


def inspect(engine, name):
    return engine.ask("GET", f"/containers/{name}/json")


async def test_a_container_whose_id_begins_with_the_name_is_left_alone(engine):
    engine.make("bystander", SLEEPS, HostConfig=NO_NETWORK)
    engine.act("start", "bystander")
    name = inspect(engine, "bystander")["Id"][:4]
    ours = shell(engine, name=name, network="none")
    assert not (await ours.stop(action("stop"))).found
    await ours.start(action("start"))
    assert inspect(engine, name)["Name"] == f"/{name}"
    assert (await ours.stop(action("stop"))).found
    assert engine.runs("bystander")


async def test_a_name_with_which_several_ids_begin_is_no_container(engine):
    firsts = []
    while len(set(firsts)) == len(firsts):  # at most 17 times
        engine.make(f"one-of-many-{len(firsts)}", SLEEPS, HostConfig=NO_NETWORK)
        firsts.append(inspect(engine, f"one-of-many-{len(firsts)}")["Id"][0])
    config = ContainerResource(name=firsts[-1], engine=str(engine.socket))
    assert f"no container {firsts[-1]} is on this node" in await missing(config)


async def test_a_project_is_its_services(engine, tmp_path):
    def make(name, command, **labels):
        labels = {f"{COMPOSE}.{key}": value for key, value in labels.items()}
        config = {**NO_NETWORK, "Binds": [f"{tmp_path}:/data"]}
        engine.make(name, command, Labels={PROJECT: "shop", **labels}, HostConfig=config)

    make("shop-db-1", SLEEPS, service="db", oneoff="False")
    make("shop-db-run-1", ["touch", "/data/restored"], service="db", oneoff="True")
    make("shop-db-run-2", SLEEPS, service="db", oneoff="True")
    engine.import_image("test/built:1", f"LABEL {PROJECT}=shop")
    engine.make("by-hand", SLEEPS, Image="test/built:1", HostConfig=NO_NETWORK)
    for name in ("shop-db-run-2", "by-hand"):
        engine.act("start", name)
    shop = kind(engine, name=None, compose="/srv/shop/compose.yaml")
    assert (await shop.start(action("start"))).instance == "epoch:1.1/1"
    assert engine.runs("shop-db-1")
    engine.act("kill", "shop-db-1")
    seen = []
    config = ContainerResource(compose="/srv/shop/compose.yaml", engine=str(engine.socket))
    watcher = watch.make(config, ResourceState(state="running", instance="epoch:1.1/1"))
    watching = asyncio.create_task(watcher.run(lambda health, _: seen.append(health)))
    await until(lambda: Health.FAILED in seen, what="a one-off does not stand in for a service")
    await end(watching)
    await shop.stop(action("stop"))
    assert not engine.runs("shop-db-run-2"), "it may write to the group's data"
    assert engine.runs("by-hand")
    assert not (tmp_path / "restored").exists()


@pytest.mark.parametrize("verb", ["stop", "start"])
async def test_a_container_that_podman_is_stopping_has_not_stopped(podman, verb):
    name = f"deaf-{verb}"
    podman.make(name, DEAF, HostConfig=NO_NETWORK)
    deaf = kind(podman, name=name)
    await deaf.start(action("start"))
    pid = podman.state(name)["Pid"]
    by_hand = asyncio.create_task(
        asyncio.to_thread(podman.ask, "POST", f"/containers/{name}/stop", t=3)
    )
    await until(lambda: not podman.runs(name))
    assert not gone(pid)
    await getattr(deaf, verb)(action(verb, timeout=5))
    assert gone(pid)
    await asyncio.gather(by_hand, return_exceptions=True)  # its clean-up may meet the start
    assert podman.runs(name) == (verb == "start")
    await deaf.stop(action("stop", timeout=1))


def checked(engine, name, folder, interval):
    """A container that is healthy while `folder` holds a file `well`."""
    check = {"Test": ["CMD", "test", "-e", "/data/well"], "Interval": interval, "Retries": 2}
    config = {**NO_NETWORK, "Binds": [f"{folder}:/data"]}
    engine.make(name, SLEEPS, Healthcheck=check, HostConfig=config)


async def test_a_pause_is_no_failure(docker, tmp_path):
    (tmp_path / "well").touch()
    checked(docker, "paused", tmp_path, SECOND)
    await kind(docker, name="paused").start(action("start"))
    async with watched(docker, "paused") as seen:
        docker.act("pause", "paused")
        await until(lambda: seen[-1] is Health.DEGRADED)
        assert docker.state("paused")["Health"]["Status"] == "unhealthy"
        (tmp_path / "well").unlink()  # so the engine never says another word about it
        docker.act("unpause", "paused")
        await until(lambda: seen[-1] is Health.OK)
        assert Health.FAILED not in seen
        await until(lambda: seen[-1] is Health.FAILED, within=30)


async def test_a_slow_start_is_no_failure(docker, tmp_path):
    checked(docker, "slow", tmp_path, 3 * SECOND)
    starting = asyncio.create_task(kind(docker, name="slow").start(action("start")))

    def status():
        return docker.state("slow").get("Health", {}).get("Status")

    await until(lambda: status() == "unhealthy", within=30)
    (tmp_path / "well").touch()
    async with watched(docker, "slow") as seen:
        await starting
        await until(lambda: status() == "healthy", within=30)
        assert set(seen) == {Health.OK}


@pytest.mark.parametrize("options", ["ro", "ro,Z"])
async def test_a_missing_folder_is_never_made(engine, tmp_path, options):
    volumes = [f"{tmp_path}/missing:/data:{options}"]
    with pytest.raises(Unable, match="does not exist on this node"):
        await shell(engine, network="none", volumes=volumes).start(action("start"))
    assert not (tmp_path / "missing").exists()


async def test_docker_finds_a_missing_folder_for_a_recovery_that_cannot_see_the_host(
    docker, tmp_path, monkeypatch
):
    monkeypatch.setattr(members, "root_of", lambda _: None)
    await test_a_missing_folder_is_never_made(docker, tmp_path, "Z")
    await test_a_folder_is_relabelled(docker, tmp_path)


async def test_a_folder_is_relabelled(engine, tmp_path):
    volumes = [f"{tmp_path}:/data:ro,Z"]
    config = ContainerResource(
        name="zz", image=IMAGE, command=SLEEPS, volumes=volumes, network="none"
    )
    # Before its start, after which podman no longer shows the option.
    await members.Members(config).make(Engine(str(engine.socket)), "alpha")
    (mount,) = inspect(engine, "zz")["Mounts"]
    assert (mount["Source"], mount["RW"]) == (str(tmp_path), False)
    assert "Z" in mount["Mode"]
    engine.act("start", "zz")
    engine.ask("DELETE", "/containers/zz", force=1)


async def test_protect_finds_the_data_of_the_container_that_a_unit_runs(engine, tmp_path):
    config = {**NO_NETWORK, "Binds": [f"{tmp_path}:/data"]}
    engine.make("quadlet", SLEEPS, Labels={containers.UNIT: "db.service"}, HostConfig=config)
    engine.act("start", "quadlet")
    found = await containers.of_unit("db.service", [], str(engine.socket))
    assert containers.data([one for _, one in found]) == ([str(tmp_path)], [])
    assert await containers.of_unit("other.service", [], str(engine.socket)) == []


async def test_protect_finds_data_in_the_own_layer_of_a_container(engine, tmp_path):
    script = "echo >/closed; echo >/a.pid; exec 3>/open; echo >/data/ready; sleep 600 & wait"
    config = {**NO_NETWORK, "Binds": [f"{tmp_path}:/data"]}
    engine.make("layered", ["sh", "-c", script], HostConfig=config)
    engine.act("start", "layered")
    await until((tmp_path / "ready").exists, what="the container has written its files")
    found = await containers.find_container("layered", str(engine.socket))
    engine.act("kill", "layered")
    natures = {one.file: one.nature for one in found.extras}
    assert natures == {"/closed": "data", "/open": "data", "/a.pid": "cache"}
    assert (found.written, found.notes) == ([str(tmp_path)], [])


def project(engine, folder, name, first, check):
    """`web` is started after `db`, and is up when `check` passes. `setup` has ended by then."""
    health = {"Healthcheck": {"Test": ["CMD-SHELL", check]}}
    for service, command, after, more in (
        ("setup", ["sh", "-c", ":"], "", {}),
        ("db", ["sh", "-c", first], "setup:service_completed_successfully", {}),
        ("web", SLEEPS, "db:service_started", health),
    ):
        labels = {"project": name, "service": service, "oneoff": "False", "depends_on": after}
        engine.make(
            f"{name}-{service}-1",
            command,
            Labels={f"{COMPOSE}.{key}": value for key, value in labels.items()},
            HostConfig={**NO_NETWORK, "Binds": [f"{folder}:/data"]},
            **more,
        )
    return kind(engine, name=None, compose=f"/srv/{name}/compose.yaml")


UNTIL_CHECKED = "until test -e /data/checked; do sleep 0.1; done"


async def test_a_service_that_fails_while_the_next_one_starts_is_started_again(engine, tmp_path):
    once = (
        f"test -e /data/failed || {{ {UNTIL_CHECKED}; touch /data/failed; exit 5; }}; {SLEEPS[2]}"
    )
    shop = project(engine, tmp_path, "once", once, "touch /data/checked; sleep 2")
    assert (await shop.start(action("start"))).instance == "epoch:1.1/2"
    assert engine.runs("once-db-1")
    await shop.stop(action("stop"))


async def test_a_service_that_keeps_failing_fails_the_start_and_names_its_log(engine, tmp_path):
    always = f"{UNTIL_CHECKED}; echo no key >&2; exit 5"
    shop = project(engine, tmp_path, "always", always, "touch /data/checked; exit 1")
    with pytest.raises(ActionFailed, match=r"always-db-1 .* exit code 5; see `holdfast logs "):
        async with asyncio.timeout(20):
            await shop.start(action("start", timeout=5))
    await shop.stop(action("stop"))


async def test_the_arguments_of_a_health_check_keep_their_spaces(engine):
    check = ["sh", "-c", 'test "$0/$1" = "a  b/"', "a  b", ""]
    ours = shell(engine, name="spaces", health=check, network="none")
    async with asyncio.timeout(30):
        await ours.start(action("start"))
    await ours.stop(action("stop"))
