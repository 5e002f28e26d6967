"""The page docs/benchmarks/views.md, from a measurement. Pure."""

from statistics import mean, median

import msgspec

_METHOD = """\
## How it is measured
- Two hosts and a witness run on one machine, so production, the standby and the export share its
  cores and its disk. PostgreSQL runs on ext4 on a synchronous volume, with pgbench's standard
  transaction, {clients} clients, and scale {scale}.
- Windows of {seconds} s without and with an export alternate. Each begins after a checkpoint, and
  with the standby's copy out of the page cache.
- The export is `holdfast volume export` on the standby, into a file on the same disk. It begins
  with its window, so nearly every write has to save a chunk first.
- The group has a second, idle volume, because the cut of a single volume holds nothing back. The
  data paths time the hold themselves.
"""


class Measurement(msgspec.Struct, kw_only=True):
    """Rates are transactions or MiB a second, and times are seconds."""

    taken: str
    machine: dict[str, str]
    seconds: int
    clients: int
    scale: int
    alone: list[float] = []
    exported: list[float] = []
    """pgbench's rate in each window."""
    busy_export: list[float] = []
    idle_export: float = 0.0
    holds: list[float] = []


def page(measured: Measurement) -> str:
    """The whole page."""
    machine = "; ".join(f"{name} {value}" for name, value in measured.machine.items())
    cost = 100 * (1 - mean(measured.exported) / mean(measured.alone))
    holds = measured.holds
    lines = [
        "# What an export costs production",
        "",
        "Made by `make bench WHAT=views`, from the data in [views.json](views.json); do not edit.",
        "The figures are from one machine. Only their ratios carry over to other hardware.",
        "",
        f"Taken {measured.taken}. Machine: {machine}.",
        "",
        "| | mean | least | most |",
        "|---|---|---|---|",
        _row("transactions a second, alone", measured.alone),
        _row("transactions a second, during an export", measured.exported),
        _row("MiB a second of that export", measured.busy_export),
        "",
        f"- An export costs **{cost:.0f} %** of pgbench's rate, over {len(measured.alone)} pairs "
        "of windows.",
        f"- A cut holds writes back for at most **{max(holds):.3f} s** (median {median(holds):.3f} "
        f"s, of {len(holds)} cuts under pgbench).",
        f"- An idle volume is exported at **{measured.idle_export:.0f} MiB/s**.",
        "",
    ]
    return "\n".join([*lines, _METHOD.format(**msgspec.structs.asdict(measured))])


def _row(title: str, values: list[float]) -> str:
    return f"| {title} | {mean(values):.0f} | {min(values):.0f} | {max(values):.0f} |"
