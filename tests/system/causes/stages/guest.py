"""The hosts are process groups on one machine, each with a libvirtd and an NBD path of its own to
the disk of a Linux guest, which has the stock agent and a script in place of `systemctl`. A host's
NVMe disk is QEMU's, in a second guest: `smartctl` is forwarded to the real one there, and the
entries in /sys and /dev are stand-ins. QEMU's disk does not wear, so for that row the figure is
changed in `smartctl`'s answer. `[monitor] interval` is 0.2 s, the profile is `tolerant`, a check
may take 5 s, and the limits on restarts, moves and failures are raised."""

import contextlib
import os
import signal
import subprocess
import sys

import tomlkit
from anyio.from_thread import start_blocking_portal

from holdfast.local import pidfds
from tests.support import cluster_fixture
from tests.support.waiting import gone, wait_for
from tests.system.causes.stages import host
from tests.system.causes.table import SWITCHOVER
from tests.system.causes.trial import Injected
from tests.system.guests.linux_guest import (
    NVME,
    OWN_RUN,
    SYSTEMCTL,
    WITHIN,
    LinuxGuest,
    blank,
    disk,
    entering,
    hypervisor,
)
from tests.system.volumes.tools import need

HOSTS = ("alpha", "beta")
GUEST = "erp"
SOCKET = "/run/libvirt/disk.sock"
START_UP = "modprobe -a crc32c_generic ext4; mount -t ext4 -o sync /dev/vda /mnt; httpd -h /www"
ORDER = "#!/bin/sh\ndate >>/mnt/orders\nprintf 'Content-Type: text/plain\\r\\n\\r\\nok'\n"
"""The service writes for each answer, so it waits while its file system is frozen or fails."""
RUN_SMARTCTL = """\
#!/bin/sh
said=$(smartctl $(cat))
printf 'Exit-Code: %s\\r\\n\\r\\n%s\\n' $? "$said"
"""
FORWARD_SMARTCTL = """\
#!{python} -IS
import http.client, os, re, sys
guest = http.client.HTTPConnection("127.0.0.1", {port}, timeout=60)
guest.request("POST", "/cgi-bin/smartctl", " ".join(sys.argv[1:]))
answer = guest.getresponse()
said = answer.read()
if os.path.exists("{worn}"):
    said = re.sub(rb'"percentage_used": *0', b'"percentage_used": 100', said)
sys.stdout.buffer.write(said)
sys.exit(int(answer.headers["Exit-Code"]))
"""
SHOW_NVME = """
mount --bind "$1/smartctl" "$(command -v smartctl)"
mkdir -p /run/class/nvme/nvme0 /run/dev
for one in /sys/class/*; do
    [ $one = /sys/class/nvme ] || mount --bind -o X-mount.mkdir $one /run/class/${one##*/}
done
mount --rbind /run/class /sys/class
cp --archive --one-file-system /dev/. /run/dev
for one in pts shm; do mount --rbind /dev/$one /run/dev/$one; done
rm -f /run/dev/nvme0; touch /run/dev/nvme0
mount --rbind /run/dev /dev
"""
"""For the mount namespace of one host, after `OWN_RUN`."""


def cluster_file(folder, port):
    power = {"agent": "fence_holdfast_host", "options": {"run_dir": f"{folder}/state/places"}}
    nodes = {
        name: {"address": f"{host.NET}.{number}", "fence": [power], "max_failures": 100}
        for number, name in enumerate(HOSTS, start=1)
    }
    check = {"kind": "http", "url": f"http://127.0.0.1:{port}/cgi-bin/order", "deadline": 5}
    often = {"recovery": {"attempts": 50}}
    resources = {
        "guest": {"kind": "vm", "domain": GUEST} | often,
        "app": {"kind": "guest_service", "service": "app.service", "checks": [check]} | often,
    }
    return tomlkit.dumps(
        {
            "cluster": {"name": "causes", "voters": [*nodes, "witness"], "profile": "tolerant"},
            "nodes": nodes,
            "witnesses": {"witness": {"address": f"{host.NET}.3"}},
            "monitor": {"interval": 0.2},
            "groups": {"office": {"nodes": [*nodes], "max_moves": 100, "resources": resources}},
        }
    )


