"""What is written of containers, and what an engine says of them, read without an engine."""

import asyncio
import contextlib
import json
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from holdfast.events.fields import Health
from holdfast.kinds.base import ActionFailed, ResourceState, RunAction, Unable
from holdfast.kinds.container.connection import NoEngine, Refused, Unsure, call
from holdfast.kinds.container.creation import body, parse_environment, uncovered
from holdfast.kinds.container.kind import ContainerKind, missing
from holdfast.kinds.container.members import DEPENDS_ON, ending, explain_start_failure, layers
from holdfast.kinds.container.models import PROJECT, SERVICE, Config, Container, State, log_lines
from holdfast.kinds.container.options import BadOption, mount, port
from holdfast.kinds.container.section import ContainerResource
from holdfast.kinds.container.watch import judge
from holdfast.local.program_logs import ProgramLog


@pytest.mark.parametrize(
    ("config", "keys"),
    [
        (ContainerResource(name="shop-db"), []),
        (ContainerResource(name="shop-db", image="postgres:16", ports=["5432:5432"]), []),
        (ContainerResource(compose="/srv/shop/compose.yaml"), []),
        (ContainerResource(image="postgres:16"), ["name"]),
        (ContainerResource(name="a b"), ["name"]),
        (ContainerResource(name="db", ports=["5432:5432"]), ["ports"]),
        (ContainerResource(name="db", project="shop"), ["project"]),
        (ContainerResource(name="db", image="x", volumes=["data:/d", "./x:/y"]), ["volumes"]),
        (ContainerResource(name="db", image="x", ports=["5432"]), ["ports"]),
        (ContainerResource(compose="/compose.yaml"), ["project"]),
        (ContainerResource(compose="/srv/shop/compose.yaml", name="db"), ["name"]),
    ],
)
def test_what_fits_no_container_is_told(config: ContainerResource, keys: list[str]) -> None:
    assert [fault.key for fault in config.faults()] == keys


@pytest.mark.parametrize(
    ("file", "project"),
    [("/srv/My Shop/c.yaml", "myshop"), ("/srv/_a.b/c.yaml", "ab"), ("/x/shop-1/c.yaml", "shop-1")],
)
def test_a_project_is_called_as_compose_calls_it(file: str, project: str) -> None:
    assert ContainerResource(compose=file).project_name == project


def test_volumes_and_ports_are_read_as_docker_reads_them() -> None:
    assert (mount("/srv/a:/data:ro,rslave").read_only, mount("aa:/b").folder) == (True, False)
    assert port("[::1]:53:54/udp").address == "::1"
    assert (port("80:81").outside, port("80:81").inside) == (80, 81)
    for bad in ("a", "./a:/b", "/a:b", "/a:/", "/a:/b:x", "a:/b:rslave", "/a:/b:ro:x"):
        with pytest.raises(BadOption):
            mount(bad)
    for bad in ("80", "0:80", "80:70000", "10.0.0.300:80:80", "80:80/icmp", "a:80:80"):
        with pytest.raises(BadOption):
            port(bad)


@settings(max_examples=200, deadline=None, derandomize=True)
@given(st.text(alphabet="a/:.0189[]tcpudro,\n", max_size=24))
def test_whatever_is_written_is_read_or_refused(text: str) -> None:
    for read in (mount, port):
        with contextlib.suppress(BadOption):
            assert read(text)


NAMES = st.text(st.characters(codec="ascii", categories=["L", "N"]), min_size=1, max_size=8)
VALUES = st.text(st.characters(codec="utf-8", exclude_characters="\n\r"), max_size=20)


@settings(max_examples=100, deadline=None, derandomize=True)
@given(st.dictionaries(NAMES, VALUES, max_size=5))
def test_secrets_are_read_as_they_were_written(values: dict[str, str]) -> None:
    text = "# a comment\n\n" + "".join(f"{name}={value}\n" for name, value in values.items())
    assert parse_environment(text, "file") == values


