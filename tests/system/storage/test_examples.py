"""Each example moves in order, then loses its host; its client loses nothing."""

import pytest

from tests.hosts.host import need
from tests.system.storage.examples.scenario import serving
from tests.system.storage.examples.software import Container, Nfs, Nginx, Postgres, Redis

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900), pytest.mark.part(3)]
PROFILE = "tolerant"  # three kernels may share two processors


@pytest.mark.draw(2)
@pytest.mark.parametrize("software", [Nginx, Postgres, Redis, Container])
def test_the_service_outlives_its_host(software, tmp_path, record_property):
    need(*software.tools)
    with serving(software(), tmp_path, PROFILE) as scenario:
        scenario.switch_over()
        record_property("outcome", outcome := scenario.cut_power())
        assert not outcome.lost


def locked(host):
    """Whether a rival on the server is refused the client's lock."""
    rival = f"import fcntl; fcntl.lockf(open('{Nfs.NUMBERS}', 'r+'), fcntl.LOCK_EX | fcntl.LOCK_NB)"
    return "BlockingIOError" in host.does(f'python3 -I -c "{rival}"')[1]


def test_an_nfs_client_keeps_its_lock_and_its_writes(tmp_path, record_property):
    need(*Nfs.tools)
    with serving(Nfs(), tmp_path, PROFILE) as scenario:
        scenario.switch_over()
        assert locked(scenario.owner())
        record_property("outcome", outcome := scenario.cut_power())
        assert outcome.lost == 0
        owner = scenario.owner()
        assert locked(owner)
        shown = owner.run("cd /proc/fs/nfsd; cat nfsv4leasetime nfsv4gracetime v4_end_grace")
        assert shown.split() == ["30", "90", "Y"]
