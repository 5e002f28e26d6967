"""The loads. Each takes a folder and the files behind it, and gives a rate."""

import contextlib
import json
import os
import re
import time

from tests.system.postgres.database import AS_POSTGRES, BIN
from tests.system.volumes.tools import run

SECONDS, MIB, SCALE = 4, 512, 10


@contextlib.contextmanager
def database(folder):
    """A PostgreSQL with its default settings, and pgbench's tables."""
    data = folder / "bench"
    pg_ctl = (*AS_POSTGRES, BIN / "pg_ctl", "-D", data)
    run("install", "-d", "-o", "postgres", data)
    run(*AS_POSTGRES, BIN / "initdb", "--no-sync", data)
    run(*pg_ctl, "-l", data / "log", "-o", f"-k {data} -h ''", "start")
    try:
        _pgbench(folder, "--initialize", f"--scale={SCALE}")
        run("sync", "-f", folder)
        yield
    finally:
        run(*pg_ctl, "-m", "immediate", "stop")


def _pgbench(folder, *options):
    return run(BIN / "pgbench", "-h", folder / "bench", "-U", "postgres", *options, "postgres")


def _transactions(clients):
    def load(folder, _):
        said = _pgbench(folder, "-nN", "-Mprepared", f"-c{clients}", f"-T{SECONDS}")
        return float(re.search(r"tps = (\S+)", said)[1])

    return load


def _fio(folder, options):
    fixed = f"--name=x --size={MIB}M --randrepeat=0 --output-format=json"
    said = run("fio", f"--filename={folder}/big", *f"{fixed} {options}".split())
    (job,) = json.loads(said)["jobs"]
    return job["read"]["iops"] + job["write"]["iops"]


def _bulk(folder, _):
    began = time.monotonic()
    _fio(folder, "--rw=write --bs=1M --end_fsync=1")
    return MIB / (time.monotonic() - began)


def _synced(folder, _):
    return _fio(folder, f"--rw=randwrite --fdatasync=1 --runtime={SECONDS}")


def _uncached(options):
    def load(folder, copies):
        for path in (folder / "big", *copies):
            with path.open("rb") as file:
                os.fsync(file)
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        return _fio(folder, f"{options} --runtime={SECONDS}")

    return load


LOADS = {
    "pgbench, 1 client": _transactions(1),
    "pgbench, 8 clients": _transactions(8),
    "a large file and fsync, MiB": _bulk,
    "4 KiB and fdatasync": _synced,
    "uncached random reads of 4 KiB, depth 32": _uncached(
        "--rw=randread --direct=1 --ioengine=libaio --iodepth=32"
    ),
    "uncached scan, MiB": _uncached("--rw=read --bs=1M"),
}
