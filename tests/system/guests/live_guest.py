"""A small Linux that writes, flushes and rereads its first disk, and what is seen of it outside.

prepare(site)                                   # libvirt, a bridge and the kernel on both hosts
define(site.alpha, FILE_DISK.format(...))       # then `virsh start erp`
with Observer(site) as seen:
    seen.writes()
"""

import contextlib
import itertools
import shutil
import socket
import subprocess
import tempfile
import threading
import time
from pathlib import Path

from tests.hosts.network import OBSERVER, OUT, SAN
from tests.support import lab
from tests.system.guests import linux_image

PACKAGES = (
    *("--no-install-recommends", "libvirt-daemon-system", "libvirt-clients", "qemu-system-x86"),
    *("qemu-utils", "systemd-container", "iproute2"),
)
BOOT = "/var/lib/libvirt/boot"
FILE_DISK = """<disk type="file"><driver name="qemu" type="{format}" cache="none"/>
<source file="{path}"/><target dev="{target}" bus="virtio"/></disk>"""
_PORT, _SERIAL_PORTS, _OCTET = 7000, 7100, 20
_START_UP = """
ip address flush dev eth0; ip address add $address/24 dev eth0
# As on any real system, programs end before the power-off, in which the kernel fails their I/O.
sed -i '1a killall -9 writer' /sbin/shutdown /etc/acpi/PWRF/00000080
writer &
"""


def odd_memory(mib: int) -> str:
    """Return the XML for a little less memory, with which QEMU before 9.0 migrates it safely."""
    size = f"{1024 * mib - 8}K"
    words = f"-object memory-backend-ram,id=ram,size={size} -M memory-backend=ram -m {size}"
    arguments = "".join(f'<qemu:arg value="{one}"/>' for one in words.split())
    return f"<qemu:commandline>{arguments}</qemu:commandline>"


_DOMAIN = f"""\
<domain type="qemu" xmlns:qemu="http://libvirt.org/schemas/domain/qemu/1.0">
  <name>{{name}}</name><uuid>5d1c7a52-90b3-4e0f-8c47-2f6a1be3d9{{octet}}</uuid>
  <memory unit="MiB">256</memory><vcpu>1</vcpu>
  <os>
    <type arch="x86_64" machine="q35">hvm</type>
    <kernel>{BOOT}/kernel</kernel><initrd>{BOOT}/initramfs</initrd>
    <cmdline>console=ttyS0 quiet mitigations=off tsc=reliable no_timer_check
      cryptomgr.notests address=10.9.{SAN}.{{octet}}</cmdline>
  </os>
  <features><acpi/><apic/></features>
  <devices>
    {{devices}}
    <interface type="bridge">
      <source bridge="br0"/><mac address="52:54:00:4e:52:{{octet}}"/>
      <model type="virtio"/><rom enabled="no"/>
    </interface>
    <serial type="file"><source path="/var/log/libvirt/{{name}}.console"/></serial>
    <serial type="udp"><source mode="connect" host="{OBSERVER}" service="{{serial}}"/></serial>
    <channel type="unix"><target type="virtio" name="org.qemu.guest_agent.0"/></channel>
    <panic model="isa"/><controller type="usb" model="none"/><memballoon model="none"/>
  </devices>
  {odd_memory(256)}
</domain>
"""
_HOST = f"""
cd /etc/systemd/network
printf '%s\\n' [NetDev] Name=br0 Kind=bridge >br0.netdev
printf '%s\\n' [Match] Name=br0 [Network] ConfigureWithoutCarrier=1 >br0.network
printf '%s\\n' [Match] Name=eth{SAN} [Network] Bridge=br0 >00-guests.network
networkctl reload
# These hosts are containers, which may neither make device nodes nor set such attributes, and
# whose firmware is that of one machine.
printf '%s\\n' 'namespaces = []' 'remember_owner = 0' 'cgroup_controllers = []' \
    >>/etc/libvirt/qemu.conf
echo 'host_uuid_source = "machine-id"' >>/etc/libvirt/libvirtd.conf
systemctl restart libvirtd
"""


def prepare(site, *packages):
    """Both hosts get libvirt, the bridge br0 and the files that the guest boots."""
    site.on_each(lambda host: host.install(*PACKAGES, *packages), site.hosts)
    set_up(site.hosts)


