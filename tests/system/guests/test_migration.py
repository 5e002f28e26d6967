"""Live migration by the kind `vm`, between two hosts that have only libvirt."""

import contextlib
import itertools
import json
import re
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from holdfast.config.load import load
from holdfast.console.provision.credentials import initialise
from holdfast.ids import uuid7
from tests.hosts.host import need
from tests.support.nats import free_ports
from tests.support.waiting import wait_for
from tests.system.guests import guest

pytestmark = [pytest.mark.lab, pytest.mark.timeout(400), pytest.mark.part(2)]
WITHIN = 90.0
QEMU = "$(cat /run/libvirt/qemu/erp.pid)"
UEFI = """<loader readonly="yes" type="pflash">/usr/share/OVMF/OVMF_CODE.fd</loader>
<nvram template="/usr/share/OVMF/OVMF_VARS.fd">/var/lib/libvirt/qemu/nvram/erp.fd</nvram></os>"""
COMMANDLINE = '<commandline xmlns="http://libvirt.org/schemas/domain/qemu/1.0">'
ODD_MEMORY = "-object memory-backend-ram,id=ram,size={0}K -M memory-backend=ram -m {0}K"
NOISE = f"""{COMMANDLINE}<arg value="-device"/>
<arg value="loader,file=/run/share/noise,addr=0x400000,force-raw=on"/></commandline></domain>"""
TPM = '<tpm model="tpm-crb"><backend type="emulator" version="2.0"/></tpm></devices>'


def until(condition):
    wait_for(condition, str(condition), WITHIN, every=0.05)


class Host:
    def __init__(self, name, folder):
        self.name, self.folder, self.recovery = name, folder, None
        unshare = ["unshare", "--pid", "--fork", "--kill-child", "--mount-proc", "--uts"]
        script = [guest.HERE / "bare_host", name, folder / "share"]
        self.outer = subprocess.Popen([*unshare, *script], stdout=subprocess.PIPE)

    def boot(self):
        assert self.outer.stdout.readline() == b"ready\n"
        first = Path(f"/proc/{self.outer.pid}/task/{self.outer.pid}/children").read_text().strip()
        self.enter = ["nsenter", "--target", first, "--mount", "--pid", "--uts"]
        self.restart_recovery()

    def off(self):
        self.outer.kill()
        for one in filter(None, (self.outer, self.recovery)):
            one.communicate(timeout=WITHIN)

    def restart_recovery(self):
        if self.recovery:
            self.signal("KILL", "bare_recover[y]")
            self.recovery.communicate(timeout=WITHIN)
        files = [self.folder / "vm.toml", self.folder / "keys" / self.name]
        command = [*self.enter, sys.executable, guest.HERE / "bare_recovery.py", self.name, *files]
        self.recovery = subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
        )

    def shell(self, command, given=None):
        words = [*self.enter, "sh", "-c", f"exec 2>&1; {command}"]
        done = subprocess.run(words, input=given, stdout=-1, text=True, timeout=WITHIN, check=False)
        return done.stdout.strip()

    def signal(self, name, pattern):
        """Reaches only processes of this host's own namespace."""
        assert self.shell(f"pkill -{name} --full '{pattern}' && echo sent") == "sent"

    def state(self):
        return self.shell("virsh domstate --reason erp")

    def begin(self, verb, **fields):
        print(json.dumps([verb, fields]), file=self.recovery.stdin, flush=True)

    def told(self):
        return json.loads(self.recovery.stdout.readline())

    def outcome(self):
        while (said := self.told())[0] == "progress":
            pass
        return said

    def do(self, verb, **fields):
        self.begin(verb, **fields)
        how, result = self.outcome()
        assert how == "done", result
        return result


