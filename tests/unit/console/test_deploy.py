"""Bundles, cluster files from flags, and what stops a rolling restart."""

import json
import random
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from holdfast.client.connection import Which
from holdfast.client.findings import degradations
from holdfast.codes import Code
from holdfast.config.live import fixed
from holdfast.console import cli
from holdfast.console.config import copies
from holdfast.console.deploy import bundle, cluster_file
from holdfast.console.deploy.drivers import driver_for
from holdfast.console.deploy.flags import Fencing
from holdfast.console.deploy.home import Home, locked
from holdfast.console.deploy.machine import as_text
from holdfast.console.deploy.preflight import (
    disturbed,
    health_problems,
    lost_copies,
    standing_faults,
)
from holdfast.console.provision import credentials
from holdfast.errors import HoldfastError
from holdfast.events.policies import Scope
from holdfast.lease.voter import NO_MEMORY
from holdfast.structs import replace
from holdfast.wire import MarkStatus
from holdfast.wire.pulses import WatchdogReport
from tests.support.documents import DOCS
from tests.support.signals import signal
from tests.unit.console.test_commands import GROUP, NODE, REPLY

PLACES = "--node alpha=10.0.0.1 --node beta=10.0.0.2 --witness witness=10.0.0.3"
WEB = (DOCS / "examples/web.toml").read_text()


@pytest.fixture
def init(tmp_path, monkeypatch):
    def run(flags):
        monkeypatch.setattr(sys, "argv", ["", "init", "--out", str(tmp_path), *flags.split()])
        with pytest.raises(SystemExit) as ended:
            cli.main()
        return ended.value.code

    return run


def test_a_bundle_holds_its_own_keys_only(init, tmp_path):
    assert init(f"{PLACES} --watchdog --operator alpha") == 0
    for place, owners in (("alpha", {"alpha", "operator"}), ("witness", {"witness"})):
        held = bundle.read(tmp_path / f"{place}.tar.gz").values()
        keys = [*tmp_path.glob("*/*.nk"), *tmp_path.glob("*/*.key")]
        assert {key.parent.name for key in keys if key.read_text() in held} == owners
        assert (tmp_path / f"{place}.tar.gz").stat().st_mode & 0o777 == 0o600
    assert Which(state=tmp_path).find().secrets == tmp_path


def test_init_names_the_deploy_that_finds_its_folder(init, tmp_path, monkeypatch, capsys):
    init(f"{PLACES} --watchdog")
    assert f"`holdfast deploy --state {tmp_path}`" in capsys.readouterr().out
    monkeypatch.setenv("HOLDFAST_HOME", str(tmp_path))
    init("")
    assert "`holdfast deploy`" in capsys.readouterr().out


def test_a_stored_folder_without_the_key_of_the_page_gets_it(init, tmp_path):
    init(f"{PLACES} --watchdog --compose holdfast:1")
    home, key = Home(tmp_path), credentials.seed_file(tmp_path, "web@beta")
    register = tmp_path / credentials.REGISTER
    key.unlink()
    users = json.loads(register.read_text())
    del users["web@beta"]
    register.write_text(json.dumps(users))
    home.make_keys(bundle.parsed(home.text()))
    assert key.read_text() in home.bundle(home.text(), "beta").values()


def test_places_in_containers_are_upgraded_only_to_an_image_that_is_named(
    init, tmp_path, monkeypatch, capsys
):
    init(f"{PLACES} --watchdog --compose holdfast:1")
    monkeypatch.setattr(sys, "argv", ["", "upgrade", "--state", str(tmp_path)])
    with pytest.raises(SystemExit, match="2"):
        cli.main()
    assert "name the new image" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("package", "said"), [("holdfast-1-py3-none-any.whl", "wheels"), ("a b", "no image")]
)
def test_places_in_containers_take_no_wheels_and_no_odd_image(init, tmp_path, package, said):
    init(f"{PLACES} --watchdog --compose holdfast:1")
    home = Home(tmp_path, Path(package))
    with pytest.raises(HoldfastError, match=said):
        _ = driver_for(home), home.remote(home.text(), "alpha")


def test_a_second_init_changes_nothing(init, tmp_path):
    init(f"{PLACES} --lease-only --compose holdfast:1")
    before = bundle.read(tmp_path / "alpha.tar.gz")
    assert (init(""), init(f"{PLACES} --watchdog")) == (0, 2)
    assert bundle.read(tmp_path / "alpha.tar.gz") == before


