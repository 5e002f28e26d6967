"""`holdfast doctor --host` on blank machines: namespaces with an sshd and their own folders."""

import contextlib
import json
import os
import shutil
import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support import lab, runtime
from tests.support.loop_device import loop_device
from tests.support.waiting import wait_for
from tests.support.workstation import Workstation

pytestmark = pytest.mark.chaos

PLACES = ("alpha", "beta", "witness")
CLUSTER = """
[cluster]
name = "web"
voters = ["alpha", "beta", "witness"]

[nodes.alpha]
address = "10.77.0.1"
watchdog = { device = "/run/watchdog" }

[nodes.beta]
address = "10.77.0.2"
fence = [{ agent = "/run/fence_beta" }]

[witnesses.witness]
address = "10.77.0.3"

[volumes.data]
driver = "replicated"
size = "64MiB"
members.alpha = { path = "/srv/data", port = 7001 }
members.beta = { path = "/srv/data", port = 7001 }

[groups.data]
nodes = ["alpha", "beta"]
resources.disk = { kind = "volume", volume = "data" }
"""


def require(**packages: str) -> None:
    for program, package in packages.items():
        if shutil.which(program) is None:
            pytest.skip(f"there is no {program} (Debian: {package})")


class Site:
    def __init__(self, folder: Path, net: lab.Lab, stack: contextlib.ExitStack) -> None:
        self.folder, self.net, self.stack = folder, net, stack
        self.desk = Workstation(folder, net.observer)
        self.desk.variables["HOLDFAST_ARCHIVE"] = str(runtime.archive())
        (folder / "cluster.toml").write_text(CLUSTER)
        for place in PLACES:
            (folder / place).mkdir()
            (folder / f"{place}-opt").mkdir()

    def boot(self, place: str, *, then: str = "true", sshd: str = "") -> None:
        """`then`: a shell command that changes the machine."""
        script = (
            f"mount --bind {self.folder / place} /var/lib && mount -t tmpfs run /run && "
            f"mount --bind {self.folder / place}-opt /opt && "
            "mkdir -p /run/systemd/system && touch /run/watchdog && "
            f"install /bin/true /run/fence_beta && {then} && "
            f"{self.desk.sshd.replace('/usr/sbin/sshd', 'exec /usr/sbin/sshd -D')} {sshd}"
        )
        with lab.inside(self.net.namespace(place)):
            self.start("unshare", "--mount", "sh", "-c", script)

        def listens() -> bool:
            with lab.inside(self.net.observer), socket.socket() as probe:
                probe.settimeout(5)
                return probe.connect_ex((self.net.address(place), 22)) == 0

        wait_for(listens, f"sshd on {place}", 60)

    def start(self, *argv: str | Path) -> None:
        process = self.stack.enter_context(subprocess.Popen(argv, stdin=subprocess.DEVNULL))
        self.stack.callback(process.terminate)

    def on(self, place: str, *argv: str, text: str = "") -> None:
        lab.run("ip", "netns", "exec", self.net.namespace(place), *argv, text=text)

    def doctor(self, flags: str = "--host all -c cluster.toml", *, code: int | None = 1) -> list:
        command = f"holdfast doctor --json {flags} 2>doctor.err"
        return json.loads(self.desk.run(command, code=code))["lines"]

    def give_disk(self, place: str, *, write_delay: str = "") -> None:
        """A file system of its own for the place's /var/lib."""
        image = self.folder / f"{place}.img"
        lab.run("mkfs.ext2", "-q", "-F", str(image), "16M")
        if write_delay:
            (fuse := self.folder / "fuse").mkdir()
            slow = ("nbdkit", "-s", "--filter=delay", "file", image, f"delay-write={write_delay}")
            image = fuse / "disk"
            self.start("nbdfuse", image, "--command", *slow)
            wait_for(image.exists, "nbdfuse", 60)
            self.stack.callback(lab.run, "umount", "--lazy", str(fuse))
        device = self.stack.enter_context(loop_device(image))
        lab.run("mount", str(device), str(self.folder / place))
        self.stack.callback(lab.run, "umount", "--lazy", str(self.folder / place))


@pytest.fixture
def site(tmp_path) -> Iterator[Site]:
    if reason := lab.unusable():
        pytest.skip(reason)
    require(sshd="openssh-server", ssh="openssh-client")
    if os.path.exists("/etc/holdfast/place.env"):
        pytest.skip("a place is installed on this machine")
    with lab.Lab.make(PLACES) as net, contextlib.ExitStack() as stack:
        yield Site(tmp_path, net, stack)


def said(lines: list, check: str, *results: str) -> dict[str, str]:
    """By place, the texts of a check that have one of these results."""
    found: dict[str, str] = {}
    for one in lines:
        if one["check"] == check and one["result"] in results:
            assert one["cure"] or one["result"] in ("pass", "skip"), one
            for place in one["places"] or [""]:
                found[place] = found.get(place, "") + one["text"] + "\n"
    return found


