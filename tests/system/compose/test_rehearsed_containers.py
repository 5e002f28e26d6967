"""Rehearsals of containers under real docker and podman engines, without a cluster."""

import asyncio
import contextlib
import io
import json
import os
import shutil
import signal
import socket
import subprocess
import tarfile
from pathlib import Path

import pytest

from holdfast.kinds.container import rehearsal
from holdfast.kinds.container.section import ContainerResource
from holdfast.local import cgroup
from holdfast.local.stopping import end
from tests.support.container_engine import own_engine, possible
from tests.support.standby import Standby, on_volume
from tests.support.waiting import gone, until

TOOLS = ("busybox", "nbdkit", "nbdfuse", "iptables-restore", "curl")
pytestmark = [
    pytest.mark.compose,
    pytest.mark.skipif(not possible(), reason="needs root and dockerd"),
    pytest.mark.skipif(not all(map(shutil.which, TOOLS)), reason=f"needs {', '.join(TOOLS)}"),
]
IMAGE = "test/busybox:1"
COMPOSE = "com.docker.compose"
FRONT, BACK = f"front-{os.getpid()}", f"back-{os.getpid()}"  # podman keeps them for the machine


@pytest.fixture(scope="module", params=["docker", "podman"])
def own(request, tmp_path_factory):
    if not shutil.which(request.param):
        pytest.skip(f"needs {request.param}")
    with own_engine(tmp_path_factory.mktemp("engine"), podman=request.param == "podman") as made:
        made.ask("POST", f"/images/create?fromSrc=-&repo={IMAGE}", busybox())
        with_volume = f"repo={IMAGE}-volume&changes=VOLUME+/anonymous"
        made.ask("POST", f"/images/create?fromSrc=-&{with_volume}", busybox())
        with contextlib.ExitStack() as stack:
            for name in (FRONT, BACK):
                made.ask("POST", "/networks/create", {"Name": name})
                stack.callback(made.ask, "DELETE", f"/networks/{name}")
            yield made


@pytest.fixture
def engine(own):
    yield own
    for one in own.ask("GET", "/containers/json", all=1):
        own.ask("DELETE", f"/containers/{one['Id']}", force=1, v=1)


@pytest.fixture
def standby(tmp_path):
    (content := tmp_path / "content").mkdir()
    (content / "index.html").write_text("from the volume\n")
    (found := Standby(tmp_path)).fill(content)
    return found


def busybox():
    program, packed = shutil.which("busybox"), io.BytesIO()
    libraries = subprocess.run(["ldd", program], capture_output=True, text=True).stdout.split()
    with tarfile.open(fileobj=packed, mode="w", dereference=True) as archive:
        archive.add(program, "bin/busybox")
        archive.add(__file__, "seed/of-the-image")
        for library in (word for word in libraries if word.startswith("/")):
            archive.add(library)
        for name in ("sh", "httpd", "wget", "sleep", "cat", "test", "hostname", "id"):
            link = tarfile.TarInfo(f"bin/{name}")
            link.type, link.linkname = tarfile.SYMTYPE, "busybox"
            archive.addfile(link)
    return packed.getvalue()


def resource(engine, key="app", **keys):
    keys = {"kind": "container", "engine": str(engine.socket), **keys}
    lines = (f"{name} = {json.dumps(value)}\n" for name, value in keys.items())
    return f"[groups.shop.resources.{key}]\n{''.join(lines)}"


def page(url):
    return f'checks = [{{ kind = "http", url = "{url}" }}]\n'


def service(engine, name, script, *, depends_on="", host=None, **more):
    """As Compose 2 creates it."""
    labels = {"project": "shop", "service": name, "oneoff": "False", "depends_on": depends_on}
    engine.make(
        f"shop-{name}-1",
        ["sh", "-ec", script],
        Labels={f"{COMPOSE}.{key}": value for key, value in labels.items()},
        HostConfig={"NetworkMode": FRONT, **(host or {})},
        NetworkingConfig={"EndpointsConfig": {FRONT: {"Aliases": [name]}}},
        **{"Image": IMAGE, **more},
    )


def contents(engine):
    """What the engine has, with the files of its volumes."""
    volumes = engine.ask("GET", "/volumes")["Volumes"] or []
    return (
        {one["Id"]: one["State"] for one in engine.ask("GET", "/containers/json", all=1)},
        {one["Name"]: sorted(Path(one["Mountpoint"]).iterdir()) for one in volumes},
        {one["Id"] for one in engine.ask("GET", "/images/json")},
    )


async def rehearse(engine, standby, resources, command=""):
    before = contents(engine)
    result = await standby.rehearse(resources, command)
    assert contents(engine) == before
    return result


