"""Containers under a real docker engine, which the tests also freeze, kill and restart."""

import asyncio
import signal
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from holdfast.events.fields import Health
from holdfast.kinds.base import ActionFailed, Host, ResourceState, RunAction, Unable
from holdfast.kinds.container import engine as engine_module
from holdfast.kinds.container import watch
from holdfast.kinds.container.kind import ContainerKind, make, missing, stray
from holdfast.kinds.container.section import ContainerResource
from holdfast.local.stopping import end
from tests.integration import test_kinds
from tests.support.container_engine import IMAGE, OwnEngine, own_engine, possible
from tests.support.kind_parts import Deception, Part
from tests.support.strays import ends_before_the_mount, run
from tests.support.supervised import supervised
from tests.support.waiting import gone, until

pytestmark = [
    pytest.mark.compose,
    pytest.mark.timeout(240),
    pytest.mark.skipif(not possible(), reason="needs root and dockerd"),
]

RUNS = ResourceState(state="running", instance="epoch:1.1/1", starts=1, token="t")
SLEEPS = ["sh", "-c", "trap 'exit 0' TERM; sleep 1000 & wait"]
DEAF = ["sh", "-c", "trap : TERM; while :; do sleep 0.1; done"]
PROJECT = "com.docker.compose.project"


@pytest.fixture(scope="module")
def engine(tmp_path_factory: pytest.TempPathFactory) -> Iterator[OwnEngine]:
    with own_engine(tmp_path_factory.mktemp("engine")) as started:
        yield started


def action(verb: str, timeout: float = 20.0, known: ResourceState = RUNS) -> RunAction:
    return RunAction(1, verb, "web", "it", 1, known, timeout, "incident", "cause")


def kind(engine: OwnEngine, **config: object) -> ContainerKind:
    config = {"name": "web", "engine": str(engine.socket), **config}
    return make(ContainerResource(**config), Host("alpha", "boot-1"))


def shell(engine: OwnEngine, **config: object) -> ContainerKind:
    return kind(engine, image=IMAGE, **{"command": SLEEPS, **config})


@asynccontextmanager
async def watched(engine: OwnEngine, name: str = "web") -> AsyncIterator[list[Health]]:
    seen = list[Health]()
    config = ContainerResource(name=name, engine=str(engine.socket))
    watcher = watch.make(config, RUNS)
    watching = asyncio.create_task(watcher.run(lambda health, _: seen.append(health)))
    await until(lambda: seen[-1:] == [Health.OK], within=30)
    yield seen
    await end(watching)


async def test_a_stray_is_named_with_the_command_that_ends_it(engine: OwnEngine) -> None:
    config = ContainerResource(name="stray", engine=str(engine.socket))
    engine.make("stray", SLEEPS, HostConfig={"NetworkMode": "none"})
    engine.act("start", "stray")
    run(*await stray(config))
    assert await stray(config) == []
    assert not engine.runs("stray")


async def test_it_starts_and_stops_twice(engine: OwnEngine) -> None:
    web = shell(engine)
    for _ in range(2):  # the second time a dead one has its name
        started = await web.start(action("start"))
        assert started.instance == "epoch:1.1/1"
        assert engine.runs("web")
        pid = engine.state("web")["Pid"]
        await shell(engine).start(action("start"))
        assert engine.state("web")["Pid"] == pid, "what runs is adopted"
        assert (await web.stop(action("stop"))).found
        assert not engine.runs("web")
    assert not (await web.stop(action("stop"))).found


async def test_a_stop_that_hangs_ends_in_a_kill(engine: OwnEngine) -> None:
    web = shell(engine, command=DEAF)
    await web.start(action("start"))
    stopped = await web.stop(action("stop", timeout=2.0))
    assert (stopped.found, stopped.killed) == (True, True)
    assert not engine.runs("web")


async def test_what_somebody_starts_on_the_passive_node_is_stopped(engine: OwnEngine) -> None:
    always = {"HostConfig": {"RestartPolicy": {"Name": "always"}}}
    engine.make("by-hand", SLEEPS, **always)
    passive = kind(engine, name="by-hand")
    passive.hold(ResourceState(state="stopped"))

    def policy() -> str:
        found = engine.ask("GET", "/containers/by-hand/json")
        return str(found["HostConfig"]["RestartPolicy"]["Name"])

    await until(lambda: policy() == "no", what="the engine starts it no more by itself")
    for _ in range(2):
        await asyncio.to_thread(engine.act, "start", "by-hand")
        await until(lambda: not engine.runs("by-hand"), within=30)
    await passive.start(action("start"))
    await asyncio.to_thread(engine.act, "restart", "by-hand")
    assert engine.runs("by-hand"), "here it may"
    await passive.stop(action("stop"))


