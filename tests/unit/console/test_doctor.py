"""The doctor's checks. Facts about a machine are gathered from files in their real formats."""

import os
import shutil
import subprocess
import time
from importlib import resources
from pathlib import Path

import msgspec
import pytest
from docs.generate.doctor import with_table

from holdfast.client.findings import Finding
from holdfast.config import ClusterFile, examination, machines
from holdfast.config.load import understood
from holdfast.console.commands.report import report
from holdfast.console.config.validation import judge
from holdfast.console.deploy.archives import Source
from holdfast.console.doctor import checks
from holdfast.console.doctor.evidence import Evidence, Examined, Running
from holdfast.console.doctor.hosts import remotes_of
from holdfast.errors import HoldfastError
from holdfast.keys.clocks import Clock
from holdfast.local import facts
from holdfast.local.facts import Facts, Plan, System
from holdfast.local.reboot import RebootCheck
from holdfast.structs import replace
from holdfast.wire import GroupStatus, MarkStatus, StatusReply, Tried
from holdfast.wire.volumes import VolumePulse, VolumeStatus
from tests.support.documents import DOCS

IPMI = '{ agent = "fence_ipmilan", level = 1, options = { ip = "10.0.9.1" } }'
OUTLET = '{ agent = "fence_apc_snmp", level = 2, plug = "4", options = { ip = "10.0.9.20" } }'
MAIL = '[notifications.channels.ops]\nkind = "webhook"\nurl = "https://example.org/x"\n'
GUEST = """
[volumes.disk]
driver = "replicated"
size = "1GiB"
members.alpha = { path = "/srv/d", port = 7001, socket = "/run/holdfast-disk.sock" }
members.beta = { path = "/srv/d", port = 7001, socket = "/run/holdfast-disk.sock" }
[groups.guest]
nodes = ["alpha", "beta"]
resources.disk = { kind = "volume", volume = "disk" }
resources.vm = { kind = "vm", domain = "guest", after = ["disk"] }
"""


def cluster(alpha: str = "watchdog = {}", more: str = "") -> ClusterFile:
    text = f"""
[cluster]
name = "web"
voters = ["alpha", "beta", "witness"]
fencing = "lease-only"
[nodes.alpha]
address = "10.0.0.1"
{alpha}
[nodes.beta]
address = "10.0.0.2"
watchdog = {{}}
[witnesses.witness]
address = "10.0.0.3"
[groups.app]
nodes = ["alpha", "beta"]
resources.app = {{ kind = "process", command = ["app"] }}
{more}"""
    return understood(text.encode(), "cluster.toml").cluster


def place(ahead: float = 0.0, error: float = 0.0, **parts) -> Examined:
    return Examined(facts=Facts(**parts), clock=Clock(ahead, error))


def running(phase: str = "active", marks=(), **more) -> Running:
    group = GroupStatus(group="app", owner="alpha", epoch=1, phase=phase, reported=phase, reason="")
    status = StatusReply(
        cluster="web", leader="alpha", leader_term=1, nodes=[], groups=[group], marks=list(marks)
    )
    return Running(status=status, **more)


def lines(check: str, **evidence) -> list[str]:
    found = checks.lines(Evidence(**{"cluster": cluster(), **evidence}))
    assert all(one.cure for one in found if one.result in ("warn", "fail"))
    own = [one for one in found if one.check == check]
    return [f"{one.result} {','.join(one.places)}: {one.text}; {one.cure}" for one in own]


def has(found: list[str], *beginnings: str) -> None:
    assert len(found) == len(beginnings), found
    assert all(map(str.startswith, found, beginnings, strict=False)), found


def write(root: Path, files: dict[str, str]) -> None:
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)


