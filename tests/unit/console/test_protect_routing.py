"""`protect --routed-by`, the key that it writes, and the recognition of a cloud."""

from ipaddress import ip_address, ip_interface

import msgspec
import pytest

from holdfast.config.redaction import Redactor
from holdfast.console.protect import routing
from holdfast.console.protect.draft import as_new
from holdfast.errors import HoldfastError
from holdfast.kinds.address import network
from holdfast.kinds.address.provider.base import Refused, Request
from holdfast.kinds.address.section import AddressResource
from holdfast.local import cloud
from holdfast.recovery.rehearsal import needs

IP, ROUTE = "192.168.100.10", "aws-route region=eu-central-1 table=rtb-0a,rtb-0b"
FILE = """
[cluster]
name = "shop"
fencing = "lease-only"
voters = ["alpha", "beta", "witness"]
[nodes.alpha]
address = "10.0.1.1"
[nodes.beta]
address = "10.0.2.2"
[witnesses.witness]
address = "10.0.3.3"
[groups.web]
nodes = ["alpha", "beta"]
[groups.web.resources.address]
kind = "address"
address = "192.168.100.10"
"""


@pytest.fixture
def dmi(tmp_path, monkeypatch):
    monkeypatch.setattr(cloud, "SYS", tmp_path)
    (tmp_path / "dmi/id").mkdir(parents=True)

    def write(**fields):
        for name, value in fields.items():
            (tmp_path / "dmi/id" / name).write_text(f"{value}\n")

    return write


@pytest.mark.parametrize(
    ("fields", "cure"),
    [
        ({"sys_vendor": "Amazon EC2"}, "aws-route region="),
        ({"sys_vendor": "Xen", "bios_version": "4.11.amazon"}, "aws-route region="),
        ({"sys_vendor": "Hetzner"}, "hetzner secret_file="),
        ({"product_name": "Google Compute Engine"}, "/your/program"),
    ],
)
def test_a_bare_address_is_refused_in_a_cloud(dmi, fields, cure):
    dmi(**fields)
    with pytest.raises(HoldfastError) as refusal:
        routing.address_of(IP, None)
    assert cure in refusal.value.cure
    assert routing.address_of(IP, "arp") == AddressResource(address=IP)
    assert routing.address_of(IP, ROUTE).routed_by == ROUTE.split()
    assert routing.address_of(None, None) is None


def test_a_bare_address_is_taken_on_other_machines(dmi):
    dmi(sys_vendor="Microsoft Corporation", product_name="Virtual Machine")
    assert routing.address_of(IP, None) == AddressResource(address=IP)


def test_a_bare_address_is_taken_on_an_overlay_but_not_on_the_clouds_card(dmi, monkeypatch):
    dmi(sys_vendor="Amazon EC2")
    own = [network.Assigned(1, ip_interface("192.168.100.1/24"))]
    monkeypatch.setattr(network, "assigned", lambda _: own)
    assert routing.address_of(IP, None)
    (cloud.SYS / "net/lo/device").mkdir(parents=True)
    with pytest.raises(HoldfastError, match="runs in AWS"):
        routing.address_of(IP, None)


def test_the_id_comes_from_the_option_or_else_from_that_clouds_dmi_data(dmi):
    dmi(sys_vendor="Amazon EC2", board_asset_tag="i-0a", product_serial="ec2f")
    alpha, beta = (Request(ip_address(IP), node, {"id.beta": "i-0b"}) for node in ("alpha", "beta"))
    assert (alpha.machine(cloud.AWS), beta.machine(cloud.AWS)) == ("i-0a", "i-0b")
    with pytest.raises(Refused, match=r"add id\.alpha=ID"):
        alpha.machine(cloud.HETZNER)


@pytest.mark.parametrize(
    ("address", "routed_by", "problem"),
    [
        (None, ROUTE, "needs an address"),
        (f"{IP}/24", ROUTE, "has no subnet"),
        (IP, "", "not a command"),
        (IP, "hetzner 'open", "not a command"),
        (IP, "azure", "ships no such command"),
        (IP, "aws-route region=eu-central-1", "needs `table`"),
        (IP, "aws-elastic region=--debug", "not a value for `region`"),
        (IP, f"{ROUTE} table=rtb-0c", "given twice"),
        (IP, f"{ROUTE} id.alpha=alpha", "not a value for `id.alpha`"),
        (IP, "hetzner s3cret", "does not know its option number 1"),
        (IP, "hetzner secret_file=s3cret", "not a value for `secret_file`"),
    ],
)
def test_bad_options_are_refused(address, routed_by, problem):
    with pytest.raises(HoldfastError, match=problem) as refusal:
        routing.address_of(address, routed_by)
    assert "s3cret" not in str(refusal.value)


def test_the_file_refuses_a_routed_address_that_differs_between_nodes():
    with pytest.raises(HoldfastError, match="cannot be combined"):
        as_new(f'{FILE}routed_by = "{ROUTE}"\naddress_on = {{ beta = "10.1.0.9" }}'.encode())


def test_a_rehearsal_leaves_the_claim_out():
    cluster = as_new(f'{FILE}routed_by = "{ROUTE}"'.encode()).cluster
    rehearsed = needs.resources(cluster, "web", "beta")
    assert rehearsed == {"address": AddressResource(address=IP, interface="lo")}


def test_a_new_command_needs_no_restart_but_a_first_one_does():
    old, new = (routing.address_of(IP, f"{ROUTE}{more}") for more in ("", ",rtb-0c"))
    assert old.as_started() == new.as_started() != old.unrouted().as_started()


def test_a_report_has_no_argument_of_the_command():
    cluster = as_new(f'{FILE}routed_by = "/bin/route --token s3cret"'.encode()).cluster
    assert "s3cret" not in str(Redactor().configuration(msgspec.to_builtins(cluster)))