async def test_its_end_and_its_health_are_heard(engine: OwnEngine) -> None:
    check = ["test", "-e", "/healthy"]
    web = shell(engine, health=check, command=["sh", "-c", f"sleep 1; touch /healthy; {SLEEPS[2]}"])
    loop = asyncio.get_running_loop()
    began = loop.time()
    await web.start(action("start"))
    assert loop.time() - began > 1.0, "up when its check passes"
    async with watched(engine) as seen:
        await asyncio.to_thread(engine.act, "kill", "web")
        await until(lambda: seen[-1] is Health.FAILED)
    broken = shell(engine, health=["test", "-e", "/nowhere"])
    with pytest.raises(TimeoutError):
        async with asyncio.timeout(3.0):
            await broken.start(action("start"))
    async with watched(engine) as seen:
        await until(lambda: seen[-1] is Health.FAILED, within=30, what="unhealthy")
    await broken.stop(action("stop"))


@pytest.mark.parametrize("after", [0.0, 0.03, 0.1, 0.2, 0.3, 0.5])
async def test_a_start_that_is_given_up_leaves_nothing(engine: OwnEngine, after: float) -> None:
    web = shell(engine)
    starting = asyncio.create_task(web.start(action("start")))
    await asyncio.sleep(after)
    await end(starting)
    successor = shell(engine)  # as after the death of recovery
    await successor.stop(action("stop", known=ResourceState(state="starting", token="t")))
    for _ in range(10):
        listed = engine.ask("GET", "/containers/json")
        assert not any("/web" in one["Names"] for one in listed)
        await asyncio.sleep(0.05)


async def test_with_the_lease_it_dies_though_the_engine_hangs(engine: OwnEngine, tmp_path) -> None:
    config = ContainerResource(name="web", engine=str(engine.socket), image=IMAGE, command=DEAF)
    with supervised(config, tmp_path) as web:
        await web.start()
        pid = engine.state("web")["Pid"]
        engine.signal(signal.SIGSTOP)
        try:
            web.restart_recovery()
            web.end_lease()
            await until(lambda: gone(pid))
        finally:
            engine.signal(signal.SIGCONT)
        assert (await web.stop()).killed


async def test_with_the_lease_the_engine_is_told_where_the_kernel_cannot_be_reached(
    engine: OwnEngine,
) -> None:
    web = shell(engine, command=DEAF)
    await web.start(action("start"))
    await asyncio.to_thread(web.sever)
    await until(lambda: not engine.runs("web"))
    await web.stop(action("stop"))


