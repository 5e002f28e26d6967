"""Whose certificates real data paths accept, while the key folder changes under them."""

import asyncio
import shutil
import ssl
from collections.abc import Iterator
from pathlib import Path

import msgspec
import pytest

from holdfast.config.load import load
from holdfast.console.provision import key_list, nbd_clients
from holdfast.console.provision.credentials import initialise
from holdfast.console.provision.files import write
from holdfast.keys import pins
from holdfast.nbd_protocol import CLIENT_FLAGS, GREETING, Command, Option, OptionReply
from holdfast.storage_replication.control import Admit, SetMembers
from holdfast.storage_replication.engine.ports import MemberLost
from tests.support.cluster_file import write_cluster_file
from tests.support.nbd_client import connect, exactly, go, option, option_replies, request
from tests.support.replicated import Volume, running
from tests.support.waiting import until
from tests.system.volumes.tools import need, run

pytestmark = [pytest.mark.volumes, pytest.mark.timeout(300)]
MEMBERS = ["alpha", "beta"]


@pytest.fixture
def keys(tmp_path: Path) -> Path:
    initialise(load(write_cluster_file(tmp_path, [])), tmp_path / "keys", tls=True)
    return tmp_path / "keys"


@pytest.fixture
def volume(tmp_path: Path, keys: Path) -> Iterator[Volume]:
    with running(Volume(tmp_path, tuple(MEMBERS), secrets=keys, tcp=True), "alpha") as made:
        made.settled()
        admit(made)
        yield made


def admit(volume, *clients, members=MEMBERS):
    """Returns once the primary has taken it: an order is answered after what came before."""
    for node in volume.nodes.values():
        node.say(Admit(members=members, clients=list(clients)))
    volume.primary.done(SetMembers(id=volume.id(), members=volume.others(volume.primary.name)))


def port_of(volume):
    return volume.until(lambda: volume.primary.state.nbd_port, "NBD is served")


def opened(volume, folder):
    """A connection in transmission; None: it was refused."""
    context = ssl.create_default_context(cafile=str(folder / "ca.pem"))
    context.load_cert_chain(folder / "client.pem", folder / "client.key")
    with connect(("127.0.0.1", port_of(volume))) as sock:
        exactly(sock, GREETING.size)
        sock.sendall(CLIENT_FLAGS.pack(3) + option(Option.STARTTLS))
        assert option_replies(sock) == [(OptionReply.ACK, b"")]
        encrypted = None
        try:
            encrypted = context.wrap_socket(sock, server_hostname="localhost")
            encrypted.sendall(go())
            assert option_replies(encrypted)[-1][0] == OptionReply.ACK
        except ConnectionError, EOFError, ssl.SSLError:
            if encrypted is not None:
                encrypted.close()
            return None
        return encrypted


def served(volume, folder):
    if (connection := opened(volume, folder)) is not None:
        connection.close()
    return connection is not None


def logged(text, node):
    asyncio.run(until(lambda: text in node.log.read_text(), what=text))


def cut_off(connection):
    with connection:
        try:
            return connection.recv(1) == b""
        except ConnectionError, ssl.SSLError:
            return True


def test_only_named_and_listed_clients_open_a_volume(volume, keys, tmp_path):
    nbd_clients.add(keys, "nbd@backup")
    backup = shutil.copytree(keys / "nbd@backup", tmp_path / "backup")
    everybody = {name: keys / name for name in ("alpha", "beta", "witness", "reader", "operator")}
    everybody["nbd@backup"] = backup

    def admitted():
        return {name for name, folder in everybody.items() if served(volume, folder)}

    assert admitted() == {"alpha", "beta"}
    admit(volume, "nbd@backup", "reader")
    assert admitted() == {"alpha", "beta", "nbd@backup", "reader"}

    unnamed, revoked, member = (
        opened(volume, everybody[name]) for name in ("reader", "nbd@backup", "beta")
    )
    admit(volume, "nbd@backup")
    assert cut_off(unnamed)
    nbd_clients.remove(keys, "nbd@backup")
    assert cut_off(revoked)
    nbd_clients.add(keys, "nbd@backup")
    assert admitted() == {"alpha", "beta"}
    assert served(volume, keys / "nbd@backup")
    with member:
        member.sendall(request(Command.FLUSH, 0, 0))
        assert member.recv(1)


def test_libnbd_connects_with_the_files_of_a_client(volume, keys, tmp_path):
    need("nbdinfo")
    nbd_clients.add(keys, "nbd@backup")
    names = {"ca.pem": "ca-cert.pem", "client.pem": "client-cert.pem"}
    for ours, theirs in (names | {"client.key": "client-key.pem"}).items():
        shutil.copy(keys / "nbd@backup" / ours, tmp_path / theirs)
    uri = f"nbds://127.0.0.1:{port_of(volume)}/v1?tls-certificates={tmp_path}"
    run("nbdinfo", uri, code=1)
    admit(volume, "nbd@backup")
    assert '"TLS": true' in run("nbdinfo", "--json", uri)


@pytest.mark.parametrize(("revoked", "judge"), [("beta", "alpha"), ("alpha", "beta")])
def test_a_link_ends_with_the_certificate_of_either_side(volume, keys, revoked, judge):
    """The revoked place keeps its old list, as a stolen machine does."""
    old = (keys / revoked / "pins.json").read_bytes()
    listed = pins.read(keys)
    changed = key_list.without(listed, listed.of(revoked))
    write(keys / judge / "pins.json", msgspec.json.encode(changed))
    volume.until(lambda: "beta" not in volume.record.in_sync, "the copy is taken out")
    logged(f"'{revoked}' is refused: its certificate is not in pins.json", volume.nodes[judge])
    with volume.client() as client:
        assert client.write(0, b"afterwards") == 0
    assert b"afterwards" not in volume.nodes["beta"].file.read_bytes()
    write(keys / judge / "pins.json", old)
    volume.settled()
    volume.same()


def test_a_place_that_is_no_member_opens_no_link(volume):
    admit(volume, members=["beta"])
    logged("'alpha' is refused: it is not", volume.nodes["beta"])


def test_running_data_paths_go_over_to_another_authority(volume, keys, tmp_path):
    pids = [node.pid for node in volume.nodes.values()]
    former = shutil.copytree(keys / "beta", tmp_path / "former")
    new = tmp_path / "new"
    initialise(load(write_cluster_file(tmp_path, [])), new, tls=True)
    lost = len(volume.primary.happened(MemberLost))
    for place in MEMBERS:
        for name in ("ca.pem", "server.pem", "server.key", "pins.json"):
            write(keys / place / name, (new / place / name).read_bytes())
    volume.until(lambda: len(volume.primary.happened(MemberLost)) > lost, "the old link ends")
    with volume.client() as client:
        assert client.write(0, b"new keys") == 0
    volume.settled()
    volume.same()
    assert served(volume, new / "beta")
    shutil.copy(new / "beta" / "ca.pem", former)
    assert not served(volume, former)
    assert [node.pid for node in volume.nodes.values()] == pids
