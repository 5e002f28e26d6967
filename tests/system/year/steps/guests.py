"""A virtual machine is adopted, moved live, and given back, all in one boot."""

from tests.system.guests import live_guest
from tests.system.year.site import Site
from tests.system.year.steps.accidents import reboot
from tests.system.year.steps.following import follow
from tests.system.year.table import step, when

PROGRAMS = {"gcc": "gcc libc6-dev", "cpio": "cpio", "depmod": "kmod"}
IMAGE = "/var/lib/libvirt/images/erp.qcow2"
_REMOVE = """set +e
virsh destroy erp; virsh undefine erp
systemctl disable --now libvirtd; rm -f /var/lib/libvirt/images/erp*
"""


@step(1, lambda model: when(model.shared_key), lambda model: model.configured(adopted_once=True))
def adopt_guest(site: Site) -> None:
    """A switchover, a drain and a reboot of its host keep the guest's boot and connection."""
    follow(site)
    alpha, beta = site.hosts
    there = f"ssh root@{alpha.address()} holdfast"
    for host in site.hosts:
        host.run("systemctl enable --now libvirtd virtlogd.socket")
    live_guest.set_up(site.hosts)
    alpha.run(f"qemu-img create -q -f qcow2 {IMAGE} 32M")
    live_guest.define(alpha, live_guest.FILE_DISK.format(format="qcow2", path=IMAGE, target="vda"))
    alpha.run("virsh start erp")
    with live_guest.Observer(site) as seen:
        seen.writes("alpha")
        site.desk.run(f"{there} protect erp --move-data --nodes alpha,beta --yes")
        site.until("healthy", site.healthy)
        site.desk.run("holdfast switchover erp")
        seen.writes("beta")
        site.disturbs(hosts=["alpha", "beta"])
        site.desk.run("holdfast node drain beta; holdfast node ready beta")
        seen.writes("alpha")
        reboot(site, "alpha", slow=False)
        seen.writes("beta")
        site.until("healthy", site.healthy)
        site.desk.run("holdfast switchover erp")
        seen.writes("alpha")
        assert (len(seen.boots), seen.connections) == (1, 1), "the guest was restarted"
        site.desk.run(f"{there} unprotect erp --yes")
        seen.writes("alpha")
    site.removed.add("erp")
    site.reread()
    for host in alpha, beta:
        host.does(_REMOVE)
