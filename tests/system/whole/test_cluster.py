"""One cluster from the guide's installation to `unprotect`, under a client that commits.

Each test begins and ends with a healthy cluster, and works with whichever host is the owner.
"""

import sys

import pytest

from tests.hosts import firewall
from tests.support.debian import WHOLE
from tests.system.apps import software
from tests.system.apps.client import Client, lost
from tests.system.apps.site import opened
from tests.system.whole import hypervisor
from tests.system.whole.cluster import GROUP, HOME, LONG, Cluster, command

pytestmark = [
    pytest.mark.apps,
    pytest.mark.timeout(3600),
    pytest.mark.skipif(not WHOLE, reason="needs WHOLE=trixie or WHOLE=bookworm"),
]

FILE_STRESSORS = (
    "access copy-file dentry dir dirdeep fallocate fiemap filename flock fpunch fsize hdd iomix "
    "link lockf metamix mknod open readahead rename seek symlink utime xattr"
)
_SMALL = (
    "--copy-file-bytes 128M --fallocate-bytes 64M --fiemap-bytes 16M --hdd-bytes 32M "
    "--iomix-bytes 32M --readahead-bytes 16M --seek-size 16M"
)
LOADS = {
    "stress-ng": f"stress-ng --verify --timeout 3 --temp-path . {_SMALL} --sequential 1 "
    "--class filesystem,io --exclude $(stress-ng --stressors | tr ' ' '\\n' | "
    f"grep -vxF -e {' -e '.join(FILE_STRESSORS.split())} | paste -sd,)",
    "fio": "fio --minimal --size=64M --rw=randwrite --bsrange=4k-256k --verify=crc32c "
    "--verify_fatal=1 --name=synced --fsync=16 --name=direct --direct=1 --ioengine=libaio "
    "--iodepth=16 --name=mapped --ioengine=mmap --size=8M --end_fsync=1",
    "dbench": "dbench --directory=. --timelimit=20 --fsync 2",
}
"""Programs that check what they have written, and fail if a file system has misbehaved."""
DEATHS = {
    "data-path": "pkill -KILL -f 'holdfast.storage_replication.[d]ata_path'",
    "device": "nbd-client -d {device}",
}
DAMAGE_RECORD = f"""
systemctl stop holdfast-bus
block=$(ls /var/lib/holdfast-bus/jetstream/*/streams/KV_ha_volumes/msgs/*.blk | tail -n 1)
offset=$(grep -abo ha_volumes.{GROUP} "$block" | tail -n 1 | cut -d: -f1)
printf '\\0' | dd of="$block" bs=1 seek=$((offset + 50)) conv=notrunc status=none
"""
EXHAUST_MEMORY = """
kills() { grep oom_kill /proc/vmstat; }
before=$(kills)
# Many programs, because a user-mode kernel cannot map much memory for one.
hog='import time; room = b"x" * 2**27; print(flush=True); time.sleep(900) # hog'
while [ "$(kills)" = "$before" ]; do read < <(choom -n 500 -- python3 -c "$hog") || true; done
pkill -f '# ho[g]$'
"""
BESIDE_A_WRITER = f"""
until [ -e /run/enough ]; do dd if=/dev/zero of=large bs=1M count=300 status=none; done &
writer=$!
{EXHAUST_MEMORY}
touch /run/enough; wait $writer; rm /run/enough
"""


def refuses(cluster, start, place, port, more=""):
    """The guide's command refuses while the port is closed, and its cure is typed."""
    place.run(firewall.closing(port))
    code, said = cluster.site.alpha.does(f"{command('install.md', start)} {more}", within=LONG)
    assert code, said
    cluster.open_as_advised(place, port, said)


@pytest.fixture(scope="module")
def installed(tmp_path_factory):
    deb = software.deb(tmp_path_factory.mktemp("deb"))
    with opened(tmp_path_factory.mktemp("site"), archives=False) as site:
        cluster = Cluster(site)
        cluster.prepare()
        cluster.install_package(deb)
        cluster.init()
        refuses(cluster, "holdfast deploy --state", site.witness, 8476)
        cluster.deploy()
        with cluster.client.writing():
            refuses(cluster, "holdfast protect", site.beta, 7801, "--yes")
            cluster.protect()
            yield cluster


@pytest.fixture
def cluster(installed):
    installed.healthy()
    yield installed
    installed.site.save_journals(installed.site.folder)


def test_the_load_of_protect_has_cost_no_lease(cluster):
    assert not cluster.since(0, "lease_lost")
    threads = "ps -L -o ni= -p $(systemctl show --value -p MainPID holdfast@recovery)"
    loop, *others = cluster.type(threads).split()
    assert (loop, set(others)) == ("-10", {"0"})


