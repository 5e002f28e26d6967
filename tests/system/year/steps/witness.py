"""The witness becomes a light one, as docs/witness.md describes, and an ordinary one again."""

import shlex

from holdfast.console.deploy.machine import RELEASES
from tests.system.guide.light_witness import USER, attended
from tests.system.year.model import WITNESS
from tests.system.year.site import Site
from tests.system.year.table import each, step


@step(
    1,
    lambda model: each(moved=model.running),
    lambda model, moved: model.configured(),
    planned=False,
)
def light_witness(site: Site, moved: str) -> None:
    """The user's service comes back after a power cut, and then leads a switchover."""
    machine, release = site[WITNESS], site.builds[site.model.version].release
    installed = f"~{USER}/holdfast-{release.partition('-')[0]}"
    machine.run(f"id {USER} || useradd --create-home {USER}; loginctl enable-linger {USER}")
    machine.run(f"ln -sfn {RELEASES / release} {installed}")

    def follow(bundle: str, command: str) -> None:
        if bundle:
            site.desk.run(f"ssh root@{machine.address()} 'cat >~{USER}/{WITNESS}.tar.gz' <{bundle}")
        login = f"runuser -u {USER} -- env XDG_RUNTIME_DIR=/run/user/$(id -u {USER})"
        machine.run(f"cd ~{USER}; {login} bash -ec {shlex.quote(command)}; rm -f *.tar.gz")

    site.disturbs(places=site.model.places, groups=[moved])
    replace = f"holdfast witness replace {WITNESS}={machine.address()} package --witness-as"
    assert len(attended(site, f"{replace} user", follow)) == 1
    machine.run("sync")
    machine.cut_power()
    site.until("the witness is missed", lambda: not site.healthy())
    site.boot(WITNESS)
    site.until("healthy", site.healthy)
    site.desk.run(f"holdfast lead {WITNESS}; holdfast switchover {moved}")

    old = "/var/lib/holdfast", "/var/lib/holdfast-bus"
    assert f"move {' and '.join(old)} away" in site.desk.run(f"{replace} system", code=2)
    machine.run(f"mv {' '.join(old)} $(mktemp -dp /root)")
    assert len(attended(site, f"{replace} system", follow)) == 1
    assert not machine.run(f"ls ~{USER}/.local/state")
    site.reread()
    site.lost_disks.add(WITNESS)
