"""The kind `folders` and other programs that write to a folder during its move."""

import contextlib
import ctypes
import errno
import mmap
import os
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path

import pytest

from holdfast.kinds.folders import copying, inspecting, measuring
from tests.support.waiting import wait_for
from tests.system.volumes.test_folders import node as node
from tests.system.volumes.tools import need, need_devices, run

pytestmark = pytest.mark.volumes


@contextlib.contextmanager
def elsewhere(script, *arguments, propagation="private"):
    """A shell in a mount namespace of its own, which has run the script and then obeys stdin."""
    argv = ["unshare", "-m", f"--propagation={propagation}", "sh", "-es", *arguments]
    pipe = subprocess.PIPE
    with subprocess.Popen(argv, stdin=pipe, stdout=pipe, cwd="/", bufsize=0) as shell:
        try:
            shell.stdin.write(f"{script}; echo ready\n".encode())
            assert shell.stdout.readline() == b"ready\n"
            yield shell
        finally:
            shell.kill()


def test_a_bound_parent_is_refused_unless_it_gets_the_mount(node, tmp_path):
    node.write("data")
    (bound := tmp_path / "bound").mkdir()
    with elsewhere('mount --bind "$1" "$2"', node.disk, bound) as shell:
        plan = measuring.measure(node.task.paths, [], follow=False).problems
        side, problem = node.move()
        assert (side, problem in plan) == ("local", True)
        assert f"is mounted at {bound} for sh (process {shell.pid}" in problem
    with elsewhere('mount --bind -o ro "$1" "$2"; cd "$2/log"', node.disk, bound):
        assert inspecting.writers(node.task.paths) == []

    run("mount", "--make-shared", node.disk)
    with elsewhere('mount --bind "$1" "$2"', node.disk, bound, propagation="slave") as shell:
        assert not [one for one in inspecting.writers(node.task.paths) if str(bound) in one]
        run("mount", "--bind", node.store, node.log)
        shell.communicate(b'touch "$2/log/late"\n', timeout=60)
    assert (node.store / "late").exists()


def test_a_folder_that_an_overlay_numbers_anew_has_not_changed(tmp_path):
    need_devices()
    for name in ("lower", "upper", "root"):
        (tmp_path / name).mkdir()
    upper, root = tmp_path / "upper", tmp_path / "root"
    layers = f"lowerdir={tmp_path}/lower,upperdir={upper}/files,workdir={upper}/work,xino=off"
    script = (
        f'mount -t tmpfs none "$1"; mkdir "$1/files" "$1/work"; mount -t overlay -o {layers} o "$2"'
    )
    with elsewhere(script, upper, root) as shell:
        seen = Path(f"/proc/{shell.pid}/root{root}")
        (seen / "base").mkdir()
        number, before = (seen / "base").stat().st_ino, copying.scan([str(seen)], set())
        run("nsenter", f"--mount=/proc/{shell.pid}/ns/mnt", "mount", "-o", "remount", root)
        assert (seen / "base").stat().st_ino != number
        assert copying.scan([str(seen)], set()).signatures == before.signatures


def test_a_file_is_known_under_any_name(node, tmp_path):
    def used():
        return [
            one.split(": ")[0].split(" uses ")[1] for one in inspecting.writers([str(node.log)])
        ]

    node.write("data")
    file, twin, bound = node.log / "file", node.disk / "twin", tmp_path / "bound"
    os.link(file, twin)
    with twin.open("rb"), (node.data / "file").open("ab"):
        assert used() == []
    with twin.open("ab"):
        assert used() == [str(file)]
    bound.mkdir()
    script = 'mount --bind "$1" "$2"; exec 3>>"$2/log/file"; umount --lazy "$2"'
    with elsewhere(script, node.disk, bound):
        assert used() == [str(file)]
    with twin.open("r+b") as opened:
        # Not by `mmap.mmap`, which keeps a descriptor.
        libc = ctypes.CDLL(None)
        libc.mmap.restype, size = ctypes.c_void_p, ctypes.c_size_t(4)
        page = libc.mmap(None, size, mmap.PROT_WRITE, mmap.MAP_SHARED, opened.fileno(), None)
    try:
        assert used() == [str(file)]
    finally:
        libc.munmap(ctypes.c_void_p(page), size)


def test_a_dead_server_does_not_hold_up_the_search(node, tmp_path):
    need_devices("/dev/fuse")
    need("nbdfuse", "nbdkit")
    (far := tmp_path / "far").mkdir()
    argv = ["nbdfuse", far / "file", "--command", "nbdkit", "-s", "memory", "1M"]
    program = "import sys; from holdfast.kinds.folders.inspecting import *; writers(sys.argv[1:])"
    with subprocess.Popen(argv) as server:
        try:
            wait_for(far.is_mount, f"{far} is mounted", 60)
            with (
                elsewhere('cd "$1"; exec 3<>file; umount --lazy "$1"', far),
                (far / "file").open("r+b"),
            ):
                server.send_signal(signal.SIGSTOP)
                try:
                    subprocess.run(
                        [sys.executable, "-c", program, node.log], timeout=60, check=True
                    )
                finally:
                    server.send_signal(signal.SIGCONT)
        finally:
            server.kill()


@pytest.mark.parametrize("error", ["ENOENT", "EIO"])
def test_a_live_pass_accepts_only_files_that_vanish(node, tmp_path, monkeypatch, error):
    need("strace")
    node.write("data")
    # As if the file had vanished between rsync's lstat and its llistxattr.
    inject = f"-o /dev/null -e trace=llistxattr -e inject=llistxattr:error={error}:when=2"
    (tmp_path / "rsync").write_text(f'#!/bin/sh\nexec strace {inject} {shutil.which("rsync")} "$@"')
    (tmp_path / "rsync").chmod(0o755)
    with monkeypatch.context() as patched:
        patched.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
        with pytest.raises(copying.Incomplete) if error == "EIO" else contextlib.nullcontext():
            node.copy()
        assert "llistxattr" in node.move()[1]
    assert (node.move(), node.read()) == (("volume", ""), {"data"})


def test_a_writer_whose_main_thread_has_ended_is_found(node):
    script = """if 1:
        import ctypes, sys, threading
        file = open(sys.argv[1], "w")
        threading.Thread(target=sys.stdin.read).start()
        ctypes.CDLL(None).pthread_exit(0)"""
    argv = [sys.executable, "-c", script, node.log / "late"]
    with subprocess.Popen(argv, stdin=subprocess.PIPE) as writer:
        deadline = time.monotonic() + 60
        while ") Z " not in Path(f"/proc/{writer.pid}/stat").read_text():
            assert time.monotonic() < deadline
            time.sleep(0.05)
        assert f"process {writer.pid}" in str(inspecting.writers([str(node.log)]))


def test_a_search_that_lacks_descriptors_has_not_found_nobody(node, monkeypatch):
    def listdir(path, real=os.listdir):
        if str(path).endswith("/fd"):
            raise OSError(errno.ENFILE, "too many open files")
        return real(path)

    monkeypatch.setattr(os, "listdir", listdir)
    with pytest.raises(OSError, match="too many"):
        inspecting.writers([str(node.log)])
    monkeypatch.undo()