class StoragePath:
    """One host's way to the guest's disk: an NBD server at that host's `SOCKET`."""

    def __init__(self, libvirt, image):
        self._libvirt, self._image, self._server = libvirt, image, None

    def start(self):
        socket = self._libvirt.folder / "run/disk.sock"
        socket.unlink(missing_ok=True)
        argv = [*self._libvirt.enter, "qemu-storage-daemon"]
        argv += ["--blockdev", f"file,node-name=d,locking=off,filename={self._image}"]
        argv += ["--nbd-server", f"addr.type=unix,addr.path={SOCKET}"]
        self._server = subprocess.Popen([*argv, "--export", "nbd,id=d,node-name=d,writable=on"])
        wait_for(socket.exists, f"{socket} appears", WITHIN)

    def stop(self):
        if self._server is not None:
            self._server.kill()
            self._server.wait(WITHIN)


class Site(host.ProcessSite):
    """By the name of a host: the protected guest, the path to its disk, and the guest that has the
    host's NVMe disk."""

    def __init__(self, folder, loop, guests, paths, nvme):
        self.guests, self.paths, self.nvme = guests, paths, nvme
        super().__init__(folder, cluster_file(folder, guests["alpha"].port), loop)
        for name, guest in guests.items():
            place = self.cluster.local.place(name)
            place._spawn = entering(guest.host, place._spawn)

    def settle(self, row):
        """A group does not return to a host that it has just left, until that is cleared."""
        self.healthy()
        self.guest().wait_for_agent()
        if row.action == SWITCHOVER:
            self.holdfast("group", "clear", "office")

    def guest(self):
        return self.guests[self.owner()]


def _with_nvme(libvirt, name):
    start_up = "until [ -e /dev/nvme0n1 ]; do sleep 0.1; done; httpd -h /www"
    files = {"/www/cgi-bin/smartctl": RUN_SMARTCTL}
    guest = libvirt.define(f"nvme-{name}", files=files, start_up=start_up, nvme=True)
    libvirt.virsh("start", guest.name)
    return guest


def _equip(libvirt, nvme):
    forwarder = libvirt.folder / "smartctl"
    worn = nvme.folder / "worn"
    forwarder.write_text(FORWARD_SMARTCTL.format(python=sys.executable, port=nvme.port, worn=worn))
    forwarder.chmod(0o755)
    script = ["sh", "-ec", OWN_RUN + SHOW_NVME, "sh", libvirt.folder]
    subprocess.run([*libvirt.enter, *script], check=True, timeout=WITHIN)


@contextlib.contextmanager
def running(folder):
    need("smartctl", "qemu-storage-daemon", "mke2fs")
    image = blank(folder / "disk.raw", 16 << 20)
    subprocess.run(["mke2fs", "-q", "-t", "ext4", image], check=True, timeout=WITHIN)
    with contextlib.ExitStack() as stack:
        libvirts = {name: stack.enter_context(hypervisor(folder / name)) for name in HOSTS}
        # A libvirtd of their own: a host's disk works on while that host's libvirt is frozen.
        disks = stack.enter_context(hypervisor(folder / "nvme"))
        nvme = {name: _with_nvme(disks, name) for name in HOSTS}
        paths = {name: StoragePath(one, image) for name, one in libvirts.items()}
        for name in HOSTS:
            _equip(libvirts[name], nvme[name])
            stack.callback(paths[name].stop)
            paths[name].start()
        files = {"/bin/systemctl": SYSTEMCTL, "/www/cgi-bin/order": ORDER}
        on_nbd = disk(SOCKET, nbd="d")
        first = libvirts["alpha"].define(GUEST, files=files, start_up=START_UP, disks=on_nbd)
        libvirts["beta"].virsh("define", str(first.xml))
        guests = {
            n: LinuxGuest(one, GUEST, first.folder, first.port) for n, one in libvirts.items()
        }
        for one in nvme.values():
            one.wait_for_agent()
        loop = stack.enter_context(start_blocking_portal())
        site = Site(folder, loop, guests, paths, nvme)
        with loop.wrap_async_context_manager(cluster_fixture.running(site.cluster)):
            yield site


# --- the host's disk -----------------------------------------------------------------------------


def _critical_warning(bits):
    @contextlib.contextmanager
    def inject(site):
        nvme = site.nvme[site.owner()]
        nvme.qmp("qom-set", path=NVME, property="smart_critical_warning", value=bits)
        yield Injected("nvme0")
        nvme.qmp("qom-set", path=NVME, property="smart_critical_warning", value=0)

    return inject