def test_the_way_of_each_mounted_volume_is_named():
    pulse = VolumePulse(volume="data", standing="in_sync", role="primary", epoch=1, size=1)
    volumes = [
        VolumeStatus(node=node, heard=True, pulse=replace(pulse, attached_by=way))
        for node, way in {"alpha": "nbd", "beta": "FUSE", "gamma": ""}.items()
    ]
    has(
        lines("attach", running=Running(status=replace(running().status, volumes=volumes))),
        "pass alpha: data is mounted through nbd; ",
        "pass beta: data is mounted through FUSE; unless SELinux enforces",
    )


def test_the_probe_of_a_disk_leaves_nothing_and_creates_no_folder(tmp_path):
    found = facts.disk(str(tmp_path / "not/yet"))
    assert (found.error, bool(found.kind), found.sync > 0) == ("", True, True)
    assert list(tmp_path.iterdir()) == []


SYSFS = {"sys/class/watchdog/watchdog0/identity": "iTCO_wdt\n"}
SOFTDOG = {
    "sys/class/watchdog/watchdog0/identity": "Software Watchdog\n",
    "sys/module/softdog/initstate": "live\n",
}


@pytest.mark.parametrize(
    ("files", "holder", "expected"),
    [
        (SYSFS, "python\0-m\0holdfast.recovery\0", ["pass"]),
        (SYSFS, "/sbin/init\0", ["fail alpha: systemd holds /dev/watchdog"]),
        (
            {"sys/class/watchdog/watchdog0/nowayout": "1\n"},
            "",
            ["fail alpha: /dev/watchdog cannot"],
        ),
        (
            SOFTDOG,
            "",
            ["warn alpha: softdog is in no list", "warn alpha: /dev/watchdog is softdog"],
        ),
        (
            SOFTDOG | {"etc/modules-load.d/a.conf": "softdog\n"},
            "",
            ["warn alpha: /dev/watchdog is"],
        ),
    ],
)
def test_a_watchdog_is_judged_without_opening_it(tmp_path, files, holder, expected):
    write(tmp_path, files | {"proc/1/cmdline": holder, "proc/1/comm": "systemd\n", "dev/x": ""})
    os.mkfifo(tmp_path / "dev/watchdog")  # whoever opens it waits for ever
    (tmp_path / "proc/1/fd").mkdir()
    (tmp_path / "proc/1/fd/3").symlink_to("/dev/watchdog0" if holder else "/dev/null")
    found = place(watchdog=facts.watchdog("/dev/watchdog", tmp_path))
    has(lines("watchdog", examined={"alpha": found, "witness": found}), *expected)


def test_a_watchdog_that_is_not_there_fails(tmp_path):
    found = place(watchdog=facts.watchdog("/dev/watchdog", tmp_path))
    has(lines("watchdog", examined={"alpha": found}), "fail alpha: there is no /dev/watchdog")


