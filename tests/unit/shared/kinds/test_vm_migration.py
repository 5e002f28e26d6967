"""A live migration, as far as it needs no libvirt: its tunnel, its permit and its limits."""

import asyncio
import contextlib
import random
import subprocess
from pathlib import Path

import msgspec
import pytest

from holdfast.bus.certificates import RenewedContext
from holdfast.config.load import load, understood
from holdfast.console.provision import key_list
from holdfast.console.provision.credentials import initialise
from holdfast.console.provision.files import write
from holdfast.keys import pins
from holdfast.kinds.base import ActionFailed, Unable
from holdfast.kinds.vm import definition, guard, relay, route
from holdfast.kinds.vm.transfer import Job, Limits, job_in
from holdfast.kinds.vm.tunnel import Tunnel
from tests.support.cluster_file import write_cluster_file
from tests.support.nats import free_ports

GIB = 1 << 30
EXAMPLE = Path(__file__).parents[4] / "docs/examples/vm.toml"


class Ends:
    """Tunnels from alpha to beta, where a server repeats what it gets."""

    def __init__(self, folder, stack):
        self.folder, self.stack, self.keys = folder, stack, folder / "keys"
        self.address = ("127.0.0.1", free_ports(1)[0])
        initialise(load(write_cluster_file(folder, [])), self.keys, tls=True)

    async def open(self, node, peer, move, sockets, listen=None, **more):
        secrets = str(self.keys / node)
        plan = relay.Plan(move=move, peer=peer, secrets=secrets, sockets=sockets, **more)
        made = await Tunnel.open(plan, listen)
        self.stack.push_async_callback(made.close)
        return made

    async def target(self, move):
        sockets = dict.fromkeys([relay.LIBVIRT, relay.MEMORY], str(self.folder / "echo"))
        return await self.open("beta", "alpha", move, sockets, self.address)

    async def source(self, move):
        sockets = {one: f"{self.folder}/{move}{one}" for one in (relay.LIBVIRT, relay.MEMORY)}
        return await self.open("alpha", "beta", move, sockets, target=self.address)

    async def repeats(self, move, channel, data):
        reader, writer = await asyncio.open_unix_connection(f"{self.folder}/{move}{channel}")
        with contextlib.closing(writer):
            writer.write(data)
            return await reader.readexactly(len(data)) == data

    async def admits(self, node, label, greeting):
        reader, writer = await asyncio.open_connection(*self.address)
        try:
            writer.write(relay.label(label))
            tls = RenewedContext.of(self.keys / node, kind="server")
            await writer.start_tls(tls, server_hostname="beta")
            writer.write(f"{greeting}\n".encode())
            return bool(await reader.readline())
        except OSError:
            return False
        finally:
            writer.transport.abort()

    def revoke(self, place, *, at):
        listed = pins.read(self.keys)
        changed = key_list.without(listed, listed.of(place))
        write(self.keys / at / pins.FILE, msgspec.json.encode(changed))


@pytest.fixture
async def ends(tmp_path_factory):
    folder = tmp_path_factory.mktemp("t")  # short, for the sockets
    async with contextlib.AsyncExitStack() as stack:
        server = await asyncio.start_unix_server(relay._pump, folder / "echo")
        stack.callback(server.close)
        yield Ends(folder, stack)


async def test_two_moves_share_a_port_that_closes_behind_them(ends):
    targets = await asyncio.gather(ends.target("a"), ends.target("b"))
    sources = await asyncio.gather(ends.source("a"), ends.source("b"))
    data = random.Random(1).randbytes(4 << 20)
    assert await ends.repeats("a", relay.MEMORY, data)
    assert await ends.repeats("a", relay.LIBVIRT, b"open")
    with pytest.raises(ConnectionRefusedError):
        await asyncio.open_connection(*ends.address)
    await asyncio.to_thread(targets[0].cut)
    await sources[0].broken.wait()
    assert "beta" in sources[0].why
    assert await ends.repeats("b", relay.MEMORY, data)
    ends.revoke("alpha", at="beta")
    await asyncio.gather(sources[1].broken.wait(), targets[1].broken.wait())
    assert targets[1].why == "the certificate of alpha is not in pins.json any more"


async def test_only_the_source_of_the_move_is_admitted(ends):
    target = await ends.target("a")
    assert not await ends.admits("witness", "a", "a libvirt")
    assert not await ends.admits("alpha", "b", "b libvirt")
    assert not await ends.admits("alpha", "a", "b libvirt")
    assert await ends.admits("alpha", "a", "a libvirt")
    assert not await ends.admits("alpha", "a", "a libvirt")
    ends.revoke("alpha", at="beta")
    assert not await ends.admits("alpha", "a", "a memory")
    ends.revoke("beta", at="alpha")
    with pytest.raises(ActionFailed, match=r"no tunnel to beta .* not in pins\.json"):
        await ends.source("a")
    assert not target.broken.is_set()


