"""Every command that talks to the bus ends by a deadline, with an error that names the cure.

The commands come from the table of `holdfast.console.cli`, so a new one is tried as well. They run
side by side in one process, each with a connection of its own.
"""

import asyncio
import inspect
import socket

import pytest

from holdfast.bus import subjects
from holdfast.bus.bus import Bus
from holdfast.console.cli import build
from holdfast.errors import HoldfastError
from holdfast.local.stopping import end
from tests.support.cluster_file import write_cluster_file, write_seed

pytestmark = pytest.mark.chaos

WITHIN = 90.0
ON_HOSTS = ("protect", "unprotect", "keys", "operator", "volume attach", "volume clients")
"""These need the folder of `holdfast init`, ssh or root, and have tests of their own."""
ARGUMENTS = {
    "ack": "web --for 1h --reason test",
    "config apply": "{config} --yes",
    "config edit": "--yes",
    "config plan": "{config}",
    "maintenance on": "--for 1h --reason test",
    "node drain": "alpha --for 1h --reason test",
    "volume members": "add data beta",
    "volume repair": "data --from alpha",
    "volume resolve": "data --discard alpha",
    "whatif": "host alpha fails",
    "backup": "{folder}/backup",
    "report": "{folder}/report",
}
"""Of the commands for which a place's name does not do as each required argument."""


def commands(app, path=()):
    """The name and the required arguments of each command that takes the cluster's options."""
    function, name = app.default_command, " ".join(path)
    parameters = inspect.signature(function).parameters if function else {}
    if "which" in parameters and not name.startswith(ON_HOSTS):
        required = [
            f"--{one.name} alpha" if one.kind is one.KEYWORD_ONLY else "alpha"
            for one in parameters.values()
            if one.default is one.empty
        ]
        yield name, ARGUMENTS.get(name, " ".join(required))
    for word in app:
        if not word.startswith("-"):
            yield from commands(app[word], (*path, word))


@pytest.fixture
def refuses(make_nats):
    return make_nats(["alpha", "beta", "witness"], extra="authorization { token: other }")


@pytest.fixture
def is_frozen(nats_cluster):
    for server in nats_cluster:
        server.freeze()
    return nats_cluster


@pytest.fixture
def accepts_and_is_silent(nats_server):
    nats_server.kill()
    with socket.create_server(("127.0.0.1", nats_server.port), backlog=1024):
        yield [nats_server]


@pytest.fixture
def freezes_once_connected(nats_server, monkeypatch):
    connect, connecting = Bus.connect, set()

    async def connect_and_freeze(bus):
        connecting.add(bus)
        await connect(bus)
        connecting.remove(bus)
        if not connecting:
            nats_server.freeze()
            frozen.set()
        await frozen.wait()

    frozen = asyncio.Event()
    monkeypatch.setattr(Bus, "connect", connect_and_freeze)
    return [nats_server]


@pytest.fixture
async def has_no_leaders(nats_cluster, make_bus):
    """Neither of JetStream nor of the deciders, although one of each listens."""
    for server in nats_cluster[1:]:
        server.kill()
    decider = await make_bus(nats_cluster[:1])
    await decider.client.subscribe(subjects.admin("decider"))
    await decider.flush()
    return nats_cluster


@pytest.fixture(
    params=[
        "refuses",
        "is_frozen",
        "accepts_and_is_silent",
        "freezes_once_connected",
        "has_no_leaders",
    ]
)
def servers(request):
    return request.getfixturevalue(request.param)


async def test_every_command_ends_on_a_bus_that(servers, tmp_path, monkeypatch):
    monkeypatch.setenv("EDITOR", "true")
    monkeypatch.chdir(tmp_path)
    write_seed(tmp_path / "operator", "operator")
    config, app = write_cluster_file(tmp_path, servers), build()
    calls = {}
    for name, arguments in commands(app):
        line = f"{name} {arguments} --config {{config}} --secrets {{folder}}"
        words = line.format(config=config, folder=tmp_path).split()
        calls[name] = app.parse_args(words, exit_on_error=False)[:2]
    assert {"status", "events", "switchover", "audit verify", "doctor"} <= set(calls)
    before = asyncio.all_tasks()
    tasks = {
        name: asyncio.create_task(function(*bound.args, **bound.kwargs), name=name)
        for name, (function, bound) in calls.items()
    }
    _, late = await asyncio.wait(tasks.values(), timeout=WITHIN)
    await end(*late)
    assert not [task.get_name() for task in late]
    for name, task in tasks.items():
        error = task.exception()
        assert error is None or isinstance(error, HoldfastError), f"{name}: {error!r}"
        assert error is None or (error.place and error.cure), name
        assert error or task.result(), f"{name} says that all is well"
    # The exit of the process cancels what is left once, and waits for it.
    left = asyncio.all_tasks() - before
    for task in left:
        task.cancel()
    assert not left or not (await asyncio.wait(left, timeout=5.0))[1]
