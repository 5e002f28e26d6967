"""The flags, the checks and the installation of a light witness."""

import io
import socket

import pytest

from holdfast.client.web_sites import sites
from holdfast.config import ports
from holdfast.config.light_witness import LightWitness
from holdfast.config.live import fixed
from holdfast.console.deploy import bundle, cluster_file, sealing
from holdfast.console.deploy.flags import Deployment, Fencing, Layout, Light
from holdfast.console.deploy.home import create_home
from holdfast.console.disaster import rebuild_plan
from holdfast.console.disaster.survivors import Machines
from holdfast.console.light_witness import installing
from holdfast.console.light_witness.supervisor import BUNDLE, unpack
from holdfast.errors import HoldfastError

NODES, ADDRESS = ("alpha=127.0.88.1", "beta=127.0.88.2"), "127.0.88.3"


def text(name="shop", kind="container", port=None, fence=()):
    return cluster_file.new_cluster(
        name,
        NODES,
        f"witness={ADDRESS}",
        Fencing(fence=fence),
        lease_only=True,
        profile=None,
        light=Light(witness_as=kind, witness_port=port),
    )


def files_of(folder, fence=(), operator=()):
    light, fencing = Light(witness_as="container"), Fencing(fence=fence)
    witness = f"witness={ADDRESS}"
    layout = Layout(
        name="shop", node=NODES, witness=witness, lease_only=True, light=light, fencing=fencing
    )
    create_home(folder, None, layout, Deployment(operator=operator), renew=False, names={})
    return bundle.read(folder / "witness.tar.gz")


def test_two_clusters_have_no_name_and_no_port_in_common():
    clusters = [bundle.parsed(text(name)) for name in ("shop", "blog")]
    first, second = (
        {member.rescue_port, member.bus.client_port, member.bus.route_port, member.bus.monitor_port}
        for member in (cluster.witnesses["witness"] for cluster in clusters)
    )
    assert len(first | second) == 8
    assert len({LightWitness.of(cluster, "witness").name for cluster in clusters}) == 2
    assert list(sites(clusters[0], {})) == ["alpha", "beta"]
    assert bundle.services(clusters[0], "witness") == ["bus", "failover_decider", "notifier"]


def test_the_search_for_closed_ports_tries_its_own():
    cluster = bundle.parsed(text(port=7400).replace("127.0.88.", "10.0.0."))
    found = {need.port: need.purpose for need in ports.needs(cluster) if need.place == "witness"}
    assert found == {7400: "the bus", 7401: "the bus", 7402: "the notice of a rescue"}


def test_only_a_replacement_changes_its_kind_and_keeps_what_is_not_named():
    before = text(port=7400)
    after = cluster_file.with_witness_at(before, "witness", ADDRESS, Light(witness_as="user"))
    assert [found.key for found in fixed(bundle.parsed(before), bundle.parsed(after))] == [
        "witnesses.witness.runs_as"
    ]
    assert cluster_file.with_witness_at(after, "witness", ADDRESS) == after
    back = cluster_file.with_witness_at(after, "witness", ADDRESS, Light(witness_as="system"))
    assert bundle.parsed(back) == bundle.parsed(text(kind=None))


@pytest.mark.parametrize(
    ("flags", "problem"),
    [
        ({"kind": None, "port": 7400}, "only for a light witness"),
        ({"port": 80}, "no port for an ordinary user"),
        ({"port": 65_533}, "no port for an ordinary user"),
        ({"fence": ("alpha=a,secret_file=/a/pw", "beta=a,secret_file=/b/pw")}, "called `pw`"),
    ],
)
def test_what_cannot_work_is_refused(flags, problem):
    with pytest.raises(HoldfastError, match=problem):
        text(**flags)


def test_it_gets_no_operators_key_and_serves_no_page(tmp_path):
    with pytest.raises(HoldfastError, match="gives no commands"):
        files_of(tmp_path, operator=("witness",))
    with pytest.raises(HoldfastError, match="serves no web page"):
        bundle.parsed(f'{text()}\n[web]\nplaces = ["witness"]\n')


def test_its_bundle_has_the_secret_files_and_a_missing_agent_is_refused(tmp_path):
    (tmp_path / "ipmi").write_text("password=1\n")
    files = files_of(tmp_path / "shop", (f"alpha=fence_absent,secret_file={tmp_path}/ipmi",))
    assert files["secrets/ipmi"] == "password=1\n"
    (tmp_path / "ipmi").unlink()
    with pytest.raises(HoldfastError, match="fence_absent is missing"):
        installing.install(tmp_path / "witness", files)
    assert not (tmp_path / "witness" / BUNDLE).exists()


def test_a_taken_port_another_cluster_and_another_address_are_refused(tmp_path):
    files, folder = files_of(tmp_path / "shop"), tmp_path / "witness"
    port = installing.witness_of(files).port
    with socket.create_server((ADDRESS, port)), pytest.raises(HoldfastError, match=f"port {port}"):
        installing.install(folder, files)
    elsewhere = files | {"bundle.json": files["bundle.json"].replace(ADDRESS, "192.0.2.1", 1)}
    with pytest.raises(HoldfastError, match="is not this machine's"):
        installing.install(folder, elsewhere)
    with pytest.raises(HoldfastError, match="not a complete bundle"):
        installing.in_container(folder, io.BytesIO(), "holdfast-shop-witness")
    assert installing.install(folder, files)
    unpack(files, folder)
    with pytest.raises(HoldfastError, match="another cluster's"):
        installing.install(folder, files_of(tmp_path / "namesake"))
    edited = files["cluster.toml"].replace("[cluster]", '[cluster]\nprofile = "fast"')
    assert not installing.install(folder, files | {"cluster.toml": edited})
    assert bundle.read(folder / BUNDLE) == files


def test_only_the_witness_opens_what_is_sealed_for_it(tmp_path):
    files_of(tmp_path)
    sealed = sealing.seal(b"the keys", (tmp_path / "witness/server.pem").read_bytes())
    assert b"the keys" not in sealed
    assert sealing.unseal(sealed, tmp_path / "witness/server.key") == b"the keys"
    for holder, content in (("alpha", sealed), ("witness", sealed[:-1]), ("witness", b"")):
        with pytest.raises(HoldfastError, match="does not open"):
            sealing.unseal(content, tmp_path / holder / "server.key")


def test_a_rebuild_keeps_no_records_whose_majority_needs_it():
    cluster = bundle.parsed(text())
    both = Machines(dict.fromkeys(("alpha", "beta")), [], ["witness"])
    rebuild_plan.require_votes_of_survivors(cluster, both)
    with pytest.raises(HoldfastError, match="needs its vote"):
        rebuild_plan.require_votes_of_survivors(cluster, Machines({"beta": None}, ["alpha"], []))