async def test_a_project_runs_in_order_and_changes_nothing(engine, standby, tmp_path):
    (own := tmp_path / "own").mkdir()
    (tmp_path / "link").symlink_to(own)
    service(
        engine,
        "db",
        "echo >/data/new; sleep 1; exec httpd -f -p 80 -h /data",
        host={"Binds": [f"{tmp_path}/data:/data"], "RestartPolicy": {"Name": "always"}},
        Healthcheck={"Test": ["CMD-SHELL", "wget -qO- http://127.0.0.1/"]},
    )
    service(
        engine,
        "setup",
        "wget -qO /www/index.html http://db/",
        depends_on="db:service_healthy:false",
        host={"Binds": ["www:/www"]},
    )
    service(
        engine,
        "web",
        "echo >/own/new; echo >/anonymous/new; echo $(hostname) $WORD >>/www/index.html;"
        "exec httpd -f -p 80 -h /www",
        depends_on="setup:service_completed_successfully:false",
        host={
            "Binds": ["www:/www", f"{tmp_path}/link:/own"],
            "PortBindings": {"80/tcp": [{"HostPort": "8080"}]},
        },
        Image=f"{IMAGE}-volume",
        Env=["WORD=sesame"],
        Hostname="front",
    )
    project = resource(engine, compose="/srv/shop/compose.yaml") + page("http://127.0.0.1:8080/")
    result = await rehearse(
        engine, standby, on_volume(tmp_path / "data") + project, "curl -sS http://localhost:8080/"
    )
    assert result.outcome == "passed", result
    assert result.ran.output == "from the volume\nfront sesame\n"
    assert not list(own.iterdir())


async def test_a_container_of_an_image_reaches_the_sandbox_but_not_the_node(
    engine, standby, tmp_path
):
    (tmp_path / "env").write_text("WORD=sesame\n")
    with socket.create_server(("0.0.0.0", 0)) as node:
        node.setblocking(False)
        port = node.getsockname()[1]
        script = f"""
            gateway=$(busybox ip route | busybox awk '/default/ {{print $3}}')
            wget -O- http://$gateway:{port}/ 2>&1 | busybox grep -o refused >/dev/shm/index.html
            echo $WORD $(id -u) /seed/* $(wget -qO- http://$gateway:81/) >>/dev/shm/index.html
            exec httpd -f -p 8000 -h /dev/shm"""
        on_the_node = resource(
            engine,
            "first",
            name="first",
            image=IMAGE,
            network="host",
            command=["httpd", "-f", "-p", "81", "-h", "/www"],
            volumes=[f"{tmp_path}/content:/www:ro"],
        ) + page("http://127.0.0.1:81/")
        published = resource(
            engine,
            name="web",
            image=IMAGE,
            command=["sh", "-c", script],
            env_file=str(tmp_path / "env"),
            user="1234",
            volumes=["unmade:/seed"],
            ports=["127.0.0.2:8080:8000"],
            after=["first"],
        ) + page("http://127.0.0.2:8080/")
        command = "curl -sS http://127.0.0.2:8080/ && ! curl -s http://127.0.0.1:8080/"
        result = await rehearse(engine, standby, on_the_node + published, command)
        with pytest.raises(BlockingIOError):
            node.accept()
    assert (result.outcome, result.ran and result.ran.exit_code) == ("passed", 0), result
    assert result.ran.output == "refused\nsesame 1234 /seed/of-the-image from the volume\n"


async def test_two_networks_and_a_shared_one(engine, standby):
    serve = "echo db >/scratch/index.html; exec httpd -f -p 80 -h /scratch"
    limits = {"Tmpfs": {"/scratch": "size=1m"}, "Memory": 64 << 20, "ReadonlyRootfs": True}
    healthy = {"Test": ["CMD", "wget", "-qO-", "http://127.0.0.1/"]}
    service(engine, "db", serve, host=limits, Healthcheck=healthy)
    published = {"PortBindings": {"80/tcp": [{"HostPort": "8080"}]}}
    service(engine, "web", "exec sleep 100", host=published, depends_on="db:service_healthy")
    for name, endpoint in {"db": {"Aliases": ["store"]}, "web": {}}.items():
        joining = {"Container": f"shop-{name}-1", "EndpointConfig": endpoint}
        engine.ask("POST", f"/networks/{BACK}/connect", joining)
    script = "for name in db store; do wget -qO- http://$name/; done >/dev/shm/index.html"
    engine.make(
        "beside",
        ["sh", "-ec", f"{script}; exec httpd -f -p 80 -h /dev/shm"],
        Image=IMAGE,
        HostConfig={"NetworkMode": "container:shop-web-1"},
    )
    try:
        resources = resource(engine, compose="/srv/shop/compose.yaml")
        resources += resource(engine, "beside", name="beside", after=["app"])
        resources += page("http://127.0.0.1:8080/")
        result = await rehearse(engine, standby, resources, "curl -sS http://127.0.0.1:8080/")
    finally:
        engine.ask("DELETE", "/containers/beside")
    assert (result.outcome, result.ran and result.ran.output) == ("passed", "db\ndb\n"), result