def test_sound_machines_pass_and_get_only_an_unused_release(site):
    for place in PLACES:
        site.boot(place)
    lines = site.doctor(code=None)
    for check in ("places", "ports", "mtu", "agents", "security"):
        assert said(lines, check, "pass").keys() == {*PLACES}, lines
    assert said(lines, "watchdog", "pass").keys() == {"alpha"}
    assert said(lines, "clocks", "pass") and said(lines, "versions", "pass")  # noqa: PT018
    # This machine's disk is as fast as it is.
    assert {one["check"] for one in lines if one["result"] == "fail"} <= {"fsync"}
    assert [one for place in PLACES for one in (site.folder / place).iterdir()] == []
    for place in PLACES:
        (release,) = site.folder.glob(f"{place}-opt/*/*")
        assert (
            f"{place}: unpacking /opt/holdfast-releases/{release.name}"
            in (site.folder / "doctor.err").read_text()
        )

    text = site.desk.run("COLUMNS=80 holdfast doctor --host 10.77.0.1 --host root@10.77.0.2 || :")
    assert "pass  ports     10.77.0.1, 10.77.0.2: " in text
    assert max(map(len, text.splitlines())) <= 80


def test_mistakes_of_the_network_are_found(site):
    firewall = "table inet f {{\n chain c {{\n type filter hook input priority 0\n {}\n }}\n}}\n"
    site.on("alpha", "nft", "-f", "-", text=firewall.format("tcp dport 6222 drop"))
    site.on("beta", "nft", "-f", "-", text=firewall.format("tcp dport 7001 reject with tcp reset"))
    for place in ("alpha", "beta"):  # the switch between them stays at 1500
        site.on(place, "ip", "link", "set", "dev", "lan", "mtu", "9000")
    with lab.inside(site.net.namespace("witness")):
        site.stack.enter_context(socket.create_server(("10.77.0.3", 6222)))
    for place in PLACES:
        site.boot(place)
    lines = site.doctor()
    assert said(lines, "ports", "fail") == {
        "alpha": "beta, witness cannot reach alpha at TCP port 6222 (for the bus)\n",
        "beta": "alpha cannot reach beta at TCP port 7001 (for volume data)\n",
        "witness": "10.77.0.3:6222 is taken by another program\n",
    }
    assert said(lines, "mtu", "fail") == {
        "alpha": "packets of 9000 bytes do not reach beta at 10.77.0.2\n",
        "beta": "packets of 9000 bytes do not reach alpha at 10.77.0.1\n",
    }
    assert "its MTU to witness is 9000, and 1500" in said(lines, "mtu", "warn")["alpha"]


def test_mistakes_of_the_machines_are_found(site):
    require(nbdkit="nbdkit", nbdfuse="libnbd-bin", faketime="faketime")
    (faketime,) = Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1")
    site.give_disk("alpha", write_delay="150ms")
    site.boot("alpha", then="{ sleep 300 </run/watchdog & echo $! >/var/lib/pid; }")
    site.stack.callback(os.kill, int((site.folder / "alpha/pid").read_text()), 9)
    site.boot("beta", then="mount -t tmpfs lib /var/lib && rm /run/fence_beta")
    ahead = f"-o 'SetEnv=LD_PRELOAD={faketime} FAKETIME=+900'"
    site.boot("witness", then="mkdir -p /var/lib/holdfast/failover_decider", sshd=ahead)
    lines = site.doctor()
    assert "a sync in /var/lib/holdfast takes" in said(lines, "fsync", "warn", "fail")["alpha"]
    assert "is on tmpfs" in said(lines, "fsync", "fail")["beta"]
    assert said(lines, "watchdog", "fail") == {"alpha": "sleep holds /run/watchdog\n"}
    assert said(lines, "agents", "fail") == {"beta": "/run/fence_beta is missing\n"}
    assert "earlier installation" in said(lines, "install", "fail")["witness"]
    assert "0.0 GiB" in said(lines, "install", "warn")["alpha"]
    assert list(said(lines, "clocks", "fail", "warn")) == ["witness"]
    assert "new configurations can be refused" in said(lines, "clocks", "fail")["witness"]


def test_a_frozen_disk_and_a_machine_without_ssh_fail_and_the_rest_is_examined(site):
    site.give_disk("alpha")
    site.boot("alpha")
    site.boot("beta")
    lab.run("fsfreeze", "--freeze", str(site.folder / "alpha"))
    site.stack.callback(lab.run, "fsfreeze", "--unfreeze", str(site.folder / "alpha"))
    lines = site.doctor()
    assert "was not synced" in said(lines, "fsync", "fail")["alpha"]
    assert "Connection refused" in said(lines, "places", "fail")["witness"]
    assert said(lines, "ports", "pass").keys() == {"alpha", "beta"}
