"""The page docs/benchmarks/idle.md, from a measurement. Pure."""

from tests.benchmarks.idle.results import Cost, Measurement, Place, Result

_METHOD = """\
## How it is measured
- Both clusters run at the same time, on the nodes and with the service of the
  [failover benchmark](failover.md): two hosts, and a witness. Holdfast has the profile `standard`,
  no TLS, and every probe that the machine supports. The figure of *a host* is the mean of the two.
- Each host also has {bystanders:,} sleeping processes, and the mark of systemd-logind, which makes
  recovery follow the descendants of its workloads.
- The service and the supervisor that stands in for systemd are not counted. Checks and agents count
  for the program that starts them.
- Processor time is that of the kernel's clock of each process. A wake-up is a voluntary context
  switch of a thread that still lives. Messages are those between a service and its nats-server.
- Memory is the proportional set size. The nodes share one kernel, so both products share the pages
  of their programs with the other nodes, and need somewhat more on a machine of their own.
- The nodes also share one clock, so the periodic work of Holdfast's hosts coincides. Hosts whose
  clocks differ by more than a few milliseconds wake each other more often.
- `holdfast status` is timed from the start of its process to its end, {calls} times.
"""


def page(measured: Measurement) -> str:
    """The whole page."""
    machine = "; ".join(f"{name} {value}" for name, value in measured.machine.items())
    versions = measured.holdfast.versions | measured.pacemaker.versions
    lines = [
        "# The idle cost compared with Pacemaker",
        "",
        "Made by `make bench WHAT=idle`, from the data in [idle.json](idle.json); do not edit.",
        "The figures are from one machine. Only their ratios carry over to other hardware.",
        "",
        f"Taken {measured.taken}, over {measured.seconds:.0f} s.",
        f"Machine: {machine}.",
        f"Measured: {', '.join(f'{name} {one}' for name, one in versions.items())}.",
        "",
        *_summary(measured),
        *_details(measured.holdfast),
        *_details(measured.pacemaker),
    ]
    method = _METHOD.format(bystanders=measured.bystanders, calls=len(measured.status))
    return "\n".join([*lines, method])


def _summary(measured: Measurement) -> list[str]:
    lines = ["## A host", "| | Holdfast | Pacemaker | ratio |", "|---|---|---|---|"]
    for title, figure, digits in (
        ("% of a core", "percent", 2),
        ("wake-ups a second", "wakeups", 0),
        ("memory, MiB", "mebibytes", 0),
    ):
        ours, theirs = measured.holdfast.of_a_host(figure), measured.pacemaker.of_a_host(figure)
        cells = f"{ours:.{digits}f} | {theirs:.{digits}f} | **{ours / theirs:.2f}**"
        lines.append(f"| {title} | {cells} |")
    median, took = measured.status_median, measured.status
    status = (
        f"`holdfast status` takes **{median:.2f} s** (median; {min(took):.2f} to {max(took):.2f})."
    )
    return [*lines, "", status, ""]


def _details(result: Result) -> list[str]:
    lines = [
        f"## {result.title}",
        "| node | program | % of a core | wake-ups/s | sent/s | received/s | MiB |",
        "|---|---|---|---|---|---|---|",
    ]
    for place in result.places:
        lines += [_row(place.role, name, cost) for name, cost in place.programs.items()]
        lines.append(_row(place.role, "**all**", place.total))
    return [*lines, "", *map(_notes, result.places), ""]


def _row(role: str, name: str, cost: Cost) -> str:
    sent, received = (f"{one:.0f}" if one else "" for one in (cost.sent, cost.received))
    cells = f"{cost.percent:.2f} | {cost.wakeups:.0f} | {sent} | {received} | {cost.mebibytes:.0f}"
    return f"| {role} | {name} | {cells} |"


def _notes(place: Place) -> str:
    leads = f"; leads: {place.leads}" if place.leads else ""
    return (
        f"- {place.role}: {min(place.windows):.2f} to {max(place.windows):.2f} % in "
        f"{len(place.windows)} windows; {place.packets:.0f} packets a second on the network{leads}."
    )