def test_a_line_that_is_no_secret_is_named_and_not_shown() -> None:
    with pytest.raises(Unable, match=r"env_file /x, line 2: write `NAME=value`") as caught:
        parse_environment("A=1\nhunter2\n", "/x")
    assert "hunter2" not in str(caught.value)


@settings(max_examples=200, deadline=None, derandomize=True)
@given(st.binary(max_size=64), st.lists(st.binary(max_size=12), max_size=3))
def test_a_log_is_read_whatever_it_holds(rest: bytes, lines: list[bytes]) -> None:
    framed = b"".join(b"\1\0\0\0" + len(one).to_bytes(4, "big") + one for one in lines)
    assert not any("\n" in line for line in log_lines(framed + rest))


def test_the_lines_of_a_log() -> None:
    frames = [b"one\n", b"FATAL: no \x1b[1mspace\n", b"\n"]
    framed = b"".join(b"\2\0\0\0" + len(one).to_bytes(4, "big") + one for one in frames)
    assert log_lines(framed)[-1] == "FATAL: no [1mspace"
    assert log_lines(b"plain\ntext\n") == ["plain", "text"]


def test_data_that_no_volume_covers_is_found() -> None:
    data = "/var/lib/postgresql/data"
    config = ContainerResource(name="db", image="x", volumes=["/srv:/var/lib/postgresql"])
    assert uncovered(config, {data: {}}) == [data], "an empty volume would lie on top of it"
    config = ContainerResource(name="db", image="x", volumes=[f"/srv:{data}/"])
    assert uncovered(config, {data: {}}) == []


def test_what_a_container_is_made_with() -> None:
    config = ContainerResource(
        name="db",
        image="postgres:16",
        environment={"A": "1", "B": "1"},
        volumes=["/srv/db:/data:ro", "cache:/cache"],
        ports=["10.0.0.1:80:81", "82:81"],
        health=["pg_isready"],
    )
    made = body(config, "alpha", {"B": "2"})
    assert made["Env"] == ["A=1", "B=2"]
    assert [one["Type"] for one in made["HostConfig"]["Mounts"]] == ["bind", "volume"]
    assert made["HostConfig"]["RestartPolicy"] == {"Name": "no"}
    assert len(made["HostConfig"]["PortBindings"]["81/tcp"]) == 2
    assert made["Healthcheck"]["Test"] == ["CMD", "pg_isready"]


@pytest.mark.parametrize(
    ("said", "kind", "cure"),
    [
        ("No such image: web:1", Unable, "`docker pull web:1`"),
        (
            'invalid mount config for type "bind": bind source path does not exist: /srv/x',
            Unable,
            "the folder /srv/x does not exist on this node",
        ),
        ("network shop not found", Unable, "`docker network create shop`"),
        (
            "driver failed programming external connectivity on endpoint a (b): Bind for "
            "0.0.0.0:8080 failed: port is already allocated",
            ActionFailed,
            "port 8080 of this node is taken",
        ),
        (
            "listen tcp4 0.0.0.0:443: bind: address already in use",
            ActionFailed,
            "port 443 of this node is taken",
        ),
        (
            'exec: "serve": executable file not found in $PATH: unknown',
            ActionFailed,
            "no program serve",
        ),
        ("something else", ActionFailed, "`holdfast logs web app`"),
    ],
)
def test_what_an_engine_refuses_has_a_cure(said: str, kind: type[Exception], cure: str) -> None:
    found = explain_start_failure(Refused(500, said), None, ProgramLog("web", "app"))
    assert isinstance(found, kind)
    assert isinstance(found, Unable) == (kind is Unable)
    assert cure in str(found)


def one(name: str, service: str = "", depends: str = "", **state: object) -> Container:
    labels = {SERVICE: service, PROJECT: "shop", DEPENDS_ON: depends} if service else {}
    return Container(id=name, name=f"/{name}", state=State(**state), config=Config(labels=labels))


