"""`holdfast rehearse` of virtual machines: `make guests ONLY=guest_rehearsals REHEARSALS=20`."""

import contextlib
import json
import os
import shlex
from concurrent.futures import ThreadPoolExecutor

import pytest

from holdfast.local.rehearsing import SLICE
from tests.system.apps.site import opened
from tests.system.guests import rehearsed

pytestmark = [pytest.mark.apps, pytest.mark.timeout(3600), pytest.mark.part(3)]
ROUNDS = int(os.environ.get("REHEARSALS", "2"))
CLONE = "pgrep -f '[g]uest=rehearsal-'"
# A rehearsal must leave these as they were. The guest greets the host, so br0 would count a packet.
TRACES = """set +e
findmnt -rno TARGET | sort
ls /sys/class/net /run/libvirt/qemu/*.pid /run/holdfast-*.sock
cat /sys/class/net/br0/statistics/rx_packets
ps -eo comm= | grep -E 'qemu|swtpm|nspawn|nbdfuse' | sort
virsh list --all
find /var/{lib,log}/{libvirt,swtpm} /etc/libvirt -type f -printf '%p %u %s %T@\\n' | sort
find /var/{lib,log}/{libvirt,swtpm} -name '*rehearsal*'
ls /var/lib/libvirt/swtpm
true"""
DISK = '<disk type="file"><driver type="qcow2"/><source file="{}"/><target dev="vdb"/></disk>'
MISTAKES = {
    "a kernel without its initial file system": ("/<initrd>/d", "Unable to mount root fs"),
    "a card that this QEMU lacks": (
        's/model type="virtio"/model type="e2000"/',
        "'e2000' is not a valid device model name",
    ),
}


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    with opened(tmp_path_factory.mktemp("site")) as made:
        rehearsed.set_up(made)
        yield made


@contextlib.contextmanager
def defined(site, edit, domain="erp"):
    """The standby's definition, changed by sed."""
    site.beta.run(f"sed {shlex.quote(edit)} {domain}.xml >other.xml; virsh define other.xml")
    try:
        yield
    finally:
        site.beta.run(f"virsh define {domain}.xml")


@contextlib.contextmanager
def without_traces(site):
    before = site.beta.run(TRACES)
    yield
    with contextlib.suppress(AssertionError):
        site.until("nothing is left", lambda: site.beta.run(TRACES) == before, within=60)
    assert site.beta.run(TRACES) == before


def rehearse(site, arguments="erp", *, code):
    with without_traces(site):
        said = site.holdfast(f"rehearse {arguments} --on beta", code=code)
    print(said)  # noqa: T201
    return " ".join(said.split())


@contextlib.contextmanager
def interrupted(site):
    """The block runs while the clone serves."""
    command = "rehearse erp --on beta --run 'sleep 200'"
    with ThreadPoolExecutor() as threads:
        running = threads.submit(site.holdfast, command, code=None)
        site.until("it serves", lambda: not site.beta.does("pgrep -fx 'sleep 200'")[0])
        site.beta.run(CLONE)
        yield
        running.result()


def test_a_sound_guest_passes_every_time(site):
    for _ in range(ROUNDS):
        said = rehearse(site, f"erp --run '{rehearsed.BOOTS} | wc -l | sed s/^/boots=/'", code=0)
        assert "boots=2" in said, "the real boot and this one, but no earlier rehearsal's"
    assert site.alpha.run(rehearsed.BOOTS) == "boot\n"


@pytest.mark.parametrize("name", MISTAKES)
def test_a_mistake_that_try_misses_fails_with_its_cause(name, site):
    edit, cause = MISTAKES[name]
    with defined(site, edit):
        (tried,) = json.loads(site.holdfast("try erp --on beta --json"))
        assert not tried["unable"]
        assert not [one for one in tried["obstacles"] if "rehears" not in one]
        said = rehearse(site, code=1)
    assert cause in said
    assert "virsh edit" in said


def test_dhcp_behind_a_router_and_an_image_of_the_node(site):
    site.beta.run("ip link add br1 up type bridge")
    image = DISK.format("/var/lib/libvirt/images/base.qcow2")
    with defined(site, f"s/quiet/quiet dhcp/; s/br0/br1/; s,<panic,{image}&,"):
        assert f"was given {rehearsed.GUEST}" in rehearse(site, code=0)
    site.beta.run("ip link delete br1")


def test_an_image_in_the_file_system_with_firmware_variables_and_a_tpm(site):
    assert "it has no check and no agent" in rehearse(site, "kiosk", code=0)
    with defined(site, '/<loader/d; /<nvram/d; s/<os>/<os firmware="efi">/', "kiosk"):
        rehearse(site, "kiosk", code=0)


def test_a_shared_folder_or_too_much_memory_cannot_be_rehearsed(site):
    folder = '<filesystem><source dir="/srv"/><target dir="srv"/></filesystem>'
    with defined(site, f"s,<panic,{folder}&,"):
        assert "<filesystem" in rehearse(site, code=2)
    with defined(site, "s/>256</>9000000</"):
        assert "MiB of memory" in rehearse(site, code=2)


def test_nothing_is_left_after_a_kill_of_recovery(site):
    with without_traces(site), interrupted(site):
        site.beta.run("systemctl kill --kill-whom=main -s KILL holdfast@recovery")
    site.desk.status()


def test_nothing_is_left_after_a_power_cut(site):
    with without_traces(site), interrupted(site):
        site.beta.run("sync -f /var/log")
        site.beta.cut_power()
        site.beta.boot()
    site.desk.status()


def test_a_real_start_ends_the_clone_while_libvirt_hangs(site):
    with interrupted(site), ThreadPoolExecutor() as threads:
        assert "Holdfast protects erp" in site.beta.does("virsh start erp")[1]
        assert SLICE in site.beta.run(f"cat /proc/$({CLONE})/cgroup")
        assert site.desk.status()["groups"][0]["owner"] == "alpha"
        site.beta.run("systemctl kill --kill-whom=main -s STOP libvirtd")
        moving = threads.submit(site.holdfast, "switchover erp --to beta")
        site.until("the clone is gone", lambda: site.beta.does(CLONE)[0])
        site.beta.run("systemctl kill --kill-whom=main -s CONT libvirtd")
        moving.result()
    assert site.beta.run(rehearsed.BOOTS) == "boot\nboot\n"
    left = "find /var/log/libvirt /run/libvirt -name '*rehearsal*'"
    site.until("nothing is left", lambda: not site.beta.run(left), within=60)
    site.holdfast("switchover erp --to alpha")