def set_up(hosts):
    """The part of `prepare` that follows the packages."""
    image = linux_image.built()
    with tempfile.TemporaryDirectory() as root:
        Path(root, "bin").mkdir()
        Path(root).chmod(0o755)
        source = Path(__file__).with_name("writer.c")
        subprocess.run(["gcc", "-static", "-o", f"{root}/bin/writer", source], check=True)
        added = linux_image.archive(Path(root), {"etc/start-up": _START_UP})
    for host in hosts:
        boot = host.files / BOOT[1:]
        boot.mkdir(parents=True, exist_ok=True)
        shutil.copy(image / "kernel", boot)
        (boot / "initramfs").write_bytes((image / "initramfs").read_bytes() + added)
        host.run(f"{_HOST}\nsync --file-system /")
    address = ("address", "replace", f"10.9.{SAN}.254/24", "dev", f"net{SAN}")
    lab.run("ip", "-n", hosts[0].namespace, *address)


def define(host, devices, name="erp", number=0):
    """`devices` has the disks; the first is written. Each guest of a site has its own `number`."""
    values = {"octet": _OCTET + number, "serial": _SERIAL_PORTS + number}
    text = _DOMAIN.format(name=name, devices=devices, **values)
    (host.files / f"root/{name}.xml").write_text(text)
    host.run(f"virsh define /root/{name}.xml")


class Observer:
    """Holds a TCP connection to the guest, and hears its serial port from whichever host."""

    def __init__(self, site, number=0):
        self.boots = []
        """The guest's boot ids, in order."""
        self.connections = 0
        self.acknowledged = 0
        """The highest number that the guest has reported as flushed."""
        self.wrong = []
        self.signs = []
        """Time, host and character of all that came from the serial port."""
        self._site, self._number, self._ending = site, number, threading.Event()
        self._names = {one.address(OUT): one.name for one in site.hosts}
        self._threads = [threading.Thread(target=one) for one in (self._listen, self._connect)]

    def __enter__(self):
        with lab.inside(self._site.hosts[0].namespace):
            self._serial = socket.socket(type=socket.SOCK_DGRAM)
            self._serial.bind((OBSERVER, _SERIAL_PORTS + self._number))
            self._serial.settimeout(0.5)
            for one in self._threads:
                one.start()
        return self

    def __exit__(self, *_):
        self._ending.set()
        for one in self._threads:
            one.join()
        self._serial.close()

    def writes(self, on=None):
        """Wait for new writes, on that host if one is named. Nothing may have gone wrong so far."""
        before, known = self.acknowledged, len(self.signs)

        def done():
            hosts = [host for _, host, sign in self.signs[known:] if sign == "w"][-3:]
            there = len(hosts) == 3 and on in (None, *hosts[:1]) and len(set(hosts)) == 1
            return self.wrong or (there and self.acknowledged > before + 3)

        self._site.until(f"the guest writes on {on or 'a host'}", done)
        assert not self.wrong, self.wrong

    def hosts(self, since=0):
        """Where the processor ran from that sign on. Two running guests would alternate."""
        return [host for host, _ in itertools.groupby(one[1] for one in self.signs[since:])]

    def gaps(self, since=0):
        """Seconds from the last write on one host to the first on the next, for each move."""
        writes = [one for one in self.signs[since:] if one[2] == "w"]
        return [new[0] - old[0] for old, new in itertools.pairwise(writes) if old[1] != new[1]]

    def _listen(self):
        while not self._ending.is_set():
            with contextlib.suppress(TimeoutError):
                data, (sender, _) = self._serial.recvfrom(4096)
                now = time.monotonic()
                self.signs += [(now, self._names[sender], chr(one)) for one in data if one in b"w."]

    def _connect(self):
        guest = (f"10.9.{SAN}.{_OCTET + self._number}", _PORT)
        while not self._ending.is_set():
            try:
                link = socket.create_connection(guest, timeout=1)
            except OSError:
                self._ending.wait(0.5)
                continue
            self.connections += 1
            with link, contextlib.suppress(OSError):
                self._read(link)

    def _read(self, link):
        # A guest that has booted answers these probes with a reset. Silence ends nothing.
        link.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        for option, value in (socket.TCP_KEEPIDLE, 2), (socket.TCP_KEEPINTVL, 2):
            link.setsockopt(socket.IPPROTO_TCP, option, value)
        link.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPCNT, 127)
        rest = b""
        while not self._ending.is_set():
            with contextlib.suppress(TimeoutError):
                if not (data := link.recv(65536)):
                    return
                *lines, rest = (rest + data).split(b"\n")
                for line in lines:
                    self._note(*line.decode().split())

    def _note(self, word, first, second):
        if word == "boot":
            if first not in self.boots:
                self.boots.append(first)
                if int(second) < self.acknowledged:
                    self.wrong.append(f"it booted with {second} of {self.acknowledged} writes")
            return
        if int(first) <= self.acknowledged:
            self.wrong.append(f"it wrote {first} after {self.acknowledged}")
        if int(second) and not self.wrong:
            self.wrong.append(f"it read {second} wrong blocks by write {first}")
        self.acknowledged = int(first)
