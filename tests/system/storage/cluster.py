"""Holdfast from the project's own folder: two hosts that are machines of the lab, and a witness.

The witness, and who looks at the cluster, are processes of this machine on the same network: a
third machine would only slow down the two that matter.
"""

import asyncio
import contextlib
import os
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import IO

from holdfast.client.connection import Unreachable, connect
from holdfast.client.leader import read_status
from holdfast.config.load import load
from holdfast.wire import StatusReply
from tests.hosts.machine import WholeMachine
from tests.support import lab

BIN = Path(sys.executable).parent
KEPT = "/var/lib/machine"
WITNESS = "witness"
HOST = ("bus", "failover_decider", "storage_replication", "recovery", "monitor")
READY_WITHIN = 240.0
ASK_AGAIN = 0.5
END_WITHIN = 15.0
_PLACE = """
export HOLDFAST_CONFIG={folder}/cluster.toml HOLDFAST_PLACE={place} HOLDFAST_STATE={kept}/state
export HOLDFAST_SECRETS={folder}/secrets/{place} PATH={bin}:$PATH
"""
_START = """
mkdir -p {kept}/state {kept}/log
for each in {services}; do
    case $each in
    bus) set -- nats-server -c {folder}/bus/{place}/nats.conf ;;
    *) set -- python -m holdfast.$each ;;
    esac
    setsid sh -c 'while :; do "$@"; sleep 0.2; done' sh "$@" </dev/null >>{kept}/log/$each 2>&1 &
done
"""


class Cluster:
    """`hosts` bear the names of the nodes. Use `running`."""

    def __init__(self, folder: Path, text: str, hosts: Sequence[WholeMachine]) -> None:
        self._folder, self._hosts = folder, hosts
        self._namespace = hosts[0].namespace
        file, secrets = folder / "cluster.toml", folder / "secrets"
        file.write_text(text)
        _holdfast("init", "--tls", "--config", file, "--out", secrets)
        stores = {one.name: f"{KEPT}/bus" for one in hosts} | {WITNESS: f"{folder}/{WITNESS}/bus"}
        for name, store in stores.items():
            given = ("--config", file, "--place", name, "--secrets", secrets / name)
            _holdfast("bus-config", *given, "--store", store, "--out", folder / "bus" / name)

    @classmethod
    @contextlib.contextmanager
    def running(cls, folder: Path, text: str, hosts: Sequence[WholeMachine]) -> Iterator[Cluster]:
        """Everything that runs on this machine has ended afterwards."""
        made = cls(folder, text, hosts)
        with contextlib.ExitStack() as ending:
            for argv in (
                ("nats-server", "-c", f"{folder}/bus/{WITNESS}/nats.conf"),
                ("python", "-m", "holdfast.failover_decider"),
            ):
                ending.enter_context(made._service(argv))
            made.lose_witness = ending.close
            made.start(*hosts)
            yield made

    def start(self, *hosts: WholeMachine) -> None:
        """Every service of these, which have booted."""
        for one in hosts:
            self._on(one, _START)

    def holdfast_on(self, host: WholeMachine, arguments: str) -> str:
        """`holdfast ...` as root there, without the operator's key."""
        return self._on(host, f"holdfast {arguments} || ! tail -n 30 {KEPT}/log/[rs]*")

    def _on(self, host: WholeMachine, script: str) -> str:
        given = {"folder": self._folder, "place": host.name, "kept": KEPT, "bin": BIN}
        script = (_PLACE + script).format(**given, services=" ".join(HOST))
        return host.run(script, within=READY_WITHIN)

    def holdfast(self, arguments: str, *, within: float = 60.0) -> tuple[int, str]:
        """`holdfast ...` as an operator: exit code, and what it said."""
        with lab.inside(self._namespace):
            done = subprocess.run(
                [BIN / "holdfast", *arguments.split()],
                env=self._environment(self._folder / "secrets"),
                capture_output=True,
                text=True,
                timeout=within,
                check=False,
            )
        return done.returncode, done.stdout + done.stderr

    def spawn(self, *arguments: str, stdout: IO[bytes] | int) -> subprocess.Popen[bytes]:
        """The same, without waiting for its end."""
        with lab.inside(self._namespace):
            return subprocess.Popen(
                [BIN / "holdfast", *arguments],
                env=self._environment(self._folder / "secrets"),
                stdout=stdout,
                stderr=subprocess.DEVNULL,
            )

    def until(self, wanted: Callable[[StatusReply], bool], what: str) -> StatusReply:
        """The first status that is as wanted."""
        with lab.inside(self._namespace):
            return asyncio.run(self._until(wanted, what))

    async def _until(self, wanted: Callable[[StatusReply], bool], what: str) -> StatusReply:
        """Over one connection: `holdfast status` in a loop takes a processor from the hosts."""
        deadline, status = time.monotonic() + READY_WITHIN, None
        file, secrets = load(self._folder / "cluster.toml"), self._folder / "secrets"
        bus = await connect(file, secrets, "operator", timeout=READY_WITHIN)
        try:
            while time.monotonic() < deadline:
                with contextlib.suppress(Unreachable):
                    if wanted(status := await read_status(bus)):
                        return status
                await asyncio.sleep(ASK_AGAIN)
        finally:
            await bus.close()
        raise AssertionError(f"not {what} within {READY_WITHIN:.0f} s: {status}\n{self.logs()}")

    def logs(self) -> str:
        """The last lines of all services of hosts that run."""
        return "\n".join(one.tail(f"{KEPT}/log/*") for one in self._hosts)

    def _environment(self, secrets: Path) -> Mapping[str, str]:
        return {
            "PATH": f"{BIN}:{os.environ['PATH']}",
            "COLUMNS": "200",
            "HOLDFAST_CONFIG": str(self._folder / "cluster.toml"),
            "HOLDFAST_PLACE": WITNESS,
            "HOLDFAST_STATE": str(self._folder / WITNESS / "state"),
            "HOLDFAST_SECRETS": str(secrets),
        }

    @contextlib.contextmanager
    def _service(self, argv: Sequence[str]) -> Iterator[None]:
        """One of the witness."""
        (self._folder / WITNESS / "state").mkdir(parents=True, exist_ok=True)
        log = self._folder / WITNESS / f"{argv[-1].rpartition('/')[2]}.log"
        with lab.inside(self._namespace), log.open("wb") as file:
            process = subprocess.Popen(
                [BIN / argv[0], *argv[1:]],
                env=self._environment(self._folder / "secrets" / WITNESS),
                stdin=subprocess.DEVNULL,
                stdout=file,
                stderr=subprocess.STDOUT,
            )
        try:
            yield
        finally:
            process.terminate()
            try:
                process.wait(END_WITHIN)
            except subprocess.TimeoutExpired:
                process.kill()
                process.wait()


def _holdfast(*arguments: str | Path) -> None:
    done = subprocess.run(
        [BIN / "holdfast", *arguments], capture_output=True, text=True, timeout=60, check=False
    )
    assert done.returncode == 0, done.stdout + done.stderr
