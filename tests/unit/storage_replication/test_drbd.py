"""DRBD without its kernel: what its tools print, what its file must say, and the record's rules."""

import contextlib
import dataclasses
import os
import shutil
import subprocess

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from holdfast.config.load import understood
from holdfast.config.problem import ConfigError
from holdfast.config.volumes import DrbdMember, DrbdVolume
from holdfast.storage_replication.core import drbd_config, drbd_rules, membership, transitions
from holdfast.storage_replication.core.drbd_config import Host
from holdfast.storage_replication.core.drbd_status import Status, parse, reports_split_brain
from holdfast.storage_replication.core.transitions import ChangeRefused
from holdfast.structs import replace
from tests.support.clocks import CLOCKS

NODES = ["alpha", "beta"]
CONFIG = DrbdVolume(device="/dev/drbd7", members=dict.fromkeys(NODES, DrbdMember()))
HOSTS = [
    Host(os.uname().nodename, '/dev/a "b;', "192.0.2.1", 7788),
    Host("peer-beta", "/dev/b", "192.0.2.2", 7788),
]
"""This host does not have its address, as when the cable to its peer has no carrier."""
NOW = "2026-01-01T00:00:00.000000Z"
NEW = membership.create_blank("orders", "id", 4096, NODES)
ALONE = Status(role="Secondary", minor="7", disk="UpToDate", size=4096, connection="Connecting")
MIRRORED = dataclasses.replace(
    ALONE,
    connection="Connected",
    replication="Established",
    peer_role="Secondary",
    peer_disk="UpToDate",
)
EIGHT = """\
exists resource name:r0 role:Secondary suspended:no write-ordering:flush
exists connection name:r0 peer-node-id:0 conn-name:peer connection:Connected role:Secondary
exists device name:r0 volume:0 minor:7 disk:UpToDate size:4 upper-pending:3
exists peer-device name:r0 volume:0 replication:Established peer-disk:UpToDate pending:0
exists -
"""
PATH_OF_NINE = "exists path name:r0 local:ipv6:[fd00::1]:7788 established:yes"


def seen(status, **changes):
    return dataclasses.replace(status, **changes)


@given(st.permutations([*EIGHT.splitlines(), PATH_OF_NINE]), st.from_regex(r"\A( x-\w+:\w*)*\Z"))
def test_order_and_unknown_fields_mean_nothing(lines, more):
    assert parse("\n".join(line + more for line in lines)) == MIRRORED


@given(st.integers(0, EIGHT.index("Date pending")), st.text())
def test_output_that_is_cut_off_never_shows_a_peer_in_sync(length, garbage):
    assert not parse(f"{EIGHT[:length]} {garbage}").mirrored


def test_only_a_split_brain_that_stays_is_one():
    assert reports_split_brain("call helper name:r0 minor:0 helper:split-brain\n")
    assert not reports_split_brain("call helper name:r0 minor:0 helper:initial-split-brain\n")


@pytest.mark.skipif(not shutil.which("drbdadm"), reason="drbd-utils is not installed")
@pytest.mark.parametrize("nine", [False, True])
@pytest.mark.parametrize(
    ("old", "new", "demand"),
    [
        ("", "", ""),
        ("protocol C", "protocol A", "protocol C"),
        ("resource-and-stonith", "resource-only", "fencing resource-and-stonith"),
        ("drbd/fence-peer", "other", "fence-peer"),
        ("/dev/drbd7", "/dev/drbd8", "/dev/drbd7"),
        ("protocol C;", "allow-two-primaries;", "allow-two-primaries no"),
        ("# H", "common { net { after-sb-1pri discard-secondary; } } # H", "after-sb-1pri"),
        ("protocol C;", "protocol C; after-sb-0pri discard-least-changes;", "after-sb-0pri"),
    ],
)
def test_drbd_takes_our_file_and_what_is_unsafe_is_named(tmp_path, nine, old, new, demand):
    text = drbd_config.render("orders", CONFIG, HOSTS, nine=nine).replace(old, new)
    found = demanded(tmp_path, text, nine)
    assert [demand in one for one in found] == ([True] if demand else []), found


