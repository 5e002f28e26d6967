"""A real PostgreSQL that `su` starts: all of it is held, whatever becomes of `su`."""

import contextlib
import os
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from holdfast.local import cgroup
from tests.support.debian import POSTGRESQL
from tests.support.program import Resource, open_folder
from tests.support.waiting import gone, until

BIN = Path(f"/usr/lib/postgresql/{POSTGRESQL}/bin")
WRITES = "create table t as select generate_series(1, 1000000000) g"

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(os.geteuid() != 0, reason="needs root: su"),
    pytest.mark.skipif(not BIN.exists(), reason=f"needs Debian's postgresql-{POSTGRESQL}"),
]


def as_postgres(*command: str) -> list[str]:
    """The command, run by PostgreSQL's user."""
    return ["setpriv", "--reuid=postgres", "--regid=postgres", "--init-groups", *command]


def of_database(data: Path) -> list[int]:
    """Every process that works in this data directory."""
    found = []
    for cwd in Path("/proc").glob("[0-9]*/cwd"):
        try:
            if cwd.readlink() == data:
                found.append(int(cwd.parent.name))
        except OSError:
            continue
    return found


def size(data: Path) -> int:
    """Bytes of its tables."""
    total = 0
    for file in (data / "base").glob("*/*"):
        with contextlib.suppress(FileNotFoundError):  # a new backend renames its cache file
            total += file.stat().st_size
    return total


@pytest.fixture
def data() -> Iterator[Path]:
    """A data directory, without a server at the end."""
    with open_folder() as folder:
        made = folder / "data"
        initdb = as_postgres(str(BIN / "initdb"), "--no-sync", "--auth=trust", "-D", str(made))
        subprocess.run(initdb, check=True, capture_output=True, timeout=60, cwd="/")
        yield made
        for pid in of_database(made):
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)


@pytest.mark.parametrize("groups", [True, False], ids=["cgroup", "no cgroup"])
async def test_none_of_it_writes_on_when_su_was_killed(
    groups: bool, data: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    if not groups:
        monkeypatch.setattr(cgroup, "of", lambda *_: cgroup.nowhere())
    server = f"exec {BIN}/postgres -D {data} -k {data} -c listen_addresses="
    database = Resource(tmp_path, f"exec su - postgres -c '{server}'", timeout=2.0)
    su = await database.start()
    ask = [str(BIN / "psql"), "-h", str(data), "-U", "postgres", "-c"]
    ready = [str(BIN / "pg_isready"), "-q", "-h", str(data)]
    await until(lambda: subprocess.run(ready, check=False).returncode == 0, within=30.0)
    client = subprocess.Popen([*ask, WRITES], stderr=subprocess.DEVNULL)  # noqa: ASYNC220
    try:
        before = size(data)
        await until(lambda: size(data) > before + 1_000_000, within=30.0, what="it writes")
        assert len(of_database(data)) >= 7
        database.follower.poll()
        os.kill(su, signal.SIGKILL)
        await until(lambda: gone(su))
        assert len(of_database(data)) >= 7, "none of them ends with su"
        assert (await database.kind.stop(database.action("stop"))).found
        assert of_database(data) == []
    finally:
        client.kill()
        client.wait()
