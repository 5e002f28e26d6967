"""The page about a measurement. Pure: it says what was seen, whatever that is."""

from collections.abc import Iterator, Sequence
from statistics import median

from tests.benchmarks.failover.results import (
    APPLICATION,
    HOST,
    PHASES,
    WITH_HAPROXY,
    Measurement,
    Result,
    Summary,
    percentile,
    ratio,
    summary,
)

PEER = "pacemaker"
SLOW = "-slow-device"
WITHOUT_PEER = "holdfast-postgres"
HEADINGS = {
    HOST: "Power cut of the host → the service answers elsewhere",
    APPLICATION: "Kill of the service's process → the service answers again",
}
_INTRODUCTION = """\
# Failover compared with Pacemaker and keepalived

Made by `make bench WHAT=failover`, from the data in [failover.json](failover.json); do not edit.
Times are in seconds, from one machine; those of phases are medians. Only their ratios carry over to
other hardware.

![The outage after each power cut of a host, by contestant](failover.svg)
"""
_METHOD = """\
## How it is measured
- A node is a set of namespaces (network, mounts, processes, shared memory, host name) with a disk
  of its own. A *power cut* drops every frame to and from it and then kills all of its processes at
  once: no connection is closed, no link goes down.
- Each product runs the same service, the ledger, on hosts alpha and beta with one shared journal;
  a third node only votes. An observer asks it every 10 ms, with a deadline of 0.2 s, from a network
  of its own. The outage lasts from just before the fault to the first answer of another process.
- All fencing uses the same agent and the same power switch, which answers at once. It reports
  a host whose power was cut as off, as a hypervisor, a PDU or a blade chassis would.
  A device that takes 2 s holds its answers to `status` and `off` back for that long, and its rows
  are compared with each other.
- *Three busy hosts* have no witness. Each runs a ledger of its own and is lost in turn, and the
  ledger fails back before the next fault. Two of them run a notifier with a `log` channel.
- *PostgreSQL on a volume* runs on ext4 on a synchronously replicated volume of 512 MiB, attached by
  FUSE and a loop device; only this cluster uses TLS. One client commits a row every 10 ms
  throughout. The observer commits rows too, with a deadline of 2 s, and the outage ends with its
  first commit on the other host; so *start* includes the promotion of the copy, the check of the
  file system and PostgreSQL's crash recovery. After each fault every acknowledged row must be
  there, or the contestant fails. That tests the replication, not the disks: the nodes share a page
  cache. The row has no ratio, because Pacemaker would need DRBD, which this kernel does not have.
  The *start by hand* follows each fault. It mounts a copy of the lost host's image on a loop
  device, starts PostgreSQL, and ends with the first commit.
- The faults are spread evenly over a polling interval: a second, or the ten of Pacemaker's monitor.
  The cluster is healthy before each fault: every node is back and votes, every replica is current.
  The leader is left to chance; the notes above say how often it was the lost host.
- The 95th percentile is the least time that 95 % of the runs did not exceed.
- *detect* ends when the product records the loss, *decide* and *fence* when it records an order
  and the proof, *start* with the first answer. A phase that comes more than once is added up.
- Holdfast: detect ends with `node_suspected` or the failed `health_signal`, fence with
  `fence_finished` (off) or, without a device, `lease_revoked`, decide with `order_sent` or
  `recovery_started`.
- Pacemaker: three full nodes, of which the witness is in standby; Corosync over knet, no option
  changed (token 3.65 s for three nodes, consensus 4.38 s); stonith on; the ledger by an OCF agent
  whose start returns as soon as it answers, monitored every 10 s, which is what `pcs` takes from
  an agent's metadata; resource-stickiness 1, also as `pcs` has it. Detect ends with the new
  membership or the failed monitor, decide is the time to the request to fence, and from the
  proof to the start operation; after a failed monitor, to the stop operation. The row with a
  token of 1 s has `token: 1000` and `token_coefficient: 0`, so its consensus is 1.2 s.
- keepalived: VRRP at its defaults (an advertisement a second) moves an address between two hosts
  where the ledger runs already. It proves nothing and starts nothing; so it is a lower bound for
  services without state, not a peer. It notes only when it becomes master.
"""
_SHARED = """\
- The three busy hosts fill the machine, so they run alone, as do PostgreSQL and Pacemaker at its
  defaults. Of the others, {at_once} clusters share the machine, each in a network of its own. So a
  node of another cluster may boot during an outage, and lengthen it.
"""
_HAPROXY = """\
HAProxy runs on both hosts and answers by itself, and the observer asks the address that moves. Each
contestant has the machine to itself. Holdfast [follows](../follow.md) the `process` and an `http`
check, because these nodes have no systemd. Its *decide* includes the removal of the address, and
its *start* the 0.35 s in which it asks whether another machine has the address. keepalived runs
`pgrep` once a second. Its `vrrp_track_process` would notice a kill sooner, but was not measured.
"""