def test_units_that_are_not_enabled_are_found(tmp_path, monkeypatch):
    if shutil.which("systemctl") is None:
        pytest.skip("there is no systemctl (Debian: systemd)")
    shipped = Path(str(resources.files("holdfast.console.deploy"))) / "systemd"
    shutil.copytree(shipped, tmp_path / "usr/local/lib/systemd/system")
    write(tmp_path, {"etc/holdfast/place.env": (shipped / "place.env").read_text()})

    def after(*change: str) -> dict[str, Examined]:
        argv = ["systemctl", f"--root={tmp_path}", *change]
        subprocess.run(argv, check=True, capture_output=True, timeout=60)
        system = facts.system(Plan(state="/var/lib/holdfast"), tmp_path)
        found = place(system=system, units=facts.units(tmp_path))
        return dict.fromkeys(("alpha", "beta", "witness"), found)

    services = ("failover_decider", "storage_replication", "monitor", "recovery", "notifier")
    examined = after("enable", "holdfast-bus", *(f"holdfast@{one}" for one in services))
    has(lines("boot", examined=examined), "pass alpha,beta,witness")
    monkeypatch.setenv("INVOCATION_ID", "1")
    probe = RebootCheck(Path("/var/lib/holdfast"), tmp_path)
    assert probe.problem(host=True, notifies=True) == ""
    has(lines("notify", examined=examined, cluster=cluster(more=MAIL)), "pass")

    examined = after("disable", "holdfast@recovery", "holdfast@notifier")
    cure = "`systemctl enable holdfast@recovery`"
    failed = f"fail alpha,beta: holdfast@recovery would not start after a reboot; {cure}"
    has(lines("boot", examined=examined), failed, "pass witness")
    has(lines("notify", examined=examined, cluster=cluster(more=MAIL)), "fail : no place starts")
    assert facts.system(Plan(state=str(tmp_path / "of-up")), tmp_path).installed == ""

    assert probe.problem(host=True, notifies=False).endswith(cure)
    assert probe.problem(host=False, notifies=True).startswith("holdfast@notifier would not")
    assert probe.problem(host=False, notifies=False) == ""
    assert RebootCheck(tmp_path / "of-up", tmp_path).problem(host=True, notifies=True) == ""
    after("enable", "holdfast@recovery")
    assert probe.problem(host=True, notifies=False) == ""
    next(tmp_path.glob("**/holdfast@storage_replication.service.d/workloads.conf")).unlink()
    assert "holdfast@storage_replication.service.d" in probe.problem(host=True, notifies=False)
    assert probe.problem(host=False, notifies=False) == ""
    after("mask", "holdfast@recovery")
    assert "`systemctl unmask`" in probe.problem(host=True, notifies=False)
    monkeypatch.delenv("INVOCATION_ID")
    assert probe.problem(host=True, notifies=False) == "", "another supervisor starts it"


def denial(age: float, name: str) -> str:
    return (
        f"type=AVC msg=audit({time.time() - age:.3f}:812): avc:  denied  {{ write }} for  pid=91 "
        f'comm="{name}" scontext=system_u:system_r:init_t:s0 tclass=file permissive=0\n'
    )


APPARMOR = {"sys/module/apparmor/parameters/enabled": "Y\n"}
PROFILES, AUDIT = "sys/kernel/security/apparmor/profiles", "var/log/audit/audit.log"
PERMISSIVE = {"sys/fs/selinux/enforce": "0"}


@pytest.mark.parametrize(
    ("files", "expected"),
    [
        ({}, "pass"),
        ({"sys/fs/selinux/enforce": "1"}, "warn alpha: SELinux enforces"),
        (PERMISSIVE | {AUDIT: denial(200_000, "nats-server") + denial(5, "httpd")}, "pass"),
        (PERMISSIVE | {AUDIT: denial(5, "nats-server")}, "warn alpha: denied within"),
        (APPARMOR | {PROFILES: "docker-default (enforce)\nholdfast (complain)\n"}, "pass"),
        (APPARMOR | {PROFILES: "/opt/holdfast/bin/python (enforce)\n"}, "warn alpha: AppArmor"),
    ],
)
def test_selinux_and_apparmor(tmp_path, files, expected):
    write(tmp_path, files)
    examined = {"alpha": place(security=facts.security(tmp_path))}
    has(lines("security", examined=examined), expected)


@pytest.mark.parametrize(
    ("path", "settings", "expected"),
    [
        ("/dev/disk/by-id/wwn-1", 'global_filter=["a|.*|"]', ["warn"]),
        ("/dev/sdb", 'global_filter=["r|^/dev/sdb$|"]', ["warn"]),
        ("/dev/sdb", 'global_filter=["a|sd|","r|.*|"]', ["warn"]),
        ("/dev/sdb", 'global_filter=["a|sda|","r|.*|"]', ["pass"]),
        ("/dev/sdb", 'global_filter=["r|sdb|","a|.*|"]', ["warn"]),
        ("/dev/sdb", "use_devicesfile=1", []),
        ("/dev/sdb", "", []),
        ("/dev/sdb", None, ["skip"]),
        ("/srv/d", None, []),
        ("/dev/host/copy", "use_devicesfile=0", []),
        ("/srv/d", "use_devicesfile=0", []),
    ],
)
def test_lvm_must_ignore_the_disk_of_a_guests_copy(path, settings, expected):
    examined = {"alpha": place(system=System(lvm_devices_section=settings))}
    found = lines("lvm", examined=examined, cluster=cluster(more=GUEST.replace("/srv/d", path)))
    assert [one.split()[0] for one in found] == expected