def test_the_volume_is_on_the_kernels_nbd_driver_and_survives_signals(cluster):
    assert cluster.mount()[0].startswith("/dev/nbd")
    cluster.write_under_signals()


@pytest.mark.part(2)
def test_status_finds_the_services_port_closed_on_the_standby(cluster):
    with cluster.undisturbed("a closed port"):
        cluster.standby.run(firewall.closing(5432))
        cluster.site.desk.status(lambda now: any("5432" in line for line in now["wrong"]))
        cluster.open_as_advised(cluster.standby, 5432, cluster.site.holdfast("status", code=1))
        cluster.healthy()


@pytest.mark.part(2)
def test_a_switchover_and_a_rehearsal(cluster):
    with cluster.step("switchover"):
        cluster.type(f"holdfast switchover {GROUP}")
        cluster.await_takeover()
    cluster.healthy()
    with cluster.undisturbed("rehearsal"):
        assert "passed: " in cluster.type(f"holdfast rehearse {GROUP}")


def test_the_owner_loses_its_power(cluster):
    with cluster.step("power cut"):
        cluster.owner.cut_power()
        cluster.await_takeover()
    assert cluster.last("lease_revoked")["proof"] == "fenced_off"
    cluster.bring_back(cluster.standby)


@pytest.mark.part(1)
def test_the_owner_reboots(cluster):
    with cluster.step("reboot"):
        cluster.owner.shut_down(within=300)
        cluster.await_takeover()
    cluster.bring_back(cluster.standby)
    assert "database system was shut down at" in cluster.database_log().rpartition("starting P")[2]


@pytest.mark.part(2)
def test_a_blackout(cluster):
    site = cluster.site
    with cluster.step("blackout"):
        site.on_each(lambda place: place.cut_power(), site.places)
        site.on_each(lambda place: place.boot(), site.places)
        cluster.healthy()


@pytest.mark.part(2)
def test_the_volume_grows_while_it_is_in_use(cluster):
    def size():
        return int(cluster.owner.run(f"findmnt -nbo size {cluster.mount()[1]}"))

    before = size()
    with cluster.undisturbed("growth"):
        cluster.configure(lambda file: file["volumes"][GROUP].update(size="3GiB"))
        cluster.type(f"holdfast volume resize {GROUP}")
        cluster.site.until("the file system has grown", lambda: size() > before + (900 << 20))


@pytest.mark.part(2)
def test_a_snapshot_brings_a_dropped_table_back(cluster):
    cluster.sql("create table precious as select generate_series(1, 1000) n")
    with cluster.undisturbed("snapshot"):
        kept = cluster.client.promised()
        cluster.type(f"holdfast volume snapshot create {GROUP} before")
    cluster.sql("drop table precious")
    with cluster.step("restore"):
        cluster.type(f"holdfast volume restore {GROUP} --snapshot before --yes")
        cluster.client.excuse(cluster.client.promised() - kept)
    assert cluster.sql("select sum(n) from precious") == "500500"
    cluster.type(f"holdfast volume snapshot delete {GROUP} before")


@pytest.mark.part(3)
@pytest.mark.parametrize("program", LOADS)
def test_the_volume_bears_what_the_plain_disk_bears(cluster, program):
    def run_in(folder):
        load = f"systemd-run --scope --quiet {LOADS[program]}"  # README.md says why
        script = f"mkdir {folder}/load; cd {folder}/load; {load}; rm -r {folder}/load"
        cluster.type(script, cluster.owner)

    with cluster.undisturbed(f"{program} on the plain disk"):
        run_in("/var/tmp")
    with cluster.undisturbed(f"{program} on the volume"):
        run_in(cluster.mount()[1])
    assert "EXT4-fs error" not in cluster.owner.console
    cluster.healthy()
    cluster.type(f"holdfast volume verify {GROUP} --wait")


@pytest.mark.part(3)
def test_the_owner_runs_out_of_memory(cluster):
    """Programs take memory until the kernel kills one of them. Pulses can be late before that."""
    with cluster.undisturbed("memory pressure", may_stall=True):
        cluster.type(EXHAUST_MEMORY, cluster.owner)
    assert "Out of memory: Killed process" in cluster.owner.console