def page(measurement: Measurement) -> str:
    """The whole page in Markdown."""
    parts = [_INTRODUCTION, _facts(measurement)]
    parts += [_section(fault, measurement.results) for fault in HEADINGS]
    parts += [_failures(measurement.results), _METHOD + _sharing(measurement.at_once)]
    parts += _with_haproxy(measurement.haproxy) if measurement.haproxy else []
    return "\n".join(part for part in parts if part)


def _with_haproxy(measurement: Measurement) -> list[str]:
    results = measurement.results
    tables = [f"#{_section(fault, results, 'keepalived')}" for fault in HEADINGS]
    heading = "## An address that follows HAProxy"
    return [f"{heading}\n{_HAPROXY}", _facts(measurement), *tables, _failures(results)]


def _facts(measurement: Measurement) -> str:
    machine = "; ".join(f"{name} {value}" for name, value in measurement.machine.items())
    versions = {
        name: version for result in measurement.results for name, version in result.versions.items()
    }
    measured = ", ".join(f"{name} {version}" for name, version in versions.items())
    repeated = "".join(
        f"{one.title}: the first attempt failed; taken again {measurement.repeated[one.name]}.\n"
        for one in measurement.results
        if one.name in measurement.repeated
    )
    return f"Taken {measurement.taken}.\n{repeated}Machine: {machine}.\nMeasured: {measured}.\n"


def _section(fault: str, results: Sequence[Result], peer: str = "Pacemaker") -> str:
    summaries = {one.name: summary(one.of(fault)) for one in results}
    lines = [
        f"## {HEADINGS[fault]}",
        f"| | runs | median | 95th percentile | least to most | {' | '.join(PHASES)} | × {peer} |",
        "|---|---|---|---|---|" + "---|" * len(PHASES) + "---|",
    ]
    lines += [
        _row(one.title, found, summaries.get(_peer_of(one.name)))
        for one in results
        if (found := summaries[one.name]) is not None
    ]
    lines += ["", *_led(fault, results), *_notified(fault, results), *_by_hand(fault, results)]
    return "\n".join(lines).rstrip() + "\n"


def _peer_of(name: str) -> str:
    """Whom a contestant is compared with; empty: nobody."""
    if name == WITHOUT_PEER:
        return ""
    if name in WITH_HAPROXY:
        return WITH_HAPROXY[1]
    return PEER + SLOW if name.endswith(SLOW) else PEER


def _row(title: str, found: Summary, peer: Summary | None) -> str:
    phases = [f"{found.phases[name]:.2f}" if name in found.phases else "" for name in PHASES]
    share = ratio(found, peer)
    cells = [
        title,
        str(found.runs),
        f"**{found.median:.2f}**",
        f"{found.p95:.2f}",
        f"{found.least:.2f} to {found.most:.2f}",
        *phases,
        "" if share is None else f"{share:.2f}",
    ]
    return f"| {' | '.join(cells)} |"


def _notified(fault: str, results: Sequence[Result]) -> Iterator[str]:
    for one in results:
        if times := [run.notified for run in one.of(fault) if run.notified is not None]:
            yield (
                f"- {one.title}: from the suspicion to its notification, median "
                f"{median(times):.2f}, 95th percentile {percentile(times, 95):.2f}."
            )


def _by_hand(fault: str, results: Sequence[Result]) -> Iterator[str]:
    for one in results:
        if runs := [run for run in one.of(fault) if run.by_hand is not None]:
            more = median(run.phases["start"] - run.by_hand for run in runs)
            yield (
                f"- {one.title}: the start by hand takes {median(r.by_hand for r in runs):.2f}, "
                f"and that of the failover {more:.2f} more."
            )


def _led(fault: str, results: Sequence[Result]) -> Iterator[str]:
    """How often the lost host led, which costs an election besides."""
    if fault != HOST:
        return
    for one in results:
        runs = one.of(fault)
        leading = [run for run in runs if run.led]
        if leading:
            what = ", ".join(sorted({name for run in leading for name in run.led.split(", ")}))
            count = f"{len(leading)} of {len(runs)}"
            yield f"- {one.title}: the lost host also led ({what}) in {count}."


def _sharing(at_once: int) -> str:
    return _SHARED.format(at_once=at_once) if at_once > 1 else ""


def _failures(results: Sequence[Result]) -> str:
    failed = [f"- {one.title}: {one.failure}" for one in results if one.failure]
    return "\n".join(["## Not measured to the end", *failed, ""]) if failed else ""
