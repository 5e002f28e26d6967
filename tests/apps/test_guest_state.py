"""A guest's firmware state and definition reach the other host: `make apps ONLY=guest_state`.

The guest is only OVMF. Its shell sets a variable, and each of its boots counts in the TPM.
"""

import json
import shlex
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.apps import guests
from tests.apps.site import opened

pytestmark = [pytest.mark.apps, pytest.mark.timeout(3600)]
UUID = "5d1c7a52-90b3-4e0f-8c47-2f6a1be3d906"
VAULT = f"""\
<domain type="qemu">
  <name>vault</name><uuid>{UUID}</uuid><memory unit="MiB">128</memory><vcpu>1</vcpu>
  <os>
    <type arch="x86_64" machine="q35">hvm</type>
    <loader readonly="yes" type="pflash">/usr/share/OVMF/OVMF_CODE_4M.fd</loader>
    <nvram template="/usr/share/OVMF/OVMF_VARS_4M.fd"/>
  </os>
  <features><acpi/><apic/></features><cpu mode="host-model"/>
  <devices>
    <disk type="file">
      <driver name="qemu" type="qcow2"/><source file="/var/lib/libvirt/images/vault.qcow2"/>
      <target dev="vda" bus="virtio"/>
    </disk>
    <disk type="file" device="cdrom"><target dev="sda" bus="sata"/><readonly/></disk>
    <tpm model="tpm-tis"><backend type="emulator" version="2.0"/></tpm>
    <serial type="tcp"><source mode="bind" host="127.0.0.1" service="7100"/></serial>
    <graphics type="vnc" passwd="Sesame42"/>
    <controller type="usb" model="none"/><memballoon model="none"/>
  </devices>
</domain>
"""
_HOST = """
# These hosts are containers, which may neither make device nodes nor set such attributes, and
# whose firmware is that of one machine.
printf 'namespaces = []\\nremember_owner = 0\\ncgroup_controllers = []\\n' >>/etc/libvirt/qemu.conf
echo 'host_uuid_source = "machine-id"' >>/etc/libvirt/libvirtd.conf
systemctl restart libvirtd; sync --file-system /
"""
_SHELL = """
import re, socket, sys
link = socket.create_connection(("127.0.0.1", 7100), timeout=2)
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
with tempfile.TemporaryDirectory(dir="/tmp") as folder:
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
    return host.run(f"timeout 200 python3 -c {shlex.join([script, *arguments])}", within=240)


def mark(host, value):
    python(host, _SHELL, f"{_VARIABLE} -nv -bs ={value}")


def marked(host):
    return python(host, _SHELL, _VARIABLE).partition("Bytes")[2].split()[0]


def tpm(host):
    key, boots = python(host, _TPM).split()
    return key, int(boots)


def copied(site, host):
    """The note on the host names the volume's newest record, and is written after it."""
    files = f"/var/lib/libvirt/qemu/nvram /var/lib/libvirt/swtpm/{UUID} -type f"
    note = "/var/lib/libvirt/holdfast/vault/records"
    ask = f'[ $(wc -w <{note}) = 1 ] && [ -z "$(find {files} -newer {note})" ]'
    site.until("the state is copied", lambda: not host.does(ask)[0])


def prepare(site):
    def install(host):
        host.install(*guests.PACKAGES)
        host.run(_HOST)

    site.on_each(install, site.hosts)
    (site.alpha.files / "root/vault.xml").write_text(VAULT)
    site.alpha.run("qemu-img create -q -f qcow2 /var/lib/libvirt/images/vault.qcow2 16M")
    site.alpha.run("virsh define vault.xml; virsh start vault")


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    with opened(tmp_path_factory.mktemp("site")) as made:
        prepare(made)
        made.deploy()
        yield made


def test_protect_defines_the_guest_without_recording_its_password(site):
    mark(site.alpha, "A1")
    site.alpha.run("holdfast protect vault --move-data --yes", within=900)
    site.desk.active_on("alpha")
    assert "Sesame42" in site.beta.run("virsh dumpxml --security-info vault")
    assert "Holdfast protects vault" in site.beta.does("virsh start vault")[1]
    events = site.holdfast("events --since all --json")
    assert "define domain" in events
    assert "Sesame42" not in events
    site.holdfast("audit verify")


def test_a_rehearsal_boots_with_the_state_of_the_volume(site):
    command = "pgrep -fx 'sleep 600'"
    with ThreadPoolExecutor() as threads:
        threads.submit(site.holdfast, "rehearse vault --on beta --run 'sleep 600'", code=None)
        site.until("the clone has passed", lambda: not site.beta.does(command)[0])
        try:
            assert tpm(site.beta)[0] == tpm(site.alpha)[0]
        finally:
            site.beta.run(f"kill $({command})")
    site.until("nothing is left", lambda: not site.beta.run("ls /var/lib/libvirt/swtpm"))


def test_the_state_survives_its_host(site):
    key, boots = tpm(site.alpha)
    mark(site.alpha, "A2")
    copied(site, site.alpha)
    site.alpha.cut_power()
    site.desk.active_on("beta")
    assert marked(site.beta) == "A2"
    assert tpm(site.beta) == (key, boots + 1)
    site.alpha.boot()
    site.desk.status()


def test_the_target_of_a_live_migration_goes_on_copying(site):
    key, boots = tpm(site.beta)
    mark(site.beta, "B1")
    assert "migrated live" in site.holdfast("switchover vault --to alpha")
    assert (marked(site.alpha), tpm(site.alpha)) == ("B1", (key, boots))
    site.alpha.run("systemctl restart holdfast@recovery")
    mark(site.alpha, "A3")
    copied(site, site.alpha)
    site.alpha.cut_power()
    site.desk.active_on("beta")
    assert (marked(site.beta), tpm(site.beta)) == ("A3", (key, boots + 1))
    site.alpha.boot()
    site.desk.status()


def test_an_inserted_medium_or_a_pause_is_named_before_a_move(site):
    insert = "virsh change-media vault sda /srv/tools.iso --insert --live"
    site.beta.run(f"truncate -s 1M /srv/tools.iso; {insert}")
    assert "/srv/tools.iso" in site.holdfast("switchover vault --to alpha", code=1)
    site.beta.run("virsh change-media vault sda --eject --live --force; virsh suspend vault")
    assert "paused" in site.holdfast("try vault", code=None)
    site.beta.run("virsh resume vault")
    site.desk.status()
    assert "migrated live" in site.holdfast("switchover vault --to alpha")


def test_an_edit_is_reported_until_protect_sends_it(site):
    def differs():
        return json.loads(site.holdfast("try vault --on beta --json"))[0]["differs"]

    assert differs() == ""
    site.alpha.run("virsh setmaxmem vault 160M --config")
    assert differs() == "beta differs from alpha in <memory> of the domain vault"
    assert "holdfast protect vault" in site.holdfast("status", code=None)
    site.alpha.run("holdfast protect vault --yes")
    assert differs() == ""
    assert "163840" in site.beta.run("virsh dumpxml vault")


def test_a_guest_without_the_volume_is_reported(site):
    site.desk.run('holdfast config show | sed -E \'s/(, )?state_volume = "[^"]*"//\' >less.toml')
    site.holdfast("config apply less.toml --yes --no-wait")
    said = " ".join(site.holdfast("try vault", code=None).replace("│", " ").split())
    assert "would lose its UEFI variables and TPM state" in said