def test_the_permit_of_an_arrival_admits_only_its_move(tmp_path, monkeypatch):
    monkeypatch.setattr(guard, "HOOKS", tmp_path)
    monkeypatch.setattr(guard, "MARKS", tmp_path)
    made = guard.Guard("erp")
    made._write(made._text)

    def allowed(xml):
        steps = ("migrate", "prepare", "start", "started", "restore")
        hook = [tmp_path / "holdfast-erp", "erp"]
        ran = (subprocess.run([*hook, one], input=xml, timeout=60, check=False) for one in steps)
        return [one.args[2] for one in ran if not one.returncode]

    made.expect("move-1")
    assert allowed(b"<domain>\n<move>move-1</move>") == ["migrate", "prepare", "start", "started"]
    assert allowed(b"<domain>\n<move>move-2</move>") == []
    assert not made.adopt("move-2")
    made.forbid()
    assert allowed(b"<domain>\n<move>move-1</move>") == []
    assert not made.adopt("move-1")


def test_a_guest_that_was_given_to_another_host_does_not_start_here(tmp_path, monkeypatch):
    monkeypatch.setattr(guard, "HOOKS", tmp_path)
    monkeypatch.setattr(guard, "MARKS", tmp_path)
    made, hook = guard.Guard("my erp"), tmp_path / "holdfast-my erp"
    made.retire()
    assert not hook.exists(), "a node that never had the guest needs no hook"
    made._write(made._text)
    made.allow()
    made.retire()
    refused = subprocess.run([hook, "my erp", "prepare"], stderr=-1, timeout=60, check=False)
    assert (refused.returncode, str(hook) in refused.stderr.decode()) == (1, True)
    for call in ("crm", "prepare"), ("my erp", "reconnect"):
        subprocess.run([hook, *call], timeout=60, check=True)


def test_a_route_needs_a_live_group_its_nodes_and_tls(tmp_path):
    text = EXAMPLE.read_text().replace("port = 7801", 'port = 7801\naddress = "10.1.0.1"', 1)
    live = text.replace('domain = "erp" }', 'domain = "erp", live_migration = true }')
    plain, cluster = (understood(one.encode(), "vm.toml")[0] for one in (text, live))
    with pytest.raises(Unable, match="init --tls"):
        route.find(cluster, "erp", "alpha", "beta", tmp_path)
    (tmp_path / "ca.pem").touch()
    found = route.find(cluster, "erp", "alpha", "beta", tmp_path)
    assert found == (tmp_path, "10.1.0.1", "10.0.0.2", 8475)
    with pytest.raises(Unable, match="are not two of the `nodes`"):
        route.find(cluster, "erp", "alpha", "witness", tmp_path)
    with pytest.raises(Unable, match="no `live_migration"):
        route.find(plain, "erp", "alpha", "beta", tmp_path)


def test_the_target_leaves_the_owners_of_writable_disk_files_alone():
    def for_target(devices, label=""):
        text = EXAMPLE.with_suffix(".xml").read_text()
        text = text.replace("</devices>", f"{devices}</devices>{label}")
        return definition.keeping_owners(definition.parse(text))

    medium = '<disk><source file="/iso"/><readonly/></disk>'
    labels = '<seclabel model="selinux" relabel="no"/><seclabel model="dac"><label/></seclabel>'
    disks = f'<disk><source file="/a"/></disk><disk><source file="/b">{labels}</source></disk>'
    changed = definition.parse(for_target(medium + disks))
    assert {
        source.get("file"): [(one.get("model"), one.get("relabel"), len(one)) for one in source]
        for source in changed.iterfind("devices/disk/source[seclabel]")
    } == {"/a": [("dac", "no", 0)], "/b": [("selinux", "no", 0), ("dac", "no", 0)]}
    assert not for_target(medium)
    assert not for_target(disks, '<seclabel type="none" model="dac"/>')
    assert for_target(disks, '<seclabel type="static" model="dac" relabel="yes"/>')


def test_only_an_outgoing_migration_is_read_as_a_job():
    figures = "\ndata_total: 9\ndata_processed: 4\ndata_remaining: 6\nmemory_iteration: 2\n"
    assert job_in(f"Job type: 2\n\noperation: 5{figures}") == Job(9, 6, 4, 0, 2)
    assert job_in(f"Job type: 2\n\noperation: 9{figures}") is None
    chance = random.Random(1)
    words = ["operation: 5\n", "data_total", ": ", "9" * 19, "-1", "\n", "²", "\0"]
    for _ in range(500):
        job = job_in("".join(chance.choices(words, k=chance.randrange(12))))
        assert job is None or min(job) >= 0


@pytest.mark.parametrize(
    ("job_at", "paused_at", "seconds", "why"),
    [
        (lambda now: Job(0, 0, 0, 0), None, 120, "did not begin"),
        (lambda now: Job(8 * GIB, 1, now, 0), None, 360, "raise `stop_timeout`"),
        (lambda now: Job(8 * GIB, 1, min(now, 50), 0), None, 80, "no memory was sent"),
        (lambda now: Job(8 * GIB, 1, now, min(now, 99)), None, 159, "faster than it is sent"),
        (lambda now: Job(8 * GIB, 1, now, 0), 20, 30, "was paused"),
    ],
)
def test_when_a_migration_is_given_up(job_at, paused_at, seconds, why):
    limits = Limits(0.0, 120.0, paused_at or float("inf"))
    for now in range(seconds):
        limits.saw(job_at(now), now)
        assert limits.exceeded(now) == ""
    assert why in limits.exceeded(seconds)
