"""`python -m tests.benchmarks.observer [--runs N] [--out FOLDER]`; needs root."""

import argparse
import contextlib
import re
import statistics
import subprocess
import sys
import tempfile
import time
from datetime import UTC, datetime
from pathlib import Path

from holdfast.local import cgroup, listeners, written
from holdfast.local.observer import Observer, Watch
from holdfast.recovery.shell.readiness.written_data import REVIEW_EVERY
from tests.benchmarks.machine import facts
from tests.support.debian import POSTGRESQL
from tests.support.nats import free_ports

PAIRS_PER_RUN, WARM_UP = 40, 12.0
AS_POSTGRES = f"setpriv --reuid postgres /usr/lib/postgresql/{POSTGRESQL}/bin"
NGINX = """daemon off; pid pid; events {{}}
http {{ access_log off; server {{ listen 127.0.0.1:{port}; root .; dav_methods PUT; }} }}"""
PAGE = """\
# The cost of observing a service
<!-- Written by `make bench WHAT=observer`. -->

Each server runs at its highest rate for four clients, in {pairs} pairs of short turns
with and without [recovery's observer](../storage.md#data-that-stays-on-a-node), in alternating
order. Its files lie on the observed disk, which is the worse case: files on a volume make no
events. The loss is the mean over the pairs, with two standard errors. The last column is the part
of one processor that listing the server's open files takes in addition.

The figures are those of a lasting load, after 12 s of it. Until then the observer may use a
second of processor time that it has saved up, so a short burst of new files costs more.

| load | requests a second | loss | listing |
|---|---|---|---|
{rows}

Taken on {taken}. Machine: {machine}.
"""


def main():
    parser = argparse.ArgumentParser(prog="tests.benchmarks.observer")
    parser.add_argument("--runs", type=int, default=5, help=f"of {PAIRS_PER_RUN} pairs each (5)")
    parser.add_argument("--out", type=Path, default=Path("docs/benchmarks"))
    options = parser.parse_args()
    machine = "; ".join(f"{name} {value}" for name, value in facts().items())
    pairs, observer, rows = PAIRS_PER_RUN * max(1, options.runs), Observer(), []
    (port,) = free_ports(1)
    pgbench = f"{AS_POSTGRES}/pgbench -h 127.0.0.1 -p {port} -n"
    ab, url = "ab -k -c 4", f"http://127.0.0.1:{port}"
    with tempfile.TemporaryDirectory(dir="/srv") as folder, contextlib.chdir(folder):
        Path(folder).chmod(0o777)
        Path("page").write_text(NGINX.format(port=port))
        _run(f"{AS_POSTGRES}/initdb --no-sync data")
        with _serving(f"{AS_POSTGRES}/postgres -D data -F -p {port} -k {folder}") as watch:
            _run(f"{pgbench} -i -s 4")
            rows.append(
                _row("PostgreSQL, pgbench", f"{pgbench} -c 4 -t 80", observer, watch, pairs)
            )
        with _serving(f"nginx -p {folder} -c page") as watch:
            for title, client in {
                "nginx, which reads a file for each request": f"{ab} -n 4000 {url}/page",
                "nginx, which writes a file for each request": f"{ab} -n 400 -u page {url}/new",
            }.items():
                rows.append(_row(title, client, observer, watch, pairs))
            assert f"{folder}/new" in watch.take_data(), observer.problem
    taken = datetime.now(UTC).strftime("%Y-%m-%d")
    page = PAGE.format(pairs=pairs, rows="\n".join(rows), taken=taken, machine=machine)
    options.out.mkdir(parents=True, exist_ok=True)
    (options.out / "observer.md").write_text(page)
    sys.stdout.write(page)


def _run(command):
    done = subprocess.run(command.split(), check=True, capture_output=True, text=True, timeout=120)
    return done.stdout


@contextlib.contextmanager
def _serving(command):
    group, deadline = cgroup.of(str(Path.cwd()), "server"), time.monotonic() + 60
    argv = ["sh", "-c", f"read _; exec {command} 2>/dev/null"]
    with subprocess.Popen(argv, stdin=subprocess.PIPE) as server:
        try:
            group.enter(server.pid)
            server.stdin.close()
            while len(group.pids()) < 2 or not listeners.of_processes(group.pids()):
                assert time.monotonic() < deadline, f"{command} does not start"
                time.sleep(0.5)
            yield Watch([group])
        finally:
            server.terminate()
    group.remove()


def _row(title, client, observer, watch, pairs):
    rates, warm = {False: [], True: []}, time.monotonic() + WARM_UP
    observer.watches = {("", ""): watch}
    observer.refresh()
    while time.monotonic() < warm:
        _run(client)
    for pair in range(pairs):
        for observed in (False, True) if pair % 2 else (True, False):
            observer.watches = {("", ""): watch} if observed else {}
            observer.refresh()
            rate = re.search(r"(?:tps =|Requests per second:) +([\d.]+)", _run(client))
            rates[observed].append(float(rate[1]))
    plain = statistics.mean(rates[False])
    losses = [
        100 * (without - under) / plain for without, under in zip(*rates.values(), strict=True)
    ]
    loss, error = statistics.mean(losses), 2 * statistics.stdev(losses) / pairs**0.5
    began = time.thread_time()
    written.of_processes(watch.pids())
    listing = 100 * (time.thread_time() - began) / REVIEW_EVERY
    return f"| {title} | {plain:,.0f} | {loss:.1f} % ± {error:.1f} | {listing:.2f} % |"


if __name__ == "__main__":
    main()
