"""A guest's rehearsal without a cluster. tests/system/guests/test_guest_rehearsals.py has one.

A sandbox is mounted where process 1 is, and libvirt must see it. So each test runs itself again
below a process 1 of its own, with a network of its own.
"""

import asyncio
import os
import subprocess
import sys

import pytest

from tests.hosts.host import need
from tests.support.standby import Standby
from tests.system.guests import linux_image, rehearsed
from tests.system.guests.linux_guest import TOOLS, hypervisor

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600), pytest.mark.part(1)]
_OWN_HOST = """
mount --make-rshared /; ip link set lo up
ip link add br0 up type bridge; ip address add 192.168.77.2/24 dev br0
"$@"; exit
"""
GUEST = 'resources.guest = {{ kind = "vm", domain = "erp", {} }}\n'
GROUP = 'resources.disk = {{ kind = "volume", volume = "data" }}\n' + GUEST


def inside(request):
    """Whether this is the second run, which must pass."""
    if os.environ.get("OWN_HOST"):
        return True
    need(*TOOLS, "nbdkit", "ip")
    linux_image.built()
    unshare = ["unshare", "--mount-proc", "--pid", "--net", "--kill-child", "sh", "-ec", _OWN_HOST]
    again = ["sh", sys.executable, "-m", "pytest", "-sm", "lab", request.node.nodeid]
    subprocess.run([*unshare, *again], env={**os.environ, "OWN_HOST": "1"}, check=True, timeout=580)
    return False


def prepare(host, folder, options=""):
    standby = Standby(folder)
    (folder / "empty").mkdir()
    standby.fill(folder / "empty")
    rehearsed.put_kernel(folder)
    socket = folder / "state/storage_replication/data/nbd.sock"
    text = rehearsed.ERP.replace(rehearsed.BOOT, str(folder)).replace('name="erp"', 'name="data"')
    text = text.replace("/run/holdfast-erp.sock", str(socket)).replace("quiet", f"quiet {options}")
    text = text.replace('type="bridge"', 'type="direct"').replace("source bridge=", "source dev=")
    (folder / "erp.xml").write_text(text)
    host.virsh("define", str(folder / "erp.xml"))
    return standby


def test_without_a_volume_and_a_check_the_agent_must_answer(request, tmp_path):
    if inside(request):
        with hypervisor(tmp_path) as host:
            standby = prepare(host, tmp_path)
            host.virsh("detach-disk", "erp", "vda", "--config")
            result = asyncio.run(standby.rehearse(GUEST.format("start_timeout = 120")))
            assert result.outcome == "passed", result
            (tmp_path / "initramfs").write_bytes(b"")
            result = asyncio.run(standby.rehearse(GUEST.format("start_timeout = 1")))
            assert result.outcome == "failed", result
            assert "its agent does not answer" in result.detail


def test_dhcp_needs_a_check_that_names_the_address(request, tmp_path):
    if inside(request):
        with hypervisor(tmp_path) as host:
            check = 'start_timeout = 30, checks = [{ kind = "command", command = ["false"] }]'
            result = asyncio.run(prepare(host, tmp_path, "dhcp").rehearse(GROUP.format(check)))
            assert result.outcome == "cannot", result
            assert "DHCP" in result.reason
