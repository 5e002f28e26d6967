"""`holdfast protect`: what it finds, writes and refuses, and recovery's side of `managed`."""

import os
import socket
from dataclasses import replace

import pytest

from holdfast.config.capacity import refused
from holdfast.config.problem import ConfigError
from holdfast.console.protect import preflight, processes
from holdfast.console.protect.draft import (
    Draft,
    Found,
    Listener,
    appended,
    as_new,
    local_checks,
    without,
)
from holdfast.kinds.address.section import AddressResource
from holdfast.kinds.container.section import ContainerResource
from holdfast.kinds.section import TcpCheck
from holdfast.kinds.systemd.section import SystemdResource
from holdfast.wire.surveys import Surveyed
from tests.support.documents import DOCS
from tests.support.recovery_world import World, plan_of, resource

FILE = (DOCS / "examples/web.toml").read_bytes()
CLUSTER = as_new(FILE).cluster
FOUND = Found(
    title="db@1.service",
    name="db@1",
    service=SystemdResource(unit="db@1.service", stop_timeout=90),
    running=["one"],
    listeners=[Listener(5432, "tcp", "0.0.0.0")],
    written=["/srv/db"],
    read=[],
)
DRAFT = Draft(
    group="db",
    nodes=["beta", "alpha"],
    found=FOUND,
    address=AddressResource(address="10.0.0.11/24"),
    checks={FOUND.title: [TcpCheck(host="10.0.0.11", port=5432)]},
)
NFS, DISK = "nfs4 filer:/db", "ext4 /dev/sda1"


@pytest.mark.parametrize(
    "file",
    [FILE, FILE.rstrip(), FILE.replace(b"\n", b"\r\n"), FILE.decode().encode("utf-16")],
    ids=["plain", "no last line end", "crlf", "utf-16"],
)
def test_the_file_keeps_its_comments_and_order(file):
    new = appended(file, DRAFT.section())
    assert new.text.startswith(FILE)
    address, service = new.cluster.groups["db"].resources.values()
    assert (address, service.stop_timeout) == (DRAFT.address, 90)
    assert service.checks == DRAFT.checks[FOUND.title]
    assert without(new.text, "db").rstrip() == FILE.rstrip()


def test_a_path_stays_text_and_a_name_hides_no_address():
    service = ContainerResource(compose='/srv/"a"\\\n[b]/ü.yaml', project="address")
    draft = replace(DRAFT, checks={}, found=replace(FOUND, name="address", service=service))
    resources = appended(FILE, draft.section()).cluster.groups["db"].resources
    assert list(resources.values()) == [DRAFT.address, service]


def test_what_is_unmanaged_has_one_node_and_the_steps_are_admitted():
    with pytest.raises(ConfigError, match="cannot move"):
        appended(FILE, DRAFT.section(managed=False))
    strict = FILE.replace(b"[cluster]", b'[cluster]\nadmission = "enforce"')
    step = DRAFT.section(alone=True, managed=False)
    assert not refused(appended(strict, step).cluster)
    assert refused(appended(strict, step.replace("redundant = false", "")).cluster)


@pytest.mark.parametrize(
    ("other", "why"),
    [
        (Surveyed(running=["two"], ports_in_use=[5432]), "runs there too"),
        (Surveyed(ports_in_use=[5432]), "listens on port 5432"),
        (Surveyed(unable="it is masked"), "it is masked"),
        (Surveyed(address_in_use="this node has it"), "choose a free address"),
    ],
)
def test_an_unfit_node_is_named(other, why):
    answers = {"alpha": other, "beta": Surveyed(running=["one"], ports_in_use=[5432])}
    assert preflight.home(FOUND, answers) == "beta"
    (problem,) = preflight.of_nodes(DRAFT, answers, resumed=False)
    assert problem.startswith("alpha: ")
    assert why in problem


