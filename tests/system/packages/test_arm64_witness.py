"""Two x86-64 hosts with an arm64 witness.

The witness has Debian's C library and `uname` for arm64, so it passes for such a machine, and
gets that archive. Its systemd and its ssh server are those of x86-64.
"""

import shutil

import pytest

from tests.support import runtime
from tests.system.apps import manual
from tests.system.apps.site import opened
from tests.system.apps.test_hosts import UNCHANGED

pytestmark = [
    pytest.mark.apps,
    pytest.mark.timeout(2400),
    pytest.mark.usefixtures("emulator"),
    pytest.mark.part(3),
]


def programs(place):
    """Return the files that the place's decider and its nats-server run."""
    pids = "$(systemctl show -P MainPID holdfast@failover_decider holdfast-bus)"
    return place.run(f"for pid in {pids}; do readlink /proc/$pid/exe; done").split()


def test_an_arm64_witness_is_deployed_and_leads_a_failover(tmp_path):
    (both := tmp_path / "both").mkdir()
    for processor in ("x86_64", "aarch64"):
        shutil.copy(runtime.archive(processor), both)
    with opened(tmp_path) as site:
        alpha, beta, witness = site.places
        witness.run("dpkg --add-architecture arm64; apt-get -qq update")
        witness.install("--no-install-recommends", "libc6:arm64")
        # apt cannot install these for a second architecture.
        witness.run(
            "apt-get download coreutils:arm64; "
            "dpkg-deb --fsys-tarfile coreutils_*.deb | tar -x --wildcards -C / '*bin/uname'"
        )
        site.on_each(
            lambda one: one.install("--no-install-recommends", "nginx", "iproute2"), site.hosts
        )
        site.init()
        said = site.holdfast("deploy archives", code=2)
        assert "witness: has the architecture aarch64, and the archive is for x86_64" in said
        site.on_each(lambda one: one.run(UNCHANGED), site.places)

        site.holdfast(f"deploy {both}")
        assert ["aarch64" in one for one in programs(witness)] == [True, True]
        assert ["aarch64" in one for one in programs(alpha)] == [False, False]
        alpha.run("ls /opt/holdfast-releases/*/archives/holdfast-*-aarch64.tar.gz")

        site.on_each(lambda one: one.run("hostname >/var/www/html/index.html"), site.hosts)
        beta.run("systemctl stop nginx")
        site.desk.run(manual.command("packages.md", "ssh root@10", {"10.0.0.": "10.9.0."}))

        def served_by():
            return site.desk.run("curl -s --max-time 2 http://10.9.0.10/", code=None).strip()

        site.holdfast("lead witness")
        assert served_by() == "alpha"
        alpha.cut_power()
        site.until("beta serves", lambda: served_by() == "beta")
        assert site.desk.active_on("beta")["leader"] == "witness"
        alpha.boot()
        site.desk.status()