@contextlib.contextmanager
def worn_out(site):
    """Such a disk also reports degraded reliability."""
    worn = site.nvme[site.owner()].folder / "worn"
    worn.touch()
    with _critical_warning(0x04)(site) as injected:
        yield injected
    worn.unlink()


@contextlib.contextmanager
def worn_counters(site):
    """The usual source of such entries: requests for a log page that the disk does not have."""
    asks = "for n in 1 2 3; do smartctl --log=nvmelog,0xc0,0x200 /dev/nvme0; done"
    said = site.nvme[site.owner()].run(asks, check=False)
    assert said.count("failed") == 3, said
    yield Injected(watch=40)


# --- the hypervisor ------------------------------------------------------------------------------


@contextlib.contextmanager
def _frozen(pid):
    """Holdfast may end the process meanwhile."""
    process = pidfds.of(pid)
    pidfds.send_signal(process, signal.SIGSTOP)
    try:
        yield
    finally:
        with contextlib.suppress(ProcessLookupError):
            pidfds.send_signal(process, signal.SIGCONT)
        os.close(process)


@contextlib.contextmanager
def qemu_frozen(site):
    with _frozen(site.guest().pid):
        yield Injected(GUEST, watch=30)


@contextlib.contextmanager
def libvirt_frozen(site):
    with _frozen(site.guest().host.pid):
        yield Injected("libvirt", within=150)


@contextlib.contextmanager
def libvirt_restart(site):
    libvirt = site.guest().host
    os.kill(libvirt.pid, signal.SIGTERM)
    wait_for(lambda: gone(libvirt.pid), "libvirtd ends", WITHIN)
    libvirt.stop()
    libvirt.start()
    yield Injected(watch=45)


@contextlib.contextmanager
def io_error(site):
    path = site.paths[site.owner()]
    path.stop()
    yield Injected(GUEST)
    path.start()


@contextlib.contextmanager
def guest_paused(site):
    libvirt = site.guest().host
    libvirt.virsh("suspend", GUEST)
    yield Injected(watch=45)
    libvirt.virsh("resume", GUEST, check=False)


# --- the guest -----------------------------------------------------------------------------------


def _script(script, injected):
    """For what ends by itself, or by a restart."""

    @contextlib.contextmanager
    def inject(site):
        site.guest().spawn(script)
        yield injected

    return inject


@contextlib.contextmanager
def guest_hang(site):
    site.guest().hang()
    yield Injected(GUEST, within=45)


@contextlib.contextmanager
def guest_disk_full(site):
    site.guest().run("mount -o remount,async /mnt; cat /dev/zero >/mnt/all; sync")
    yield Injected("/mnt", within=150, clears_within=150)
    site.guest().run("rm /mnt/all; mount -o remount,sync /mnt; sync")


@contextlib.contextmanager
def guest_freeze(site):
    guest = site.guest()
    assert guest.agent("guest-fsfreeze-freeze") == 1
    yield Injected(watch=45)
    site.guest().agent("guest-fsfreeze-thaw")


@contextlib.contextmanager
def agent_stopped(site):
    site.guest().spawn("killall qemu-ga; sleep 65; start-agent")
    yield Injected(watch=70)


INJECTIONS = {
    "nvme-reliability": _critical_warning(0x04),
    "nvme-heat": _critical_warning(0x02),
    "nvme-worn": worn_out,
    "worn-counters": worn_counters,
    "qemu-frozen": qemu_frozen,
    "libvirt-frozen": libvirt_frozen,
    "libvirt-restart": libvirt_restart,
    "vm-io-error": io_error,
    "guest-paused": guest_paused,
    "guest-panic": _script("echo c >/proc/sysrq-trigger", Injected(GUEST)),
    "guest-watchdog": _script(
        "modprobe i6300esb heartbeat=2; echo >/dev/watchdog", Injected(GUEST)
    ),
    "guest-hang": guest_hang,
    "guest-disk-full": guest_disk_full,
    "guest-service-killed": _script("killall -9 httpd", Injected("office/app")),
    "guest-reboot": _script("killall httpd qemu-ga; umount /mnt; reboot -f", Injected(watch=40)),
    "guest-freeze": guest_freeze,
    "agent-stopped": agent_stopped,
}