class Pair:
    """The guest runs on `source`."""

    def __init__(self, source, target, console, port):
        self.source, self.target, self.console, self.port = source, target, console, port

    def define(self, change=lambda text: text, *, odd_memory=True):
        """The odd size avoids the defect for which an emulated guest is not migrated."""
        text = guest.domain("127.0.0.1").replace(f'"{guest.PORT}"', f'"{self.port}"')
        text = change(re.sub(r"(?s)<interface.*</interface>", "", text))
        if odd_memory:
            size = 1024 * int(re.search(r">(\d+)</memory>", text)[1]) - 8
            words = (one.format(size) for one in ODD_MEMORY.split())
            arguments = "".join(f'<arg value="{one}"/>' for one in words)
            if COMMANDLINE not in text:
                text = text.replace("</domain>", f"{COMMANDLINE}</commandline></domain>")
            text = text.replace(COMMANDLINE, COMMANDLINE + arguments)
        for host in (self.source, self.target):
            assert "defined" in host.shell("virsh define /dev/stdin", text)

    def boot(self):
        self.source.do("start")
        self.writes()
        self.since = len(self.console.told)

    def writes(self):
        self.console.first("127.0.0.1", "wrote", after=len(self.console.told), within=WITHIN)

    def unharmed(self):
        """It writes, has not booted, and has neither repeated nor skipped a number."""
        self.writes()
        assert self.console.story(self.since) == []
        numbers = [one.number for one in self.console.told[self.since :]]
        # A line that the pause cuts in two is not heard.
        assert all(0 < later - one <= 2 for one, later in itertools.pairwise(numbers))

    def send(self, *, slowly=False, **fields):
        """Begin a move; slowly, it is under way at the return."""
        self.move = str(uuid7())
        self.source.shell(f"virsh migrate-setspeed erp {1 if slowly else 10_000}")
        self.target.do("receive", move=self.move, peer=self.source.name)
        self.source.begin("migrate", move=self.move, peer=self.target.name, **fields)
        if slowly:
            what, (total, remaining, sent, *_) = self.source.told()
            assert (what, total > remaining > 0, sent > 0) == ("progress", True, True)

    def arrive(self):
        self.send()
        how, paused_at = self.source.outcome()
        assert how == "done", paused_at
        self.source.do("stop", move=self.move)
        return paused_at

    def resume(self):
        self.source, self.target = self.target, self.source
        return self.source.do("start", move=self.move, peer=self.target.name)

    def runs_on(self, why):
        how, reason = self.source.outcome()
        assert (how, why in reason) == ("RunsOn", True), reason
        self.unharmed()
        self.target.do("discard")
        assert self.target.state().startswith("shut off")


@pytest.fixture(scope="module")
def hosts(tmp_path_factory):
    need(*guest.TOOLS, "qemu-nbd", "bindfs")
    folder = tmp_path_factory.mktemp("migration")
    (folder / "share").mkdir()
    (folder / "share/noise").write_bytes(b"\1" * (56 << 20))
    guest.make_disk(folder / "share/disk.raw")
    text = (guest.EXAMPLES / "vm.toml").read_text().replace('"10.0.0.', '"127.0.0.')
    text = text.replace("[cluster]", f"[cluster]\nmigration_port = {free_ports(1)[0]}")
    text = re.sub(r'domain = "erp".*', 'domain = "erp", live_migration = true }', text)
    (folder / "vm.toml").write_text(text)
    initialise(load(folder / "vm.toml"), folder / "keys", tls=True)
    with contextlib.ExitStack() as stack:
        both = [Host(name, folder) for name in ("alpha", "beta")]
        for host in both:
            stack.callback(host.off)
        for host in both:
            host.boot()
        yield both


@pytest.fixture
def pair(hosts):
    server = socket.create_server(("127.0.0.1", 0))
    with contextlib.closing(guest.Console(server)) as console:
        made = Pair(*hosts, console, server.getsockname()[1])
        made.define()
        yield made
        for host in hosts:
            host.restart_recovery()
            host.do("stop", reset=True)


def filled(text):
    """With memory that takes a minute to send slowly."""
    return text.replace(">16<", ">64<").replace("</domain>", NOISE)


def test_a_qemu_that_would_corrupt_the_guest_does_not_send_it(pair):
    if int(re.search(r"QEMU (\d+)", pair.source.shell("virsh version | tail -2"))[1]) >= 9:
        pytest.skip("this QEMU does not have the defect")
    pair.define(odd_memory=False)
    pair.boot()
    pair.send()
    pair.runs_on("QEMU before 9.0")


def test_uefi_and_a_tpm_come_along(pair):
    need("swtpm")
    larger = (">16<", ">128<")
    pair.define(
        lambda text: text.replace("</os>", UEFI).replace("</devices>", TPM).replace(*larger)
    )
    # The firmware writes this variable once, early in a boot.
    written = "tr -d '\\000' </var/lib/libvirt/qemu/nvram/erp.fd | grep -qa MTC && echo yes"
    pair.source.do("start")
    until(lambda: pair.source.shell(written) == "yes")
    assert pair.target.shell(written) != "yes"
    pair.arrive()
    assert pair.resume()
    until(lambda: pair.source.shell(written) == "yes")
    assert pair.source.shell("pgrep --count swtpm") == "1"
    assert pair.source.state().startswith("running")