@pytest.mark.skipif(not shutil.which("drbdadm"), reason="drbd-utils is not installed")
def test_a_template_is_resolved_and_that_of_another_resource_does_not_matter(tmp_path):
    (tmp_path / "template").write_text("common { net { allow-two-primaries yes; } }")
    ours = drbd_config.render("orders", CONFIG, HOSTS, nine=True)
    templated = ours.replace("meta-disk", 'template-file "template"; meta-disk')
    other = templated.replace("orders", "other").replace("drbd7", "drbd8").replace("7788", "7789")
    assert demanded(tmp_path, other + ours, nine=True) == []
    assert demanded(tmp_path, templated, nine=True) == ["`allow-two-primaries no;`"]


@pytest.mark.parametrize(
    ("quorum", "helper", "problem"),
    [
        ("off; # default", "/sbin/drbdadm", ""),
        ("1;", "/usr/local/sbin/wrapper", ""),
        ("majority;", "/sbin/drbdadm", "quorum majority"),
        ("2;", "/sbin/drbdadm", "quorum 2"),
        ("off;", "disabled", "usermode_helper=disabled"),
        ("off;", "/bin/true", "usermode_helper=/bin/true"),
    ],
)
def test_what_keeps_a_survivor_from_being_promoted_is_named(quorum, helper, problem):
    shown = f"options {{\n    quorum-minimum-redundancy\t2;\n    quorum   \t{quorum}\n}}"
    found = drbd_config.failover_obstacle(shown, helper)
    assert problem in found[0] if problem else found is None


@pytest.mark.parametrize(("name", "resource"), [("all", ""), ("stock", 'resource = "all"')])
def test_the_name_all_is_refused_in_a_new_file_only(name, resource):
    member = "{}" if resource else '{ path = "/dev/b", port = 7788 }'
    text = f"""
        cluster = {{ name = "c", voters = ["a", "b", "w"], fencing = "lease-only" }}
        nodes = {{ a.address = "10.0.0.1", b.address = "10.0.0.2" }}
        witnesses.w.address = "10.0.0.3"
        [volumes.{name}]
        driver = "drbd"
        device = "/dev/drbd0"
        members = {{ a = {member}, b = {member} }}
        {resource}
        [groups.g]
        nodes = ["a", "b"]
        resources.store = {{ kind = "volume", volume = "{name}" }}
    """.encode()
    assert name in understood(text, "stored").cluster.volumes
    with pytest.raises(ConfigError, match="every resource of the host"):
        understood(text, "new", new=True)


def demanded(tmp_path, text, nine):
    (tmp_path / "conf").write_text(f"global {{ usage-count no; }}\n{text}")
    dump = subprocess.check_output(
        ["drbdadm", "-c", tmp_path / "conf", *drbd_config.dump_arguments("orders")],
        env=os.environ | {"DRBD_DRIVER_VERSION_OVERRIDE": "9.1.0" if nine else "8.4.11"},
        text=True,
        timeout=30,
    )
    return drbd_config.demands(dump, "orders", CONFIG, nine=nine)


def promoted(config=CONFIG):
    return drbd_rules.promote(NEW, config, "alpha", 1, MIRRORED, now=CLOCKS)


