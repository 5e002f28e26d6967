"""The page and the plot of the benchmark. Pure."""

import msgspec


class Point(msgspec.Struct, frozen=True, kw_only=True):
    """Times in seconds, processor in percent of a core, memory in MiB."""

    hosts: int
    groups: int
    failover: float
    drain: float
    parallel_drain: float
    drain_at_once: float
    restart: float
    idle: float
    signalled: float
    memory: float


class Measurement(msgspec.Struct, frozen=True, kw_only=True):
    taken: str
    machine: dict[str, str]
    points: list[Point]


PANELS = {
    "seconds": {
        "failover": "failover",
        "drain": "drain",
        "parallel_drain": "drain, 8 at once",
        "drain_at_once": "drain, all at once",
    },
    "% of a core": {"idle": "idle", "signalled": "10 signals a second"},
    "MiB": {"memory": "memory"},
}
COLOURS = ("#0b66c3", "#c2410c", "#15803d", "#7e22ce")
WIDTH, HEIGHT, LEFT, TOP, BELOW = 300, 210, 45, 28, 40
METHOD = """\
## How it is measured
- All hosts are processes of one machine, as with `holdfast up`, at the profile `standard`; three
  of them vote. They share its processors, so times at many hosts are longer than on real ones.
  The run ends where the machine is too small: two cores cannot run 15 hosts with 64 groups.
- A group is one program that starts at once, and one host has all groups. Each figure is of one
  run.
- *failover* lasts from the power cut of that host until the last group runs again. *drain* is
  `holdfast node drain`, from its start to its exit: without `--parallel`, with 8, and with the
  number of groups.
- Each measurement begins when there has been no event for 6 s. *idle* is the mean of a minute.
- Processor and memory are those of the host that needs most: its services and nats-server,
  without the groups' programs. Memory is what is resident and not backed by a file.
- A cluster at rest raises no signal. For *10 signals a second*, five programs a second are killed,
  and each fails and is restarted. *restart* is the median time for that.
"""


def page(measurement):
    machine = "; ".join(f"{name} {value}" for name, value in measurement.machine.items())
    rows = "".join(
        f"| {one.hosts} | {one.groups} | {one.failover:.1f} | {one.drain:.1f} | "
        f"{one.parallel_drain:.1f} | {one.drain_at_once:.1f} | {one.restart:.2f} | "
        f"{one.idle:.1f} | {one.signalled:.1f} | {one.memory:.0f} |\n"
        for one in measurement.points
    )
    return f"""\
# Growth with the number of groups and hosts

Made by `make bench WHAT=growth`, from the data in [growth.json](growth.json); do not edit.

Taken {measurement.taken}.
Machine: {machine}.

![Times, processor and memory over the number of groups and of hosts](growth.svg)

| hosts | groups | failover, s | drain, s | 8 at once, s | all at once, s | restart, s | \
idle, % | 10 signals a second, % | memory, MiB |
{"|---" * 10}|
{rows}
{_ratios(measurement.points)}{METHOD}"""


def _ratios(points):
    """The fullest host against the emptiest, at the fewest hosts."""
    hosts = min(one.hosts for one in points)
    series = sorted((one for one in points if one.hosts == hosts), key=lambda one: one.groups)
    few, many = series[0], series[-1]
    if few is many:
        return ""
    return f"""\
With {many.groups} groups on {hosts} hosts:
- A drain of all at once takes {many.drain_at_once / many.failover:.1f} times as long as their \
failover, and one of 8 at once {many.parallel_drain / many.failover:.1f} times.
- At rest they cost {many.idle / few.idle:.1f} times as much as {few.groups} groups.

"""


def plot(points):
    """One row over the groups at the fewest hosts; one over the hosts for each other series."""
    hosts = min(one.hosts for one in points)
    rows = [("groups", f"groups, on {hosts} hosts", [one for one in points if one.hosts == hosts])]
    for groups in sorted({one.groups for one in points if one.hosts > hosts}):
        series = [one for one in points if one.groups == groups]
        rows.append(("hosts", f"hosts, with {groups} groups", series))
    panels = [
        f'<g transform="translate({column * WIDTH},{row * HEIGHT})">\n'
        f"{_panel(*rows[row], unit, lines)}</g>\n"
        for row in range(len(rows))
        for column, (unit, lines) in enumerate(PANELS.items())
    ]
    size = f'width="{WIDTH * len(PANELS)}" height="{HEIGHT * len(rows)}"'
    return (
        f'<svg xmlns="http://www.w3.org/2000/svg" {size} font-family="sans-serif" font-size="11">\n'
        f'<rect {size} fill="white"/>\n{"".join(panels)}</svg>\n'
    )


def _panel(over, title, points, unit, lines):
    """Both axes begin at 0, so what grows in proportion is a straight line through the corner."""
    right, bottom = WIDTH - 15, HEIGHT - BELOW
    widest = max(getattr(one, over) for one in points)
    highest = max(getattr(one, name) for one in points for name in lines) * 1.4

    def x(point):
        return round(LEFT + (right - LEFT) * getattr(point, over) / widest)

    def y(value):
        return round(bottom - (bottom - TOP) * value / highest)

    parts = [
        f'<path d="M{LEFT},{TOP}V{bottom}H{right}" fill="none" stroke="black"/>',
        _text(LEFT, TOP - 8, unit, "middle"),
        _text((LEFT + right) // 2, bottom + 30, title, "middle"),
        *(_text(x(one), bottom + 14, getattr(one, over), "middle") for one in points),
        *(_text(LEFT - 5, y(v) + 4, v, "end") for v in (0, int(highest / 2), int(highest))),
    ]
    for number, (name, label) in enumerate(lines.items()):
        corners = [(x(one), y(getattr(one, name))) for one in points]
        path = " ".join(f"{across},{down}" for across, down in corners)
        parts += [
            f'<g fill="{COLOURS[number]}">',
            f'<polyline points="{path}" fill="none" stroke="{COLOURS[number]}"/>',
            *(f'<circle cx="{across}" cy="{down}" r="2.5"/>' for across, down in corners),
            _text(LEFT + 8, TOP + 10 + 13 * number, label, "start"),
            "</g>",
        ]
    return "\n".join(parts) + "\n"


def _text(x, y, words, anchor):
    return f'<text x="{x}" y="{y}" text-anchor="{anchor}">{words}</text>'
