"""UEFI variables and TPM state follow a guest between two hosts that have only libvirt.

The guest is only OVMF, which writes its boot order into the variables by itself.
"""

import contextlib
import subprocess
import sys

import pytest

from holdfast.kinds.vm.firmware_volume import StateVolume
from tests.hosts.host import need
from tests.system.guests import test_migration as bare
from tests.system.guests.test_migration import Pair, until

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600), pytest.mark.part(2)]
hosts = bare.hosts
UUID = "5d1c7a52-90b3-4e0f-8c47-2f6a1be3d906"
DOMAIN = f"""\
<domain type="qemu">
  <name>erp</name><uuid>{UUID}</uuid><memory unit="MiB">128</memory><vcpu>1</vcpu>
  <os>
    <type arch="x86_64" machine="q35">hvm</type>
    <loader readonly="yes" type="pflash">/usr/share/OVMF/OVMF_CODE.fd</loader>
    <nvram template="/usr/share/OVMF/OVMF_VARS.fd"/>
  </os>
  <features><acpi/><apic/></features>
  <devices>
    <tpm model="tpm-tis"><backend type="emulator" version="2.0"/></tpm>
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
# A second swtpm, on a copy of the state, is asked for the endorsement key.
_TPM = """
import glob, hashlib, shutil, socket, subprocess, tempfile
with tempfile.TemporaryDirectory() as folder:
    shutil.copy(*glob.glob("/var/lib/libvirt/swtpm/*/tpm2/tpm2-00.permall"), folder)
    own, other = socket.socketpair()
    tpm = subprocess.Popen(
        f"exec swtpm chardev --tpm2 --fd {other.fileno()} --tpmstate dir={folder} "
        "--flags not-need-init,startup-clear", shell=True, pass_fds=[other.fileno()])
    own.sendall(bytes.fromhex("8001 0000000e 00000173 81010001"))  # TPM2_ReadPublic
    reply = own.recv(4096)
    assert not any(reply[6:10]), reply.hex()
    print(hashlib.sha256(reply).hexdigest())
    tpm.kill()
"""
VARIABLES = "/var/lib/libvirt/qemu/nvram/erp_VARS.fd"
BOOT_ORDER = "BootOrder".encode("utf-16-le")


def key(host):
    command = [*host.enter, sys.executable, "-c", _TPM]
    return subprocess.check_output(command, text=True, timeout=bare.WITHIN)


def newest(host):
    with contextlib.closing(StateVolume(f"{host.folder}/state.sock", "state")) as volume:
        return volume.newest()


def lose(host):
    """Once it has copied the state. No stop follows."""
    until(lambda: (record := newest(host)) and record.node == host.name)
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
    first = key(alpha)
    beta.begin("start")
    assert "start it on the node where it last ran" in beta.outcome()[1]

    alpha.do("start")
    lose(alpha)
    beta.do("start")
    assert key(beta) == first

    alpha.shell(f"rm -r {VARIABLES} /var/lib/libvirt/swtpm/{UUID}")
    pair = Pair(beta, alpha, None, 0)
    pair.arrive()
    assert pair.resume()
    until(lambda: newest(alpha).node == "alpha")
    assert key(alpha) == first

    until(lambda: BOOT_ORDER in newest(alpha).parts["nvram"])
    lose(alpha)
    beta.do("start")
    assert beta.shell(f"LC_ALL=C grep -aq B.o.o.t.O.r.d.e.r {VARIABLES}; echo $?") == "0"
    assert key(beta) == first
