"""`docs/evidence/network-soak.md`, made of the runs that the file beside it holds. Pure."""

from tests.system.network.runs import Run, summary, table

NAMES = {
    "device": "a fence device each (`device`)",
    "watchdog": "a watchdog each, which really kills its host (`watchdog`)",
    "lease-only": "nothing but their leases (`lease-only`)",
    "deafen": "a host receives nothing (`deafen`)",
    "mute": "a host can send nothing (`mute`)",
    "isolate": "a host is cut off (`isolate`)",
    "freeze": "a host is frozen (`freeze`)",
    "stall": "everything on a host stalls for 5 s (`stall`)",
    "outage": "a switch fails for all places (`outage`)",
    "loss": "up to 30 % of all packets are lost (`loss`)",
    "path cut": "one of two networks: cut",
    "path flap": "one of two networks: flapping",
    "path mute": "one of two networks: a host is mute on it",
    "path deafen": "one of two networks: a host is deaf on it",
}
_PAGE = """\
# Random faults on real networks

Each place of a real cluster runs in its own network namespace, on one network or two. Every run
draws one fault from its seed, injects it with nft rules or SIGSTOP, and checks the outcome. Three
in five faults on a single place hit the owner. With the profile `standard`, on two cores:
{runs} runs, {failed} of them wrong, {unneeded_moves} unneeded moves, \
{moves} moves where a move was due.
**Two owners ran at once in {fenced_overlapped} of {fenced} runs with fencing, and in \
{unfenced_overlapped} of {unfenced} without.**

An *overlap* is two owners at once. External probes query each host every 50 ms and check whose
processes can run. Each host has its own journal, so a second owner would serve and be detected.
`make network` confirms this by starting one on purpose.

Without fencing, an owner that was frozen past its lease runs beside its successor when it wakes,
until it is killed. That is the [risk of lease-only](../fencing.md#without-fence-devices), and the
test tolerates it for one second. It happened in {woke_overlapped} of the {woke} runs that froze \
such an owner, for at
most {awake:.2f} s. Any other overlap makes a run wrong. One shorter than the probes' interval can
go unseen.

| hosts have | runs | moves | runs with an overlap | of these not tolerated |
|---|---|---|---|---|
{by_fencing}

| fault | runs | moves | runs with an overlap | of these not tolerated |
|---|---|---|---|---|
{by_fault}

[Fencing](../fencing.md) says how long a takeover takes. When the whole network fails, the outage
lasts as long as the fault, plus a restart if the lease expired.

[network-soak.json](network-soak.json) has all runs.

```text
make network ONLY=random N=200 SEED=1 NETWORK_JSON=docs/evidence/network-soak.json
```
A run takes about 15 s, and each of the six clusters takes half a minute to start. The command
skips seeds that are already in the file, so it can be resumed, and rewrites this page.
"""


def page(runs: list[Run]) -> str:
    """The whole of it."""
    figures = summary(runs)
    fenced = [run for run in runs if run.fencing != "lease-only"]
    unfenced = [run for run in runs if run.fencing == "lease-only"]
    return _PAGE.format(
        runs=figures.runs,
        failed=figures.failed,
        fenced=len(fenced),
        fenced_overlapped=sum(run.overlapped for run in fenced),
        unfenced=len(unfenced),
        unfenced_overlapped=sum(run.overlapped for run in unfenced),
        woke=sum(run.wakes for run in runs),
        woke_overlapped=sum(run.wakes and run.overlapped for run in runs),
        unneeded_moves=figures.unneeded_moves,
        moves=figures.moves,
        awake=figures.awake,
        by_fencing="\n".join(table(runs, lambda run: NAMES[run.fencing])),
        by_fault="\n".join(table(runs, lambda run: NAMES[run.fault.kind])),
    )
