"""A cluster of the previous release, with a light witness, is upgraded and goes back."""

import shutil

import pytest

from tests.support import builds
from tests.support.builds import PREVIOUS, THIS
from tests.system.apps import manual
from tests.system.apps.site import opened
from tests.system.guide.light_witness import USER, Owner, Pair, orders

pytestmark = [pytest.mark.apps, pytest.mark.timeout(1800), pytest.mark.part(1)]
WORKLOAD = "grep -las '^/bin/sleep.86400' /proc/[0-9]*/cmdline"
SERVICES = "systemctl show -P MainPID holdfast-bus 'holdfast@*' | grep -v '^0*$'"


def test_the_previous_release_is_operated_upgraded_and_brought_back(tmp_path):
    old = builds.previous()
    with opened(tmp_path) as site:
        owner, console = Owner(site), tmp_path / "ssh/holdfast"
        shop = Pair(site, owner, "shop", site.alpha, site.beta)

        def require_everywhere(release):
            pids = {host: host.run(SERVICES).split() for host in site.hosts}
            for place, found in (pids | {site.witness: owner.processes("shop")}).items():
                assert len(found) >= 3
                for pid in found:
                    assert release in place.run(f"cat /proc/{pid}/cmdline").split("/bin/")[0]
            assert shop.group() == group
            assert site[group[0]].run(WORKLOAD) == workload

        site.on_each(lambda place: place.install("python3-venv"), site.places)
        owner.prepare("user")
        owner.close_ssh()
        site.witness.run(f"loginctl enable-linger {USER}")
        shutil.copytree(old.package, site.witness.files / f"home/{USER}/wheels")
        owner.run(
            f"python3 -m venv holdfast-{PREVIOUS}; "
            f"holdfast-{PREVIOUS}/bin/pip install --no-index --find-links wheels holdfast"
        )
        console.symlink_to(old.holdfast)
        shop.init("--witness-as user")
        owner.follow(*orders(shop.add_secret())[0])
        shop.attended(f"deploy {old.package}")
        shop.add_group()
        group = shop.group()
        workload = site[group[0]].run(WORKLOAD)

        console.unlink()
        shop.holdfast("doctor")
        assert "has no release" in shop.holdfast("deploy", code=2)
        assert shop.attended("deploy archives") == []
        shop.holdfast("keys rotate operator --yes --no-pause")
        require_everywhere(PREVIOUS)

        assert len(shop.attended("upgrade archives")) == 1
        require_everywhere(THIS)
        assert "no release of 1.2.3" in shop.holdfast("upgrade --to 1.2.3", code=2)

        own = {"/usr/bin/holdfast ": "", "/root/shop": str(shop.home)}
        assert (
            len(shop.attended(manual.command("upgrading.md", "/usr/bin/holdfast upgrade", own)))
            == 1
        )
        require_everywhere(PREVIOUS)
        console.symlink_to(old.holdfast)
        assert shop.attended("deploy") == []
        shop.fail_over()