def test_a_project_starts_in_its_order() -> None:
    app = one("app", "app", "db:service_healthy:false,setup:service_completed_successfully:false")
    db, setup = one("db", "db", "gone:service_started:false"), one("setup", "setup")
    assert layers([app, db, setup]) == [[db, setup], [app]]
    assert ending([app, db, setup]) == {"setup"}
    circle = [one("a", "a", "b"), one("b", "b", "a")]
    assert layers(circle) == [circle]


def test_what_the_engine_says_is_judged() -> None:
    web = one("web", status="running", running=True)
    ended = one("web", status="exited", exit_code=137, oom_killed=True)
    assert judge([web], 1) == (Health.OK, "web is running")
    assert judge([], 1) == (Health.FAILED, "it was removed")
    state, reason = judge([ended], 1)
    assert (state, reason) == (
        Health.FAILED,
        "web exited with exit code 137, killed for lack of memory",
    )
    assert judge([one("setup", status="exited"), web], 1)[0] is Health.OK
    assert judge([one("setup", status="exited"), web], 2)[0] is Health.FAILED
    assert judge([one("web", status="paused", running=True, paused=True)], 1)[0] is Health.DEGRADED


@pytest.mark.parametrize("status", ["stopping", "running"])
def test_what_podman_is_stopping_is_still_up(status: str) -> None:
    """`Running` is false meanwhile; the status is "running" from podman 5.6 on."""
    assert one("web", status=status).up
    assert judge([one("web", status=status)], 1) == (Health.DEGRADED, "web is stopping")


# --- an engine that misbehaves -------------------------------------------------------------------

Answer = Callable[[asyncio.StreamWriter], Awaitable[None]]


@asynccontextmanager
async def listening(path: Path, answer: Answer) -> AsyncIterator[str]:
    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        await answer(writer)
        writer.close()

    server = await asyncio.start_unix_server(serve, path)
    try:
        yield str(path)
    finally:
        server.close()


def says(text: bytes) -> Answer:
    async def answer(writer: asyncio.StreamWriter) -> None:
        writer.write(text)

    return answer


async def test_answers_that_are_none_leave_it_unsure(tmp_path: Path) -> None:
    endless = b"HTTP/1.1 200 OK\r\n\r\n" + b"x" * (9 * 1024 * 1024)
    for said in (
        b"",
        b"SSH-2.0\r\n\r\n",
        b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nx",
        endless,
    ):
        async with listening(tmp_path / "s", says(said)) as path:
            with pytest.raises(Unsure):
                await call(path, "GET", "/_ping")
    with pytest.raises(NoEngine, match="start it"):
        await call(str(tmp_path / "nobody"), "GET", "/_ping")


async def test_a_refusal_keeps_the_engines_words_out_of_its_message(tmp_path: Path) -> None:
    content = json.dumps({"message": "no room"}).encode()
    head = b"HTTP/1.1 500 Oops\r\nContent-Length: %d\r\n\r\n" % len(content)
    async with listening(tmp_path / "s", says(head + content)) as path:
        with pytest.raises(Refused, match="status 500") as raised:
            await call(path, "GET", "/x")
    assert (raised.value.body, "no room" in str(raised.value)) == ("no room", False)


def action(known: ResourceState) -> RunAction:
    return RunAction(1, "stop", "web", "it", 1, known, 0.5, "incident", "cause")


async def test_without_an_engine_only_what_was_never_started_is_stopped(tmp_path: Path) -> None:
    """Whoever started a container, and hears nothing of its engine, does not know what it does."""
    config = ContainerResource(name="web", engine=str(tmp_path / "none"))
    kind = ContainerKind(config, "alpha")
    assert not (await kind.stop(action(ResourceState(earlier=True, token="x")))).found
    with pytest.raises(ActionFailed, match="may still be running"):
        await kind.stop(action(ResourceState(state="running", instance="epoch:1.1/1")))
    with pytest.raises(ActionFailed, match="start it"):
        await kind.start(action(ResourceState()))
    assert "start it" in await missing(config)