async def test_an_engine_that_hangs_says_nothing(
    engine: OwnEngine, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(engine_module, "ANSWER_WITHIN", 2.0)
    monkeypatch.setattr(watch, "FALLBACK_POLL", 0.5)
    web = shell(engine)
    await web.start(action("start"))
    async with watched(engine) as seen:
        engine.signal(signal.SIGSTOP)
        try:
            await until(lambda: seen[-1] is Health.UNKNOWN)
            with pytest.raises(ActionFailed, match="did not answer"):
                await web.stop(action("stop", timeout=1.0))
        finally:
            engine.signal(signal.SIGCONT)
        await until(lambda: seen[-1] is Health.OK)
        assert Health.FAILED not in seen
    assert (await web.stop(action("stop"))).found


@pytest.mark.parametrize("live_restore", [True, False])
@pytest.mark.parametrize("how", [signal.SIGTERM, signal.SIGKILL])
async def test_an_engine_that_is_restarted(
    tmp_path: Path, live_restore: bool, how: signal.Signals
) -> None:
    """With live-restore nothing happens; without it the container has ended, and is told so."""
    with own_engine(tmp_path, live_restore=live_restore) as own:
        web = shell(own)
        await web.start(action("start"))
        async with watched(own) as seen:
            await asyncio.to_thread(own.end, how)
            await until(lambda: seen[-1] is Health.UNKNOWN)
            again = asyncio.create_task(web.stop(action("stop", timeout=30)))
            assert Health.FAILED not in seen
            if live_restore:
                await end(again)
                await web._guard.allow()
            elif how is signal.SIGTERM:
                assert (await again).found, "the kernel says so, though the engine stays away"
            await asyncio.to_thread(own.start)
            wanted = Health.OK if live_restore else Health.FAILED
            await until(lambda: seen[-1] is wanted, within=30)
            assert live_restore == (Health.FAILED not in seen)
        if not live_restore:
            await again
            await web.start(action("start"))
        assert (await web.stop(action("stop"))).found


async def test_what_this_node_lacks_is_told_with_the_cure(
    engine: OwnEngine, tmp_path: Path
) -> None:
    async def lacks(cure: str, **config: object) -> None:
        config |= {"command": SLEEPS} if "image" in config else {}
        with pytest.raises(Unable, match=cure):
            await kind(engine, name="poor", **config).start(action("start"))

    await lacks("`docker pull nowhere:1`", image="nowhere:1")
    await lacks("no container poor is on this node")
    await lacks(f"folder {tmp_path}/x does not exist", image=IMAGE, volumes=[f"{tmp_path}/x:/x"])
    await lacks("docker network create shop", image=IMAGE, network="shop")
    await lacks("env_file /nowhere: No such file", image=IMAGE, env_file="/nowhere")
    engine.import_image("test/data:1", "VOLUME /data")
    await lacks("keeps data in /data", image="test/data:1")
    config = ContainerResource(name="poor", image="nowhere:1", engine=str(engine.socket))
    assert "docker pull" in await missing(config)
    config = ContainerResource(name="poor", image=IMAGE, engine=str(engine.socket))
    assert await missing(config) == ""


async def test_a_port_that_is_taken_and_a_program_that_ends_are_told(
    engine: OwnEngine, logged
) -> None:
    first = shell(engine, ports=["8080:80"])
    await first.start(action("start"))
    second = shell(engine, name="second", ports=["8080:80"])
    with pytest.raises(ActionFailed, match="port 8080 of this node is taken"):
        await second.start(action("start"))
    await second.stop(action("stop"))
    await first.stop(action("stop"))
    with pytest.raises(ActionFailed, match="no program serve"):
        await shell(engine, command=["serve"]).start(action("start"))
    ends = ["sh", "-c", "echo no space left >&2; exit 3"]
    with pytest.raises(ActionFailed, match=r"exit code 3; see `holdfast logs \S+ \S+`$"):
        # Without a check it counts as started if the engine has not seen its end yet.
        await shell(engine, command=ends, health=["test", "-e", "/nowhere"]).start(action("start"))
    await logged(f"{action('start').group}.{action('start').resource}", "no space left")


async def test_a_project_starts_in_its_order_and_stops_as_a_whole(engine: OwnEngine) -> None:
    def service(name: str, command: list[str], after: str = "") -> None:
        labels = {PROJECT: "shop", "com.docker.compose.service": name}
        labels["com.docker.compose.depends_on"] = after
        mounted = {"HostConfig": {"Binds": ["shop:/shop"], "RestartPolicy": {"Name": "always"}}}
        engine.make(f"shop-{name}-1", command, Labels=labels, **mounted)

    service("setup", ["sh", "-c", "sleep 1; touch /shop/ready"])
    until_setup = "setup:service_completed_successfully:false"
    service("app", ["sh", "-c", f"test -e /shop/ready || exit 1; {SLEEPS[2]}"], until_setup)
    # As many do: it fails until what it needs is there.
    service("worker", ["sh", "-c", f"test -e /shop/ready || exit 1; {SLEEPS[2]}"])
    shop = kind(engine, name=None, compose="/srv/shop/compose.yaml")
    assert (await shop.start(action("start"))).instance == "epoch:1.1/2"
    assert engine.state("shop-setup-1")["Status"] == "exited"
    assert (await shop.stop(action("stop"))).found
    assert not engine.runs("shop-app-1")
    assert not engine.runs("shop-worker-1")


class TestLikeEveryKind:
    test_a_life = staticmethod(test_kinds.test_a_life)
    test_confirmed = staticmethod(test_kinds.test_a_stop_is_confirmed_by_the_kernel)
    test_killed = staticmethod(test_kinds.test_recovery_is_killed_in_the_middle_of_a_start)
    test_absent = staticmethod(test_kinds.test_what_the_node_lacks_is_named_and_is_no_failed_stop)
    test_stray = staticmethod(ends_before_the_mount)

    @pytest.fixture
    def kind(self):
        return "container"

    @pytest.fixture
    def part(self, engine, request):
        name = request.node.name
        engine.make(name, DEAF)
        section = f'name = "{name}"\nstop_timeout = 3\nengine = "{engine.socket}"'

        def renamed():
            """The engine has no container of that name any more."""
            pid = engine.state(name)["Pid"]
            engine.ask("POST", f"/containers/{name}/rename", name=f"{name}-old")
            return lambda: not gone(pid)

        return Part(
            section,
            lambda: str(engine.state(name)["Pid"] or ""),
            lambda: engine.act("kill", name),
            lambda: engine.act("start", name),
            section.replace(name, "nothing"),
            Deception(renamed),
        )