@pytest.mark.parametrize(
    ("flags", "said"),
    [
        ("", "nothing could prove"),
        ("--watchdog --node alpha=10.0.0.4", "one name"),
        ("--watchdog --node gamma", "not name=value"),
        ("--watchdog --node ../gamma=10.0.0.4", "gamma"),
        ("--watchdog --operator gamma", "no such place"),
        ("--lease-only --compose $IMAGE", "no image"),
        ("--fence alpha=fence_ipmilan", "nodes.beta.fence"),
        ("--fence alpha=fence_ipmilan,password=hunter2", "secret_file"),
    ],
)
def test_bad_flags_write_nothing(init, tmp_path, capsys, flags, said):
    assert init(f"{PLACES} {flags}") == 2
    error = capsys.readouterr().err
    assert said in error
    assert "hunter2" not in error
    assert not list(tmp_path.iterdir())


def test_options_of_a_fence_device_stay_text():
    draw = random.Random(1)
    for _ in range(30):
        value = "".join(draw.choices("a\"'\\=#[]{}$é", k=8))
        fencing = Fencing(fence=(f"gamma=fence_ipmilan,ip={value}",))
        cluster = bundle.parsed(cluster_file.with_node(WEB, "gamma", "10.0.0.4", fencing))
        assert cluster.nodes["gamma"].fence[0].options == {"ip": value}


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "latin-1"])
def test_a_host_comes_and_goes_and_comments_stay(encoding):
    gamma = ("gamma", "10.0.0.4", Fencing(watchdog=True))
    added = cluster_file.with_node(as_text(f"# café\n{WEB}".encode(encoding)), *gamma)
    assert cluster_file.with_node(added, *gamma) == added
    removed = cluster_file.without_node(added, "gamma")
    assert bundle.parsed(removed) == bundle.parsed(WEB) != bundle.parsed(added)
    assert removed.count("#") == WEB.count("#") + 1


def test_a_damaged_bundle_is_refused(init, tmp_path):
    init(f"{PLACES} --watchdog")
    path, draw = tmp_path / "alpha.tar.gz", random.Random(1)
    whole, files = path.read_bytes(), bundle.read(path)
    for at in draw.sample(range(100, len(whole) - 10), 30):
        for damaged in (whole[:at], whole[:at] + bytes(8) + whole[at + 8 :]):
            path.write_bytes(damaged)
            with pytest.raises(HoldfastError, match="not a complete bundle"):
                bundle.read(path)
    for wrong in ({"secrets/../other": ""}, {"bundle.json": "{}"}):
        bundle.save(path, files | wrong)
        with pytest.raises(HoldfastError, match="not a complete bundle"):
            bundle.read(path)


def test_only_what_cannot_be_applied_asks_for_a_restart(init, tmp_path):
    init(f"{PLACES} --watchdog")
    texts = (WEB, WEB.replace("nginx", "caddy"), WEB.replace("10.0.0.2", "10.0.0.7"))
    first, group, address = (Home(tmp_path).bundle(one, "alpha")["bundle.json"] for one in texts)
    assert first == group != address


def test_a_folder_knows_its_file_as_unedited_however_many_configurations_followed(tmp_path):
    (tmp_path / "cluster.toml").write_text(WEB)
    assert not copies.is_base(tmp_path, WEB.encode()), "it was never in use"
    copies.note(tmp_path, WEB.encode())
    for number in range(40):
        copies.note(tmp_path, f"{WEB}# {number}".encode())
    assert copies.is_base(tmp_path, WEB.encode())
    assert not copies.is_base(tmp_path, f"{WEB}# 39".encode())


def test_one_command_at_a_time_changes_a_cluster(init, tmp_path):
    init(f"{PLACES} --watchdog")
    with locked(tmp_path), pytest.raises(HoldfastError, match="another"), locked(tmp_path):
        pass


@pytest.mark.parametrize(
    ("old", "new", "refused"),
    [
        ("10.0.9.2", "10.0.9.7", []),
        ("10.0.0.2", "10.0.0.7", ["nodes.beta.address"]),
        ("beta", "gamma", ["cluster.voters", "nodes.beta", "nodes.gamma"]),
        ("[cluster]", '[cluster]\nprofile = "fast"', []),
    ],
)
def test_voters_and_addresses_are_the_layout(old, new, refused):
    found = fixed(bundle.parsed(WEB), bundle.parsed(WEB.replace(old, new)))
    assert [one.key for one in found] == refused


@pytest.mark.parametrize(
    "trouble",
    [
        {"silent_voters": ["witness"]},
        {"notices": {"witness": NO_MEMORY}, "notice_codes": {"witness": Code.NO_MEMORY}},
        {"nodes": [replace(NODE, lease_valid=False)]},
        {"nodes": [replace(NODE, leaving="it shuts down")]},
        {"groups": [replace(GROUP, reported="failed")]},
    ],
)
def test_a_maintenance_hides_no_doubt(trouble):
    about = {"scope": Scope.CLUSTER, "name": "demo", "reason": "", "operator": "", "incident": ""}
    status = replace(REPLY, marks=[MarkStatus(kind="maintenance", left=60, **about)])
    assert not health_problems(status)
    assert health_problems(replace(status, **trouble))