@pytest.mark.parametrize(
    ("alpha", "expected"),
    [
        (f"fence = [{IPMI}]", "warn alpha: its fence devices lose power"),
        (f"fence = [{IPMI}, {OUTLET.replace('level = 2', 'level = 1')}]", "warn alpha: its fence"),
        (f"fence = [{OUTLET.replace('10.0.9.20', '10.0.0.1')}]", "warn alpha: its fence"),
        (f"fence = [{IPMI}, {OUTLET}]", "pass alpha"),
        (f"fence = [{IPMI}]\nwatchdog = {{}}", "pass alpha,beta"),
        (f"fence = [{IPMI}]\nwatchdog = {{}}\nmachine = 'big'", "warn alpha: its fence"),
        ("", "warn alpha: nothing proves it off"),
    ],
)
def test_fence_devices_that_share_the_power_of_their_host(alpha, expected):
    has(lines("power", cluster=cluster(alpha))[:1], expected)
    noted = ["lose power" in risk for risk in machines.power_risks(cluster(alpha), "alpha")]
    assert noted == ([True] if "its fence" in expected else [])


@pytest.mark.parametrize(
    ("clocks", "expected"),
    [
        ([(0.2, 0), (-0.3, 0), (0, 0)], "pass"),
        ([(3, 2.5), (0, 0), (0, 0)], "pass"),
        ([(0, 0), (-30, 0), (0, 0)], "warn beta: its clock is 30 s behind"),
        ([(0, 0), (700, 0)], "fail beta: its clock is 12 min ahead"),
        ([(0, 0), (301, 0), (0, 0)], "fail beta: its clock is 5 min ahead"),
        ([(700, 0), (700, 0), (700, 0)], "fail : the clock of this machine is 12 min behind"),
    ],
)
def test_clocks_are_blamed_only_beyond_the_error_of_the_reading(clocks, expected):
    names = ("alpha", "beta", "witness")
    has(
        lines("clocks", examined={n: place(*c) for n, c in zip(names, clocks, strict=False)}),
        expected,
    )


def test_versions_that_differ(tmp_path):
    systems = {}
    for name, release in (("alpha", "Debian 12"), ("beta", "Debian 13"), ("witness", "Raspbian")):
        write(tmp_path, {"etc/os-release": f'NAME="x"\nPRETTY_NAME="{release}"\n'})
        systems[name] = place(system=facts.system(Plan(), tmp_path))
    alike = systems | {"beta": systems["alpha"]}
    has(lines("versions", examined=alike), "pass")
    has(
        lines("versions", examined=systems), "warn : the system differs: Debian 12 on alpha; Debian"
    )
    other = alike | {"witness": place(system=System(holdfast="9.0"))}
    has(lines("versions", examined=other), "warn : Holdfast differs")
    tried = [Tried(node=node, versions={"app": node[0]}) for node in ("alpha", "beta")]
    has(lines("versions", running=running(tried={"app": tried})), "warn : in app, app differs")


def test_a_fact_that_a_place_lacks_is_skipped():
    older = msgspec.json.decode('{"system": {"installed": "systemd"}}', type=Facts)
    examined = {"alpha": place(system=older.system), "beta": place(keys=3)}
    guest = cluster(more=GUEST.replace("/srv/d", "/dev/sdb"))
    has(lines("lvm", examined=examined, cluster=guest), "skip alpha,beta")
    has(lines("keys", examined=examined), "pass beta", "skip alpha")


