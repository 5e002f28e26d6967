"""Machines that install themselves from their bundles, and that admit no login as root."""

import shutil

import pytest

from tests.system.apps import manual
from tests.system.apps.site import opened

pytestmark = [pytest.mark.apps, pytest.mark.timeout(1800), pytest.mark.part(1)]
INIT = (
    "holdfast init --node alpha=10.9.0.1 --node beta=10.9.0.2 --witness witness=10.9.0.3 "
    "--lease-only"
)
ADMIN = """useradd -m -p '*' admin; echo 'admin ALL=NOPASSWD: ALL' >/etc/sudoers.d/admin
cp -r .ssh ~admin; chown -R admin ~admin/.ssh"""
SERVICES = "systemctl show --value -p MainPID holdfast-bus 'holdfast@*' | grep . | sort"


def test_machines_join_by_themselves_and_get_new_certificates_through_sudo(tmp_path):
    *installation, last = manual.block("packages.md", "holdfast join").splitlines()
    join = last.removesuffix(" alpha.tar.gz")
    with opened(tmp_path) as site:
        desk, witness = site.desk, site.witness

        def install(machine):
            machine.install("sudo")
            site.await_archives()
            shutil.copytree(tmp_path / "archives", machine.files / "root/archives")
            machine.run("\n".join([*installation, ADMIN]), within=900)

        def joins(machine, bundle):
            machine.put(bundle, "/root/bundle.tar.gz")
            return machine.does(f"{join} bundle.tar.gz")

        desk.run(f"{INIT} --ssh-user admin; {INIT} --out other")
        site.on_each(install, site.places)
        assert "is not this machine's" in joins(witness, desk.home / "alpha.tar.gz")[1]
        witness.run("test ! -e /etc/holdfast")
        for machine in site.places:
            code, said = joins(machine, desk.home / f"{machine.name}.tar.gz")
            assert code == 0, said
        assert "another cluster's" in joins(witness, tmp_path / "other/witness.tar.gz")[1]
        desk.status()

        before = [machine.run(SERVICES) for machine in site.places]
        desk.run("holdfast init --renew; holdfast deploy archives")
        renewed = (desk.home / "witness/server.pem").read_text()
        assert witness.run("cat /etc/holdfast/secrets/server.pem") == renewed
        witness.run("journalctl --unit holdfast-bus | grep 'Reloaded server configuration'")
        assert [machine.run(SERVICES) for machine in site.places] == before