@pytest.mark.parametrize(
    ("here", "there", "accepted"),
    [(NFS, NFS, True), (NFS, DISK, False), (NFS, f"{NFS}2", False), (DISK, DISK, False)],
)
def test_data_must_be_the_same_on_every_node(here, there, accepted):
    storage = {"beta": here, "alpha": there}
    answers = {node: Surveyed(storage={"/srv/db": one}) for node, one in storage.items()}
    assert any(preflight.of_data(DRAFT, CLUSTER, answers, local_data=False)) != accepted
    assert not any(preflight.of_data(DRAFT, CLUSTER, answers, local_data=True))


def test_a_container_whose_mounts_are_unknown_needs_the_operators_word():
    draft = replace(DRAFT, found=replace(FOUND, written=[], data_unknown=True))
    assert "--local-data" in next(preflight.of_data(draft, CLUSTER, {}, local_data=False))
    assert not any(preflight.of_data(draft, CLUSTER, {}, local_data=True))


def test_what_another_group_has_is_recognised():
    assert preflight.group_with(CLUSTER, SystemdResource(unit="nginx")) == "web"
    assert preflight.group_with(CLUSTER, FOUND.service) is None
    taken = replace(DRAFT, address=AddressResource(address="10.0.0.10"))
    assert "group web" in next(preflight.of_address(taken, CLUSTER))
    mount = '[groups.web.resources.files]\nkind="filesystem"\ndevice="/dev/sdb"\nmountpoint="/srv"'
    cluster, answers = appended(FILE, mount).cluster, dict.fromkeys(DRAFT.nodes, Surveyed())
    assert "group web" in next(preflight.of_data(DRAFT, cluster, answers, local_data=True))


def test_an_address_of_one_node_is_neither_checked_nor_taken_for_all():
    own = [Listener(80, "tcp", "10.0.0.2"), Listener(81, "tcp", "127.0.0.1")]
    checks = local_checks([*own, Listener(53, "udp", "::"), Listener(443, "tcp", "::")])
    assert [(one.host, one.port) for one in checks] == [("::1", 443), ("127.0.0.1", 81)]
    draft = replace(DRAFT, found=replace(FOUND, listeners=own))
    assert not list(preflight.of_address(draft, CLUSTER)), "a unit may take the new address"
    for fixed in ({"contained": True}, {"listeners": [Listener(80, "tcp", "::1")]}):
        certain = replace(draft, found=replace(draft.found, **fixed))
        assert "would not answer" in next(preflight.of_address(certain, CLUSTER))


def test_an_own_address_matters_only_where_the_port_is_not_on_all_addresses_too():
    bound = Listener(137, "tcp", "10.0.0.2")
    nmbd = [Listener(137, "udp", host) for host in ("0.0.0.0", "10.0.0.2", "10.0.0.255")]
    assert preflight.on_own_addresses([bound, *nmbd, Listener(81, "tcp", "::1")]) == [bound]


def test_a_port_that_the_kernel_chose_is_left_out():
    with socket.create_server(("127.0.0.1", 0)) as server:
        listeners = processes.listeners([os.getpid()])
        assert server.getsockname()[1] not in [one.port for one in listeners]


def group(*, managed):
    return plan_of(address=resource(), db=SystemdResource(unit="db", managed=managed))


def watched():
    world = World(group(managed=False))
    world.resume(adopt=True)
    world.settle()
    world.order("start", 1, "a")
    world.settle()
    assert world.state.unmanaged == ("db",)
    return world


def test_becoming_managed_in_an_active_group_takes_no_action():
    world = watched()
    world.plan = group(managed=True)
    world.resume(adopt=True)
    assert (world.phase, world.pending, world.state.unmanaged) == ("active", None, ())


@pytest.mark.parametrize("stop_is_over", [True, False])
def test_a_stop_that_passed_over_it_counts_for_nothing_once_it_is_managed(stop_is_over):
    world = watched()
    world.order("stop", 1, "b")
    world.finish()
    if stop_is_over:
        world.settle()
    world.running["db"] = 1
    world.plan = group(managed=True)
    world.resume(adopt=True)
    assert world.phase != "stopped"
    world.settle()
    assert (world.phase, world.running) == ("stopped", {})
