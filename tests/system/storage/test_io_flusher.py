"""The processes behind a volume's device tell the kernel so. That needs CAP_SYS_RESOURCE."""

import pytest

from tests.hosts.host import machines, need
from tests.hosts.machine import WholeMachine
from tests.system.storage.cluster import BIN
from tests.system.storage.storages import BACKING, local_disk

pytestmark = [pytest.mark.lab, pytest.mark.timeout(300)]
IO_FLUSHER = 0x80000 | 0x100000
"""PF_MEMALLOC_NOIO and PF_LOCAL_THROTTLE of linux/sched.h."""
ATTACH = """
from holdfast.kinds.volume.attaching import attachments, file
uri = "nbd+unix:///v?socket=/run/v.sock"
print(file.attach(attachments.Attachment(volume="v", how="file", path="/run/v", uri=uri)).pid)
"""


def test_every_thread_of_the_data_path_and_of_nbdfuse_is_an_io_flusher(tmp_path):
    need("nbdfuse", "fusermount3")
    with machines(tmp_path, "alpha", kind=WholeMachine) as (host,):
        host.boot()
        serve = "holdfast.storage_replication.data_path --volume v --file /v.raw --unix /run/v.sock"
        host.run("modprobe fuse && truncate --size 4M /v.raw")
        data_path = host.run(f"{BIN}/python -m {serve} >/dev/console 2>&1 & echo $!")
        host.run("until [ -S /run/v.sock ]; do sleep 0.1; done")
        nbdfuse = host.run(f"{BIN}/python -c '{ATTACH}'")
        host.run("date | dd of=/run/v conv=notrunc,fsync")
        for pid in (data_path, nbdfuse):
            flags = host.run(f"cut -d ' ' -f 9 /proc/{int(pid)}/task/*/stat").split()
            assert len(flags) > 1
            assert {int(one) & IO_FLUSHER for one in flags} == {IO_FLUSHER}


def test_a_disk_that_hangs_in_io_uring_stops_no_other_request(tmp_path):
    need("dmsetup", "qemu-io")
    serve = f"holdfast.storage_replication.data_path --volume v --file {BACKING} --unix /run/v.sock"
    client = "qemu-io -f raw -t writeback 'nbd+unix:///v?socket=/run/v.sock'"
    with machines(tmp_path, "alpha", kind=WholeMachine) as (host,):
        host.boot()
        local_disk(host)
        host.run(f"{BIN}/python -m {serve} >/dev/console 2>&1 &")
        host.run("until [ -S /run/v.sock ]; do sleep 0.1; done")
        host.run(f"{client} -c 'write -P 1 0 4k' && dmsetup suspend --noudevsync --nolockfs orders")
        host.run(
            f"({client} -c 'write -P 2 0 4k' -c flush; echo $? >/run/flushed) >/dev/null 2>&1 &"
        )
        host.run("until ps -eLo stat,comm | grep -q '^D.* iou-wrk'; do sleep 0.1; done")
        host.run(f"{client} -r -c 'read -P 2 0 4k' && test ! -e /run/flushed")
        host.run(
            "dmsetup resume --noudevsync orders; until [ -s /run/flushed ]; do sleep 0.1; done"
        )
        assert host.run("cat /run/flushed") == "0\n"