async def test_a_failure_shows_the_log_of_the_container_that_failed(engine, standby):
    service(engine, "db", "echo all is well; exec sleep 100")
    check = {"Test": ["CMD", "test", "-e", "/ready"]}
    service(engine, "web", "echo reading the key; echo no key >&2; exit 3", Healthcheck=check)
    project = resource(engine, compose="/srv/shop/compose.yaml", start_timeout=2)
    result = await rehearse(engine, standby, project)
    assert result.outcome == "failed"
    assert "shop-web-1 exited with exit code 3" in result.detail
    assert {"shop-web-1: reading the key", "shop-web-1: no key"} <= set(result.log)
    assert "all is well" not in str(result.log)
    assert "up --no-start" in result.cure


async def test_a_service_that_fails_while_the_next_one_starts_is_noticed(engine, standby):
    service(engine, "db", "sleep 0.7; exit 5")
    slow = {"Healthcheck": {"Test": ["CMD", "sleep", "2"]}, "depends_on": "db:service_started"}
    service(engine, "web", "exec sleep 100", **slow)
    result = await rehearse(engine, standby, resource(engine, compose="/srv/shop/compose.yaml"))
    assert (result.outcome, result.detail) == ("failed", "shop-db-1 exited with exit code 5")


@pytest.mark.parametrize(
    ("keys", "said"),
    [
        (
            {"command": ["sh", "-c", "sleep 1; exit 4"], "health": ["test", "-e", "/nowhere"]},
            "web exited with exit code 4",
        ),
        ({"command": ["absent"]}, "the image has no program absent"),
        ({"image": "test/absent:1"}, "the image test/absent:1 is not on this node"),
        ({"volumes": ["/srv/absent:/data"]}, "the folder /srv/absent does not exist"),
        ({"network": "absent"}, "the network absent is not on this node"),
    ],
)
async def test_what_would_fail_a_real_start_fails(keys, said, engine, standby):
    keys = {"name": "web", "image": IMAGE, "command": ["sleep", "100"], **keys}
    result = await rehearse(engine, standby, resource(engine, **keys))
    assert (result.outcome, said in result.detail) == ("failed", True), result


async def test_what_could_change_the_node_is_refused(engine):
    for said, host in {
        "is privileged": {"Privileged": True},
        "SYS_ADMIN": {"CapAdd": ["SYS_ADMIN"]},
        "process namespace of the node": {"PidMode": "host"},
        "UTS namespace of the node": {"UTSMode": "host"},
        "uses devices": {
            "Devices": [
                {"PathOnHost": "/dev/full", "PathInContainer": "/dev/x", "CgroupPermissions": "r"}
            ]
        },
        "engine's socket": {"Binds": [f"{engine.socket}:/engine.sock"]},
        "mounts the node's /sys": {"Binds": ["/sys:/host:ro"]},
    }.items():
        engine.make("web", ["sleep", "100"], HostConfig=host)
        config = ContainerResource(name="web", engine=str(engine.socket))
        assert said in await rehearsal.refusal(config)
        engine.ask("DELETE", "/containers/web")


async def test_clones_are_not_the_resource_and_die_while_the_engine_hangs(engine, standby):
    service(engine, "db", "exec sleep 100")
    project = resource(engine, compose="/srv/shop/compose.yaml")
    before = contents(engine)
    async with standby.prepared(project, "sleep 100") as (run, performing):
        task = asyncio.create_task(performing)
        await until(lambda: task.done() or "run the command" in standby.steps, within=60)
        assert not task.done(), task.result()
        filters = json.dumps({"label": [f"{COMPOSE}.project=shop"]})
        assert not engine.ask("GET", "/containers/json", filters=filters)
        pids = [engine.state(one["Id"])["Pid"] for one in engine.ask("GET", "/containers/json")]
        assert [standby.id.replace("-", "") in cgroup.name_of(pid) for pid in pids] == [True] * 2
        engine.signal(signal.SIGSTOP)
        try:
            run.kill()
            assert await run.ended(10)
            await until(lambda: all(map(gone, pids)), within=10)
            await end(task)
        finally:
            engine.signal(signal.SIGCONT)
    assert contents(engine) == before


async def test_a_second_run_on_the_machine_holds_nothing_of_the_first(engine, standby, tmp_path):
    """The engine mounts a clone's volume outside the folder of its run."""
    engine.ask("POST", "/volumes/create", {"Name": "empty"})
    service(engine, "db", "exec sleep 100", host={"Binds": ["empty:/data"]})
    (folder := tmp_path / "second").mkdir()
    second = Standby(folder)

    async def begin(one, performing):
        task = asyncio.create_task(performing)
        stack.push_async_callback(end, task)
        await until(lambda: task.done() or "run the command" in one.steps, within=60)
        assert not task.done(), task.result()

    process = 'resources.app = { kind = "process", command = ["sleep", "100"] }\n'
    async with contextlib.AsyncExitStack() as stack:
        _, later = await stack.enter_async_context(second.prepared(process, "sleep 100"))
        project = resource(engine, compose="/srv/shop/compose.yaml")
        async with standby.prepared(project, "sleep 100") as (_, performing):
            await begin(standby, performing)
            await begin(second, later)