def test_each_check_says_how_its_findings_are_told_unasked():
    assert [name for name, row in checks.CHECKS.items() if not (row.told_by or row.otherwise)] == []
    page = (DOCS / "doctor.md").read_text("utf-8")
    assert page == with_table(page), "run `make generate`"


def test_nobody_is_notified():
    log = '[notifications.channels.log]\nkind = "log"\n'
    has(lines("notify"), "warn : no channel tells a person")
    has(lines("notify", cluster=cluster(more=log)), "warn : no channel tells a person")
    dead = running(channels=[Finding("the channel ops has been failing")])
    has(lines("notify", cluster=cluster(more=MAIL), running=dead), "fail : the channel ops")


def test_a_group_that_has_never_moved():
    has(lines("moved", running=running(ran_on={"app": ["alpha", "gone"]})), "warn : the record")
    has(lines("moved", running=running(ran_on={"app": ["beta"]})), "pass")
    has(lines("moved", running=running()), "skip")


def test_what_try_status_config_check_and_a_rollout_say_is_passed_on():
    tried = [Tried(node="alpha", obstacles=["port taken"]), Tried(node="beta", unable="no app")]
    found = lines("try", running=running(tried={"app": tried}))
    has(found, "warn alpha: may not start app: port taken", "fail beta: cannot run app: no app")
    has(lines("health", running=running("held")), "fail : group app is held")
    has(lines("upgrade", running=running("held")), "warn : an upgrade would not begin")
    work = MarkStatus(
        kind="maintenance", scope="node", name="beta", reason="x", operator="", incident="", left=9
    )
    has(lines("upgrade", running=running(marks=[work])), "warn : an upgrade would not begin: beta")
    for check in ("health", "upgrade"):
        has(lines(check, running=running()), "pass")
    has(lines("config", judged=judge(cluster())), "pass")
    assert (
        lines("config", judged=judge(cluster("watchdog = {}\nmachine = 'witness'")))[0][:4]
        == "warn"
    )


def test_a_running_drbd_is_not_connected_to():
    drbd = """[volumes.d]
driver = "drbd"
device = "/dev/drbd0"
members = { alpha = { path = "/dev/a", port = 7788 }, beta = { path = "/dev/a", port = 7788 } }
[groups.d]
nodes = ["alpha", "beta"]
resources.d = { kind = "volume", volume = "d" }
"""
    assert 7788 not in {one.port for one in examination.plan(cluster(more=drbd), "alpha").connect}


def test_text_of_a_machine_stays_text_within_the_width():
    line = checks.Line(
        check="versions", result="warn", places=["a"], text="\x1b[2J\nword " * 40, cure="x" * 200
    )
    rows = checks.as_text([line], 80).split("\n")
    assert all(len(row) <= 80 and row.isprintable() for row in rows)


def test_hosts_are_named_by_place_or_address():
    found = remotes_of(["admin@alpha", "10.0.0.2"], cluster(), "root", Source())
    assert [(one.place, one.address, one.user) for one in found.values()] == [
        ("alpha", "10.0.0.1", "admin"),
        ("beta", "10.0.0.2", "root"),
    ]
    assert list(remotes_of(["all"], cluster(), "root", Source())) == ["alpha", "beta", "witness"]
    assert list(remotes_of(["fd00::1"], None, "root", Source())) == ["fd00::1"]


@pytest.mark.parametrize(
    ("host", "file"), [("", None), ("-v", None), ("a b", None), ("all", None), ("gamma", cluster())]
)
def test_a_host_that_cannot_be_meant_is_refused(host, file):
    with pytest.raises(HoldfastError, match="--host"):
        remotes_of([host], file, "root", Source())


async def test_a_report_never_replaces_a_file(tmp_path):
    (file := tmp_path / "cluster.toml").write_text("mine")
    for wrong in (file, tmp_path / "no/folder"):
        with pytest.raises(HoldfastError, match=r"already exists|cannot be written"):
            await report(wrong)
    assert file.read_text() == "mine"
