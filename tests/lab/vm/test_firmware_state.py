"""UEFI variables and TPM state follow a guest between two hosts that have only libvirt.

The guest is only OVMF. Its shell sets a variable, and each of its boots counts in the TPM.
"""

import shlex
import subprocess
import sys

import pytest

from tests.lab.machines import need
from tests.lab.vm import test_migration as bare
from tests.lab.vm.test_migration import Pair, until

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900)]
hosts = bare.hosts
UUID = "5d1c7a52-90b3-4e0f-8c47-2f6a1be3d906"
DOMAIN = f"""\
<domain type="qemu">
  <name>erp</name><uuid>{UUID}</uuid><memory unit="MiB">128</memory><vcpu>1</vcpu>
  <os>
    <type arch="x86_64" machine="q35">hvm</type>
    <loader readonly="yes" type="pflash">/usr/share/OVMF/OVMF_CODE_4M.fd</loader>
    <nvram template="/usr/share/OVMF/OVMF_VARS_4M.fd"/>
  </os>
  <features><acpi/><apic/></features>
  <devices>
    <tpm model="tpm-tis"><backend type="emulator" version="2.0"/></tpm>
    <serial type="unix"><source mode="bind" path="/run/libvirt/erp.console"/></serial>
    <controller type="usb" model="none"/><memballoon model="none"/>
  </devices>
</domain>
"""
STATE_VOLUME = """
[volumes.state]
driver = "replicated"
size = "8MiB"
members.alpha = {{ path = "/srv/state.raw", port = 7802, socket = "{0}" }}
members.beta = {{ path = "/srv/state.raw", port = 7802, socket = "{0}" }}
"""
_SHELL = """
import re, socket, sys
link = socket.socket(socket.AF_UNIX)
link.settimeout(2)
link.connect("/run/libvirt/erp.console")
def until(wanted, press=b""):
    seen = b""
    while wanted not in seen:
        try:
            seen += link.recv(4096) or sys.exit("QEMU has ended")
        except TimeoutError:
            link.sendall(press)
    return seen
until(b"Shell>", b"\\r")
for letter in sys.argv[1]:  # a serial port loses what comes too fast
    link.sendall(letter.encode())
    until(letter.encode())
link.sendall(b"\\r")
print(re.sub(rb"\\x1b[^a-zA-Z]*.", b"", until(b"Shell>")).decode())
"""
# A second swtpm, on a copy of the state, is asked for the endorsement key and the number of boots.
_TPM = """
import glob, hashlib, shutil, socket, subprocess, tempfile
with tempfile.TemporaryDirectory() as folder:
    shutil.copy(*glob.glob("/var/lib/libvirt/swtpm/*/tpm2/tpm2-00.permall"), folder)
    own, other = socket.socketpair()
    tpm = subprocess.Popen(
        f"exec swtpm chardev --tpm2 --fd {other.fileno()} --tpmstate dir={folder} "
        "--flags not-need-init,startup-clear", shell=True, pass_fds=[other.fileno()])
    def ask(command):
        own.sendall(bytes.fromhex(command))
        reply = own.recv(4096)
        assert not any(reply[6:10]), reply.hex()
        return reply[10:]
    key = hashlib.sha256(ask("8001 0000000e 00000173 81010001")).hexdigest()
    print(key, int.from_bytes(ask("8001 0000000a 00000181")[16:20], "big"))
    tpm.kill()
"""
_VARIABLE = f"setvar Mark -guid {UUID}"


def python(host, script, *arguments):
    return host.shell(shlex.join([sys.executable, "-c", script, *arguments]))


def mark(host, value):
    python(host, _SHELL, f"{_VARIABLE} -nv -bs ={value}")


def seen(host):
    """The variable, the endorsement key, and the number of boots."""
    said = python(host, _SHELL, _VARIABLE)
    assert "Bytes" in said, said
    key, boots = python(host, _TPM).split()
    return said.partition("Bytes")[2].split()[0], key, int(boots)


def lose(host):
    """Once the last change is copied: the note names the newest record, and is written after it."""
    note = "/var/lib/libvirt/holdfast/erp/records"
    newer = f"find /var/lib/libvirt/qemu/nvram /var/lib/libvirt/swtpm -type f -newer {note}"
    until(lambda: host.shell(f"wc -w <{note}; {newer}") == "1")
    host.restart_recovery()
    host.shell("virsh destroy erp")


@pytest.fixture
def state_volume(hosts):
    """qemu-nbd serves it to both hosts."""
    folder = hosts[0].folder
    (folder / "state.raw").write_bytes(bytes(8 << 20))
    text = (folder / "vm.toml").read_text() + STATE_VOLUME.format(folder / "state.sock")
    text = text.replace('domain = "erp"', 'domain = "erp", state_volume = "state"')
    text = text.replace("guest = {", 'state = { kind = "volume", volume = "state" }\nguest = {')
    (folder / "vm.toml").write_text(text)
    options = ["--persistent", "--shared=0", "--format=raw", "--export-name=state"]
    server = subprocess.Popen(
        ["qemu-nbd", *options, f"--socket={folder}/state.sock", folder / "state.raw"]
    )
    try:
        until((folder / "state.sock").exists)
        for host in hosts:
            host.restart_recovery()
        yield
    finally:
        server.kill()
        server.wait()


@pytest.mark.usefixtures("state_volume")
def test_the_state_follows_through_an_adoption_lost_hosts_and_a_migration(hosts):
    need("swtpm")
    alpha, beta = hosts
    for host in hosts:
        assert "defined" in host.shell("virsh define /dev/stdin", DOMAIN)
    assert "started" in alpha.shell("virsh start erp")
    mark(alpha, "A1")
    _, key, boots = seen(alpha)
    beta.begin("start")
    assert "start it on the node where it last ran" in beta.outcome()[1]

    alpha.do("start")
    until(lambda: "records" in alpha.shell("ls /var/lib/libvirt/holdfast/erp"))
    mark(alpha, "A2")
    lose(alpha)
    beta.do("start")
    assert seen(beta) == ("A2", key, boots + 1)

    mark(beta, "B1")
    pair = Pair(beta, alpha, None, 0)
    pair.arrive()
    assert pair.resume()
    assert seen(alpha) == ("B1", key, boots + 1)
    mark(alpha, "A3")
    lose(alpha)
    beta.do("start")
    assert seen(beta) == ("A3", key, boots + 2)

    beta.restart_recovery()  # so that nothing copies this change
    mark(beta, "B2")
    beta.shell("virsh destroy erp")
    beta.do("start")
    assert seen(beta) == ("B2", key, boots + 3)