@pytest.mark.parametrize(
    ("probe", "state", "blocks"),
    [
        ("smart-sda", "degraded", False),
        ("smart-sda", "failed", False),
        ("bmc", "unknown", False),
        ("libvirt", "degraded", False),
        ("guest-space-/var", "degraded", False),
        ("slow-copy-beta", "degraded", False),
        ("hung-io-sda", "failed", True),
        ("guest-hang", "failed", True),
        ("boots", "failed", True),
        ("replica-beta", "degraded", True),
        ("path-second", "degraded", True),
    ],
)
def test_warnings_and_failing_hardware_do_not_stop_a_rollout(probe, state, blocks):
    status = replace(REPLY, nodes=[replace(NODE, signals=[signal(probe, state)])])
    assert list(degradations(status))
    assert bool(health_problems(status)) is blocks


UNARMED = WatchdogReport(armed=False, timeout=0.0, problem="there is no such device")


@pytest.mark.parametrize(
    ("trouble", "borne"),
    [
        ({"nodes": [replace(NODE, watchdog=UNARMED, signals=[signal("watchdog")])]}, True),
        ({"groups": [replace(GROUP, owner=None, phase="held", reported="")]}, True),
        ({"groups": [replace(GROUP, phase="starting")]}, False),
        ({"nodes": [replace(NODE, signals=[signal("hung-io-sda")])]}, False),
        ({"nodes": [replace(NODE, signals=[signal("replica-beta", "degraded")])]}, False),
        ({"nodes": [replace(NODE, lease_valid=False)]}, False),
        ({"silent_voters": ["witness"]}, False),
    ],
)
def test_a_rollout_bears_a_harmless_fault_only_if_that_was_there_before(trouble, borne):
    status = replace(REPLY, **trouble)
    assert health_problems(status, ignored=standing_faults(REPLY))
    assert (not health_problems(status, ignored=standing_faults(status))) is borne


def test_a_deployment_does_not_wait_for_the_copy_of_a_blank_host():
    cluster = bundle.parsed((DOCS / "examples/postgresql.toml").read_text())
    assert lost_copies(cluster, ["beta"]) == [("orders", "beta")]
    assert lost_copies(cluster, ["witness"]) == []


def test_a_group_that_was_started_anew_was_disturbed():
    assert disturbed(REPLY, REPLY) == []
    assert disturbed(REPLY, replace(REPLY, groups=[replace(GROUP, epoch=2)])) == ["g"]


@pytest.mark.parametrize(("reported", "found"), [("unknown", []), ("failed", []), ("", ["g"])])
def test_a_group_that_was_down_may_be_started_anew(reported, found):
    before = replace(REPLY, groups=[replace(GROUP, reported=reported)])
    assert disturbed(before, replace(REPLY, groups=[replace(GROUP, epoch=2)])) == found


@pytest.mark.skipif(not shutil.which("perl"), reason="needrestart's files are Perl")
def test_needrestart_is_told_to_leave_every_unit_alone():
    text = bundle.make(WEB, "alpha", {}, None)["systemd/needrestart.conf"]
    units = ["holdfast-bus", "holdfast-workloads", "holdfast@recovery", "nginx", "holdfaster"]
    restarted = """
        for $unit (@ARGV) {
            ($rule) = grep { "$unit.service" =~ /$_/ } keys %{$nrconf{override_rc}};
            print "$unit " if !defined $rule || $nrconf{override_rc}{$rule};
        }"""
    said = subprocess.check_output(["perl", "-e", text + restarted, *units], text=True, timeout=30)
    assert said.split() == ["nginx", "holdfaster"]


@pytest.mark.parametrize(
    "alpha",
    [
        '[nodes]\nalpha.address = "10.0.0.1"',
        '[nodes]\nalpha = { address = "10.0.0.1", fence = [{ agent = "fence_old" }] }',
        '[nodes.alpha]\naddress = "10.0.0.1"\n[[nodes.alpha.fence]]\nagent = "fence_old"',
        '[nodes.alpha]\naddress = "10.0.0.1"\n[nodes.alpha.bus]\nclient_port = 4223',
    ],
)
def test_a_new_fence_device_fits_however_its_node_is_written(alpha):
    text = f"""[cluster]
        name = "shop"
        voters = ["alpha", "beta", "witness"]
        fencing = "lease-only"
        {alpha}
        [nodes.beta]
        address = "10.0.0.2"
        [witnesses.witness]
        address = "10.0.0.3"
    """
    changed = cluster_file.with_machines(text, {}, ["alpha=fence_ipmilan,ip=10.7.7.8"])
    (device,) = bundle.parsed(changed).nodes["alpha"].fence
    assert (device.agent, device.options) == ("fence_ipmilan", {"ip": "10.7.7.8"})