def test_an_arrival_is_no_permit_to_start_nor_to_send(pair):
    pair.boot()
    pair.target.do("receive", move=str(uuid7()), peer=pair.source.name)
    assert "Holdfast protects erp" in pair.target.shell("virsh start erp")
    pair.arrive()
    pair.target.begin("migrate", move=str(uuid7()), peer=pair.source.name)
    how, reason = pair.target.outcome()
    assert (how, "only a running guest" in reason) == ("RunsOn", True)
    assert pair.target.state() == "paused (user)"


def test_both_ends_know_the_move_after_their_restart(pair):
    pair.boot()
    paused_at = pair.arrive()
    for host in (pair.source, pair.target):
        host.restart_recovery()
    assert pair.source.do("migrate", move=pair.move, peer=pair.target.name) == paused_at
    pair.target.do("receive", move=pair.move, peer=pair.source.name)
    assert pair.resume()
    pair.source.restart_recovery()
    assert pair.source.do("start", move=pair.move)
    pair.source.do("discard")
    pair.unharmed()


@pytest.mark.parametrize("verb", ["discard", "stop", "sever", "start"])
def test_an_arrival_ends_without_having_run(pair, verb):
    pair.boot()
    pair.arrive()
    arrived = pair.target.shell(f"echo {QEMU}")
    after = len(pair.console.told)
    pair.target.do(verb, **({"move": str(uuid7())} if verb == "start" else {}))
    until(lambda: not pair.target.shell(f"ps --no-headers {arrived}"))
    assert pair.resume() is None
    pair.writes()
    assert pair.console.told[after].what == "began"


FAULTS = {
    "discard": (lambda pair: pair.target.do("discard"), "closed the tunnel"),
    "recovery": (lambda pair: pair.target.restart_recovery(), "closed the tunnel"),
    "silence": (lambda pair: pair.target.signal("STOP", "vm.rela[y]"), "was silent"),
}


@pytest.mark.parametrize("fault", FAULTS)
def test_the_guest_runs_on_after_a_fault_of_the_target(pair, fault):
    cause, why = FAULTS[fault]
    pair.define(filled)
    pair.boot()
    pair.send(slowly=True)
    cause(pair)
    pair.runs_on(why)


def test_the_source_crashes_in_the_middle(pair):
    pair.define(filled)
    pair.boot()
    pair.send(slowly=True)
    pair.source.restart_recovery()
    pair.source.begin("migrate", move=pair.move, peer=pair.target.name)
    pair.runs_on("recovery was restarted")
    pair.send(slowly=True)
    pair.source.shell("kill -KILL $(cat /run/libvirtd.pid)")
    until(lambda: pair.source.shell("libvirtd --daemon && echo up") == "up")
    pair.runs_on("")
    pair.send(slowly=True)
    pair.source.shell(f"kill -KILL {QEMU}")
    assert pair.source.outcome()[0] == "ActionFailed"
    until(lambda: pair.target.state().startswith("shut off"))


def test_a_migration_that_does_not_end_is_given_up(pair):
    pair.define(filled)
    pair.boot()
    pair.send(slowly=True, timeout=20.0)
    pair.runs_on("raise `stop_timeout`")
    pair.arrive()
    assert pair.resume()
    pair.unharmed()
    assert pair.target.state() == "shut off (migrated)"
    assert "Holdfast protects erp" in pair.target.shell("virsh start erp")
    for host in (pair.source, pair.target):
        assert host.shell("pgrep --list-full --full 'virs[h]|vm.rela[y]'") == ""


@pytest.mark.parametrize(("before", "meanwhile"), [("300", "30"), ("500", "500")])
def test_the_last_pass_is_short_unless_an_operator_has_set_its_limit(pair, before, meanwhile):
    limit = "virsh migrate-getmaxdowntime erp"
    pair.define(filled)
    pair.boot()
    pair.source.shell(f"virsh migrate-setmaxdowntime erp {before}")
    pair.send(slowly=True)
    job = pair.source.shell("virsh qemu-monitor-command --hmp erp info migrate_parameters")
    assert f"downtime-limit: {meanwhile} " in job
    pair.target.do("discard")
    pair.runs_on("closed the tunnel")
    assert pair.source.shell(limit) == before


def test_a_guest_that_crashes_is_sent_no_further(pair):
    pair.define(
        lambda text: filled(text).replace("<devices>", "<on_crash>preserve</on_crash><devices>")
    )
    pair.boot()
    pair.send(slowly=True)
    pair.console.links[0].sendall(b"p")
    assert pair.source.outcome()[0] == "RunsOn"
    until(lambda: pair.target.state().startswith("shut off"))