@pytest.mark.part(3)
def test_no_commit_is_lost_if_memory_runs_out_while_the_volume_has_a_backlog(cluster):
    """The host may stall and be fenced, as docs/volumes.md says."""
    owner, folder = cluster.owner, cluster.mount()[1]
    with cluster.step("memory pressure beside a writer"):
        code, said = owner.does(f"cd {folder}\n{BESIDE_A_WRITER}", within=900)
        assert not code or cluster.site.switched_off == [owner.name], said
        if code:
            sys.stdout.write(f"{cluster.site.switched_off.pop()} has stalled, and was fenced\n")
            cluster.await_takeover()
            owner.boot()
        cluster.healthy()
    cluster.owner.run(f"rm -f {folder}/large")


@pytest.mark.part(2)
@pytest.mark.parametrize("part", DEATHS)
def test_dead_storage_is_named_and_mounted_again(cluster, part):
    before, owner = len(cluster.events()), cluster.owner
    with cluster.step(f"the {part} dies"):
        owner.run(DEATHS[part].format(device=cluster.mount()[0]))
        cluster.site.until("a recovery", lambda: cluster.since(before, "recovery_succeeded"))
        cluster.healthy()
    causes = [found["cause"] for found in cluster.since(before, "cause_diagnosed")]
    restarted = [found["resource"] for found in cluster.since(before, "recovery_started")]
    assert (causes[0], restarted, cluster.owner) == ("filesystem_failed", ["filesystem"], owner)
    # After its start, the database can really wait for the only processor. README.md says why.
    assert set(causes[1:]) <= {"noisy_neighbour"}
    assert "kernel-nbd" not in cluster.site.holdfast("status")


@pytest.mark.part(3)
def test_replace_cures_a_damaged_record_of_the_witness(cluster):
    site, cure = cluster.site, "holdfast replace witness"
    with cluster.undisturbed("a damaged record"):
        site.witness.run(DAMAGE_RECORD)
        site.witness.shut_down(within=300)
        site.witness.boot()
        site.desk.status(lambda now: any(f"`{cure}`" in line for line in now["wrong"]))
        assert "has a new store" in cluster.type(f"{cure} --state {HOME} --yes")
        cluster.healthy()


@pytest.mark.part(2)
def test_a_paused_owner_is_destroyed_by_fence_virsh(cluster):
    site = cluster.site
    with (
        hypervisor.hosting(site.folder / "hypervisor", site.hosts, site.places) as stand_in,
        cluster.fenced_by(stand_in.device),
    ):
        with cluster.step("pause, with fence_virsh"), stand_in.paused(cluster.owner):
            cluster.await_takeover()
            assert not cluster.standby.powered
        assert stand_in.virsh("domstate", cluster.standby.name) == "shut off"
        stand_in.virsh("start", cluster.standby.name)
        cluster.bring_back(cluster.standby)


@pytest.fixture(scope="module")
def watched(installed):
    """From here on, the hosts have a watchdog and no fence device."""

    def change(file):
        for node in file["nodes"].values():
            node.update(fence=[], watchdog={"device": "/dev/watchdog"}, never_paused=True)

    installed.configure(change)


@pytest.mark.part(1)
def test_a_frozen_owner_is_reset_by_its_watchdog(cluster, watched):
    frozen, before = cluster.owner, cluster.owner.restarts
    with cluster.step("freeze"):
        frozen.run("echo 1 >/sys/fs/cgroup/system.slice/cgroup.freeze")
        cluster.await_takeover()
        assert frozen.restarts == before + 1
    assert cluster.last("lease_revoked")["proof"] == "watchdog_expired"
    frozen.cut_power()  # a user-mode kernel can crash when it restarts from an interrupt
    cluster.bring_back(frozen)


@pytest.mark.part(3)
def test_an_owner_that_was_paused_despite_never_paused_wakes_but_commits_nothing(cluster, watched):
    """The group runs twice, as the manual warns. A client of the old owner gets no promise."""
    old = cluster.owner
    stray = Client(type(cluster.application)(), old.address(), first=1_000_000)
    with cluster.step("pause, with the watchdog alone"), stray.writing():
        cluster.site.until("a commit at the host's own address", stray.count)
        with old.paused():
            cluster.await_takeover()
            acknowledged = stray.count()
        cluster.site.until(
            "the old owner has given the address up",
            lambda: old.does(f"ip address | grep -w {cluster.address}")[0] == 1,
            within=120,
        )
        assert stray.count() <= acknowledged + 1  # one answer may have been on its way
    promised = stray.promised()
    assert not lost(promised, cluster.application.read(cluster.address, None, promised))
    cluster.bring_back(old)


@pytest.mark.part(2)
def test_unprotect_leaves_a_database_that_survives_a_reboot(cluster):
    with cluster.step("unprotect"):
        cluster.client.address = cluster.owner.address()
        cluster.type(f"holdfast unprotect {GROUP} --yes", cluster.owner)
    cluster.reboot()
