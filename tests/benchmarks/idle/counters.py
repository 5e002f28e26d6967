"""What the kernel and nats-server have counted for the programs of one node."""

import contextlib
import json
import os
import time
from collections import Counter, defaultdict
from pathlib import Path

import msgspec

from holdfast.config.model import Bus
from holdfast.local import proctable
from tests.benchmarks.failover.contestant import SERVICE
from tests.benchmarks.failover.node.machine import Node

BYSTANDER = "sleep"
SUPERVISOR = "console.place"
"""Stands in for systemd, which neither contestant is charged with."""
_CPU_CLOCK_OF_PROCESS = 2


class Counters(msgspec.Struct, frozen=True, kw_only=True):
    """Totals since the start, by program; `memory` is the present value."""

    at: float
    seconds: dict[str, float]
    wakeups: dict[str, float]
    memory: dict[str, float]
    """Bytes, proportional: a page that several processes share is divided among them."""
    sent: dict[str, float]
    received: dict[str, float]
    packets: int
    """Sent and received on the cluster's network."""


def read(node: Node, *, bus: bool) -> Counters:
    """`bus`: the node has a nats-server, which is asked for its clients' messages."""
    seconds, wakeups, memory = (defaultdict[str, float](float) for _ in range(3))
    for pid, name in programs(node).items():
        with contextlib.suppress(OSError):  # a check that has ended counts for its parent
            seconds[name] += _seconds(pid)
            wakeups[name] += _wakeups(pid)
            memory[name] += _field(Path(f"/proc/{pid}/smaps_rollup"), "Pss:") * 1024
    at = time.monotonic()
    sent, received = _messages(node) if bus else ({}, {})
    return Counters(
        at=at,
        seconds=dict(seconds),
        wakeups=dict(wakeups),
        memory=dict(memory),
        sent=sent,
        received=received,
        packets=_packets(node),
    )


def programs(node: Node) -> dict[int, str]:
    """The cluster's own processes in a node, without the workload and the bystanders."""
    first = node.first()
    here = os.readlink(f"/proc/{first}/ns/pid")
    found = {}
    for pid in proctable.pids():
        with contextlib.suppress(OSError, IndexError):
            if pid != first and os.readlink(f"/proc/{pid}/ns/pid") == here:
                found[pid] = _name(proctable.arguments(pid))
    others = (BYSTANDER, SUPERVISOR, SERVICE.removeprefix("holdfast."))
    return {pid: name for pid, name in found.items() if name not in others}


def _name(arguments: list[str]) -> str:
    if "-m" in arguments:
        return arguments[arguments.index("-m") + 1].removeprefix("holdfast.")
    script = next((one for one in arguments if one.endswith(".py")), arguments[0])
    return Path(script).stem


def _seconds(pid: int) -> float:
    """Of all its threads, ended ones too, and of the children that it has waited for."""
    own = time.clock_gettime(~pid << 3 | _CPU_CLOCK_OF_PROCESS)  # as clock_getcpuclockid(3)
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2].split()
    return own + (int(fields[13]) + int(fields[14])) / os.sysconf("SC_CLK_TCK")


def _wakeups(pid: int) -> int:
    """Of the threads that live now."""
    total = 0
    for thread in Path(f"/proc/{pid}/task").iterdir():
        with contextlib.suppress(OSError):
            total += _field(thread / "status", "voluntary_ctxt_switches:")
    return total


def _field(file: Path, name: str) -> int:
    lines = file.read_text().splitlines()
    return next((int(line.split()[1]) for line in lines if line.startswith(name)), 0)


def _messages(node: Node) -> tuple[dict[str, float], dict[str, float]]:
    said = node.run("curl", "--silent", f"http://127.0.0.1:{Bus().monitor_port}/connz")
    sent, received = Counter[str](), Counter[str]()
    for client in json.loads(said)["connections"]:
        service = client.get("name", "").partition("@")[0]
        sent[service] += client["in_msgs"]
        received[service] += client["out_msgs"]
    return dict(sent), dict(received)


def _packets(node: Node) -> int:
    for line in Path(f"/proc/{node.first()}/net/dev").read_text().splitlines():
        name, _, rest = line.partition(":")
        if name.strip() == "lan":
            return int(rest.split()[1]) + int(rest.split()[9])
    raise LookupError(f"{node.name} has no interface lan")
