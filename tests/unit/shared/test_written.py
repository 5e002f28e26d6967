"""Which files a service writes, and which of them are evidently logs or caches."""

import contextlib
import os
import subprocess
import sys
import tempfile
import time
from functools import partial

import pytest

from holdfast.local import rights, written

needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
PIPES = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
TEXT, BINARY = b"started\n", b"\xfebin\0\0"


@pytest.fixture
def disk(tmp_path, monkeypatch):
    """A folder that counts as an ordinary one, although it may lie in /tmp."""
    monkeypatch.setattr(written, "CACHES", ())
    monkeypatch.setattr(written, "_MEMORY", ())
    monkeypatch.setattr(written, "walk", partial(written.walk, top=str(tmp_path)))
    return tmp_path


@pytest.mark.parametrize(
    ("path", "content", "nature"),
    [
        ("/var/log/mysql/error.log", TEXT, "log"),
        ("/var/log/mysql/error.log", b"", "log"),
        ("/var/log/mysql/error.log", TEXT + bytes(900) + b"started after a power cut\n", "log"),
        ("/var/log/mysql/ib_logfile0", bytes(4095) + b"\n", "data"),
        ("/var/log/mysql/ib_logfile0", b"\1\0a record with a line of text\n", "data"),
        ("/var/log/samba/log.smbd", TEXT, "log"),
        ("/var/log/nginx/access.log.2.gz", BINARY, "log"),
        ("/opt/shop/logs/catalina.out", TEXT, "log"),
        ("/var/log/mysql/mysql-bin.000001", BINARY, "data"),
        ("/var/log/mysql/binlog.000001", BINARY, "data"),
        ("/var/log/mysql/mysql-bin.index", TEXT, "data"),
        ("/var/log/redis/appendonly.aof", TEXT, "data"),
        ("/srv/kafka/logs/0000.log", BINARY, "data"),
        ("/srv/kafka/logs/0000.log", b"", "data"),
        ("/srv/shop/orders.log", TEXT, "data"),
        ("/var/cache/nginx/1f", BINARY, "cache"),
        ("/srv/shop/cache/page", TEXT, "cache"),
        ("/srv/shop/server.pid", TEXT, "cache"),
        ("/var/lib/postgresql/.psql_history", TEXT, "cache"),
        ("/var/lib/cachet/db", BINARY, "data"),
    ],
)
def test_only_text_is_evidently_a_log(path, content, nature):
    assert written.nature_of(path, lambda: content) == nature


def test_a_log_stays_one_if_its_writer_closes_it_meanwhile(disk, monkeypatch):
    (disk / "log").mkdir()
    on_host = written._on_host
    with (disk / "log/server.log").open("wb", buffering=0) as log:
        log.write(TEXT)

        def closing(inside, *more):
            if inside == log.name:
                log.close()
            return on_host(inside, *more)

        monkeypatch.setattr(written, "_on_host", closing)
        found = written.of_processes([os.getpid()])
    assert [one.nature for one in found if one.path == log.name] == ["log"]


def test_files_that_are_open_for_writing_are_found(disk):
    (disk / "log").mkdir()
    modes = {
        "db": "r+b",
        "log/server.log": "ab",
        "log/journal.log": "ab",
        "read": "rb",
        "gone": "ab",
    }
    with contextlib.ExitStack() as opened:
        for name, mode in modes.items():
            (disk / name).write_bytes(TEXT if "server" in name else BINARY)
            opened.enter_context((disk / name).open(mode))
        (disk / "gone").unlink()
        found = written.of_processes([os.getpid(), 1 << 22])
    ours = {one.path.removeprefix(f"{disk}/"): one.nature for one in found if str(disk) in one.path}
    assert ours == {"db": "data", "log/journal.log": "data", "log/server.log": "log"}


@needs_root
def test_a_file_that_is_only_mapped_is_found(disk):
    (disk / "db").write_bytes(BINARY)
    script = (
        "import mmap, os, sys; mapped = mmap.mmap(os.open(sys.argv[1], os.O_RDWR), 0); "
        "os.closerange(3, 100); print(flush=True); sys.stdin.read()"
    )
    with subprocess.Popen([sys.executable, "-c", script, disk / "db"], **PIPES) as service:
        assert service.stdout.readline()
        assert [one.path for one in written.of_processes([service.pid])] == [str(disk / "db")]


@needs_root
def test_a_file_behind_a_bind_mount_has_its_path_on_the_host():
    script = 'mount -t tmpfs t /mnt; mkdir /mnt/data; mount --bind "$0" /mnt/data; cd /mnt/data; '
    script += "exec 3>>/mnt/data/db 4>/mnt/private; echo; exec cat"
    command = ["unshare", "--mount", "sh", "-ec", script]
    with (
        tempfile.TemporaryDirectory(dir="/var/tmp") as folder,  # /tmp may be in memory
        subprocess.Popen([*command, folder], cwd="/", **PIPES) as service,
    ):
        assert service.stdout.readline()
        found = written.of_processes([service.pid])
        assert found == [written.Written(f"{folder}/db", "data", "/mnt/data/db")]
        assert written.working_folder(service.pid) == ("/mnt/data", folder)


@needs_root
def test_old_files_are_found_behind_an_acl_and_among_shared_software(disk, monkeypatch):
    monkeypatch.setattr(written, "SHARE", f"{disk}/share")
    assert written.is_searched("/usr/share/nginx/html/uploads")
    for name in ("granted", "closed", "share"):
        (disk / name).mkdir(0o755 if name == "share" else 0o710)
        (disk / name / "file").write_bytes(BINARY)
        os.chown(disk / name / "file", 471, 0)
    acl = ((0x01, "", 7), (0x02, 471, 1), (0x04, "", 0), (0x10, "", 1), (0x20, "", 0))
    rights.apply(f"{disk}/granted", rights.Rights("root", "root", 0o710, acl))
    found = {one.path for one in written.search({471}).files}
    assert found == {f"{disk}/granted/file", f"{disk}/share/file"}


def test_recent_files_of_a_user_are_found_once_for_each_folder(disk):
    names = ("uploads/a", "uploads/b", "old/a", "moved/a", "db.before-holdfast/a", "logs/a.log")
    for name in names:
        (disk / name).parent.mkdir(exist_ok=True)
        (disk / name).write_bytes(TEXT)
    os.utime(disk / "old/a", (1, 1))
    (disk / "link").symlink_to("moved")
    search = partial(written.search, since=time.time() - 3600, skip=[str(disk / "moved")])

    scan = search([os.geteuid()])
    found = {(os.path.dirname(one.path), one.nature) for one in scan.files}
    assert (len(scan.files), scan.stopped_in) == (2, "")
    assert found == {(str(disk / "uploads"), "data"), (str(disk / "logs"), "log")}
    assert search([os.geteuid() + 1]).files == []
    assert search([os.geteuid()], within=-1.0).stopped_in
