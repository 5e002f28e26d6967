"""A service's private files reach nobody else: not by an original, and not by a later account."""

import re

import pytest

from tests.system.apps.scenario import prepare
from tests.system.apps.site import opened

pytestmark = [pytest.mark.apps, pytest.mark.timeout(1800), pytest.mark.part(2)]
DATA, ORIGINALS = "/var/lib/shop", "/var/lib/holdfast-originals"
TOOLS = ("e2fsprogs", "fuse3", "libnbd-bin", "rsync")
INSTALL = f"""mkdir {DATA}; echo 42 >{DATA}/orders
printf '[Service]\\nWorkingDirectory={DATA}\\nExecStart=/bin/sleep infinity\\n' \
    >/etc/systemd/system/shop.service
systemctl daemon-reload"""
AS_AFTER_1_1_0 = f"""mv {ORIGINALS}{DATA}.before-holdfast /var/lib
touch /srv/erp.raw.before-holdfast
rm /var/lib/holdfast/recovery/originals-searched; systemctl restart holdfast@recovery"""
PEOPLE = f"""useradd ann; useradd bob; install -d -o ann -g ann -m 0700 {DATA}/ann
echo salary >{DATA}/ann/letter"""


def add_keys(site, finding: str) -> None:
    """Edit the cluster file as the finding says."""
    entries = re.findall(r"`([^`]+)` to `(users|groups)`", finding)
    keys = "".join(f"{key} = {{ {names} }}\\n" for names, key in entries)
    edit = f'/^users =/d; /^groups =/d; s/^kind = "folders"/{keys}&/'
    site.alpha.run(f"holdfast config show | sed '{edit}' >/root/new.toml")
    site.alpha.run("holdfast config apply /root/new.toml --yes")


def test_neither_an_original_nor_a_later_account_gives_files_away(tmp_path):
    with opened(tmp_path) as site:
        prepare(site)
        alpha, beta = site.hosts
        site.on_each(lambda host: host.install(*TOOLS), site.hosts)
        site.on_each(lambda host: host.run(INSTALL), site.hosts)
        alpha.run("systemctl start shop")
        alpha.run("holdfast protect shop --move-data --size 128MiB --yes", within=900)

        alpha.run(AS_AFTER_1_1_0)
        closed = f"ls {ORIGINALS}{DATA}.before-holdfast {ORIGINALS}/srv/erp.raw.before-holdfast"
        site.until("both are closed", lambda: alpha.does(closed)[0] == 0)
        site.desk.status()

        def findings():
            (group,) = site.desk.status(lambda now: "groups" in now)["groups"]
            return group["id_conflicts"].get("beta", "")

        beta.run("useradd bob; useradd ann")
        alpha.run(PEOPLE)
        finding = site.until("the ids are reported", findings, within=90)
        site.holdfast("status", code=1)
        assert "belongs to the user id" in site.holdfast("switchover shop", code=1)

        add_keys(site, finding)
        site.until("the finding is gone", lambda: not findings())
        site.desk.status()
        site.holdfast("switchover shop")
        assert beta.run(f"stat -c %U:%G {DATA}/ann").strip() == "ann:ann"