@pytest.mark.slow
@settings(max_examples=300)
@given(st.lists(st.tuples(st.sampled_from("pphhwwcrld"), st.sampled_from(NODES)), min_size=30))
def test_whoever_is_promoted_has_every_acknowledged_write(steps):
    """Promote, handler, write, cut, reconnect, look, demote, in any order and without a fence."""
    record, connected, acknowledged = NEW, True, 0
    data, epochs = dict.fromkeys(NODES, 0), dict.fromkeys(NODES, 0)
    primaries, thawed = set(), set()
    for step, node in steps:
        peer = drbd_rules.peer_of(CONFIG, node)
        status = seen(MIRRORED if connected else ALONE)
        if node in primaries:
            status = seen(status, role="Primary")
        if connected and peer in primaries:
            status = seen(status, peer_role="Primary")
        with contextlib.suppress(ChangeRefused):
            if step == "p":
                record = drbd_rules.promote(
                    record, CONFIG, node, record.epoch + 1, status, now=CLOCKS
                )
                assert data[node] == acknowledged
                epochs[node] = record.epoch
                primaries.add(node)
            elif step == "h" and node in primaries and not connected:
                record = drbd_rules.go_alone(record, CONFIG, node, epochs[node], at=NOW)
                thawed.add(node)
            elif step == "w" and node in primaries and (connected or node in thawed):
                assert record.primary == node, "two writers"
                acknowledged += 1
                data |= dict.fromkeys(NODES if connected else [node], acknowledged)
            elif step == "c":
                connected = False
            elif step == "r" and primaries <= {record.primary}:
                connected, thawed, data = True, set(), dict.fromkeys(NODES, acknowledged)
            elif step == "l":
                record = drbd_rules.reconciled(record, CONFIG, node, status, at=NOW)
            elif step == "d":
                primaries.discard(node)
        assert record.in_sync
        assert {data[name] for name in record.in_sync} == {acknowledged}


def test_a_primary_without_a_disk_leaves_the_set_to_its_peer():
    diskless = seen(MIRRORED, role="Primary", disk="Diskless")
    record = drbd_rules.reconciled(promoted(), CONFIG, "alpha", diskless, at=NOW)
    assert record.in_sync == ["beta"]
    with pytest.raises(ChangeRefused, match="is behind"):
        drbd_rules.go_alone(record, CONFIG, "alpha", 1, at=NOW)


def test_a_copy_that_drbd_has_outdated_needs_an_operator_whatever_the_record_says():
    outdated = seen(ALONE, disk="Outdated")
    with pytest.raises(ChangeRefused, match="--accept-loss"):
        drbd_rules.promote(promoted(), CONFIG, "beta", 2, outdated, now=CLOCKS)
    accepted = transitions.accept_loss(promoted(), "beta", "ada", "some", now=CLOCKS)
    assert (
        drbd_rules.promote(accepted, CONFIG, "beta", 2, outdated, now=CLOCKS).loss
        == "ada accepts: some"
    )
    with pytest.raises(ChangeRefused, match="resync"):
        drbd_rules.promote(
            accepted, CONFIG, "beta", 2, seen(ALONE, disk="Inconsistent"), now=CLOCKS
        )


@pytest.mark.parametrize(
    ("protocol", "accept_loss", "disk", "fails_over"),
    [
        ("A", False, "UpToDate", False),
        ("A", True, "UpToDate", True),
        ("B", False, "UpToDate", True),
        ("B", False, "Consistent", False),
    ],
)
def test_a_peer_that_lags(protocol, accept_loss, disk, fails_over):
    config = replace(CONFIG, protocol=protocol, accept_loss=accept_loss)
    record = promoted(config)
    assert (record.in_sync, record.following) == (["alpha"], ["beta"])
    with contextlib.nullcontext() if fails_over else pytest.raises(ChangeRefused):
        assert drbd_rules.promote(
            record, config, "beta", 2, seen(ALONE, disk=disk), now=CLOCKS
        ).loss
    assert (
        drbd_rules.reconciled(record, config, "alpha", seen(MIRRORED, pending=1), at=NOW) == record
    )
    assert drbd_rules.reconciled(record, config, "alpha", MIRRORED, at=NOW).in_sync == NODES


def test_the_only_copy_in_sync_is_not_discarded():
    record = drbd_rules.go_alone(promoted(), CONFIG, "alpha", 1, at=NOW)
    with pytest.raises(ChangeRefused, match="alone has all"):
        drbd_rules.discard(record, CONFIG, "alpha")
