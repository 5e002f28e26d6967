"""Holders of a file system that change the whole kernel, and so need a machine of their own."""

import json
import shlex

import pytest

from holdfast.kinds.filesystem.section import FilesystemResource
from tests.hosts.host import machines, need
from tests.hosts.machine import WholeMachine

pytestmark = [pytest.mark.lab, pytest.mark.timeout(300)]
POINT = "/srv/held"
CONFIG = FilesystemResource(
    mountpoint=POINT, device="/dev/loop7", options="usrquota", stop_timeout=10.0
).commands()
ACCOUNTING = f"import ctypes; assert not ctypes.CDLL(None).acct(b'{POINT}/file')"
NFS = f"""exportfs -o rw,no_root_squash,no_subtree_check,fsid=0 127.0.0.1:{POINT}
    mount -t nfs -o soft,timeo=10,retrans=1,"""
RELEASED = {
    "swap": "mkswap file && swapon file",
    "accounting": f"python3 -c {shlex.quote(ACCOUNTING)}",
    "quota": "grep ' /srv/held .*usrquota' /proc/mounts",
    "rootless": "cd /; unshare --user --map-root-user --mount sleep 600 >/dev/null 2>&1 & "
    'until [ "$(cat /proc/$!/comm)" = sleep ]; do sleep 0.1; done',
    "nfs3": f"{NFS}vers=3,nolock 127.0.0.1:{POINT} /mnt && date >/mnt/new",
    "nfs4": f"{NFS}vers=4.1 127.0.0.1:/ /mnt && cd / && exec 5>/mnt/new && "
    "{ sleep 600 >/dev/null 2>&1 & }",
}
TARGET = "/sys/kernel/config/target/core/fileio_0/one"
NAMED = {
    "is built on /dev/loop6": (
        "losetup /dev/loop6 file && dmsetup create --noudevsync top --table '0 8 linear 7:6 0'",
        "dmsetup remove --noudevsync top",
    ),
    "is an interpreter": (
        "modprobe binfmt_misc; mount -t binfmt_misc none /proc/sys/fs/binfmt_misc; cp /bin/true . "
        f"&& echo ':one:E::one::{POINT}/true:F' >/proc/sys/fs/binfmt_misc/register",
        "echo -1 >/proc/sys/fs/binfmt_misc/one",
    ),
    "is a disk of the SCSI target": (
        "modprobe target_core_file; mount -t configfs none /sys/kernel/config; "
        f"mkdir -p {TARGET} && echo fd_dev_name={POINT}/file,fd_dev_size=4096 >{TARGET}/control "
        f"&& echo 1 >{TARGET}/enable",
        f"rmdir {TARGET}",
    ),
    "is frozen": ("fsfreeze --freeze .", "true"),
}


def program(verb):
    variables = [f"{key}={value}" for key, value in CONFIG.environment.items()]
    return shlex.join(["env", *variables, *CONFIG.probe[:-1], verb])


@pytest.fixture(scope="module")
def machine(tmp_path_factory):
    need("dmsetup", "rpc.nfsd", "mount.nfs")
    with machines(tmp_path_factory.mktemp("lab"), "alpha", kind=WholeMachine) as (made,):
        made.boot()
        made.run("""set -e; modprobe -a loop dm-mod nfsd quota_v2; mkdir -p /run/rpcbind
            mount -t nfsd nfsd /proc/fs/nfsd; echo 10 >/proc/fs/nfsd/nfsv4leasetime
            { rpcbind; rpc.mountd; rpc.nfsd --grace-time 10 4; } >/dev/console 2>&1""")
        yield made


@pytest.fixture
def host(machine):
    machine.run(f"""set -e; rm -f /run/disk; truncate --size 32M /run/disk
        mkfs.ext4 -q -O quota /run/disk; losetup /dev/loop7 /run/disk; {program("start")}
        dd if=/dev/zero of={POINT}/file bs=1M count=2; chmod 600 {POINT}/file""")
    yield machine
    machine.run("umount --lazy /mnt; losetup --detach /dev/loop7")


def predicted(host):
    return [one["text"] for one in json.loads(host.run(program("holders")))]


@pytest.mark.parametrize("way", RELEASED)
def test_a_stop_releases_it(host, way):
    host.run(f"cd {POINT} && {RELEASED[way]}")
    assert predicted(host) == []
    host.run(program("stop"))
    assert host.does(program("probe"))[0] == 7


@pytest.mark.parametrize("words", NAMED)
def test_it_is_named_before_the_stop_and_by_the_stop(host, words):
    hold, cure = NAMED[words]
    host.run(f"cd {POINT} && {hold}")
    assert [words in one for one in predicted(host)] == [True]
    if cure != "true":
        code, said = host.does(program("stop"))
        assert (code, words in said.splitlines()[-1]) == (1, True), said
    host.run(f"{cure} && {program('stop')}")
