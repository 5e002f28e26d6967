"""The plot of a measurement: every loss of a host is a dot. Pure."""

import math
from collections.abc import Callable, Iterator
from html import escape

from tests.benchmarks.failover.results import HOST, Measurement, Result, summary

WIDTH, MARGIN, TOP, ROW, BELOW = 760, 20, 62, 46, 46
LANES = 5
"""Dots take turns in so many lines, so that equal times do not hide each other."""
MOST_TICKS = 15
OURS, PEERS, INK, FAINT, GRID = "#0b66c3", "#c2410c", "#1f2328", "#59636e", "#e4e7eb"
_MEDIAN = f'stroke="{INK}" stroke-width="2"'
_P95 = f'stroke="{INK}" stroke-width="1.5" stroke-dasharray="3 2"'

Scale = Callable[[float], float]


def plot(measurement: Measurement) -> str:
    """SVG with a background of its own, a row for each contestant that lost a host."""
    results = [one for one in measurement.results if one.of(HOST)]
    longest = max((run.outage for one in results for run in one.of(HOST)), default=1.0)
    step = math.ceil(longest / MOST_TICKS)
    ticks = range(0, math.ceil(longest) + step, step)
    bottom = TOP + ROW * len(results)

    def x(seconds: float) -> float:
        return round(MARGIN + (WIDTH - 2 * MARGIN) * seconds / ticks[-1], 1)

    width, height = WIDTH, bottom + BELOW
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}" '
        f'viewBox="0 0 {width} {height}" font-family="sans-serif" font-size="12" fill="{INK}">',
        f'<rect width="{width}" height="{height}" rx="6" fill="white"/>',
        *_heading(),
        *(_text(x(tick), bottom + 14, str(tick), 'text-anchor="middle"') for tick in ticks),
        _text(WIDTH / 2, bottom + 32, "seconds", 'text-anchor="middle"'),
    ]
    for number, result in enumerate(results):
        top = TOP + ROW * number
        parts += [_line(x(tick), top + 20, 24, f'stroke="{GRID}"') for tick in ticks]
        parts += _row(result, top, x)
    return "\n".join([*parts, "</svg>\n"])


def _heading() -> Iterator[str]:
    title = "From the power cut of a host until the service answers elsewhere"
    yield _text(MARGIN, 26, title, 'font-size="15" font-weight="bold"')
    yield f'<circle cx="{MARGIN + 3}" cy="44" r="3" fill="{FAINT}"/>'
    yield _line(MARGIN + 90, 36, 16, _MEDIAN)
    yield _line(MARGIN + 170, 36, 16, _P95)
    for left, words in ((12, "one fault"), (98, "median"), (178, "95th percentile")):
        yield _text(MARGIN + left, 48, words, f'fill="{FAINT}"')


def _row(result: Result, top: int, x: Scale) -> Iterator[str]:
    runs = result.of(HOST)
    found = summary(runs)
    assert found is not None
    figures = f"median {found.median:.2f}, 95th {found.p95:.2f}, n = {found.runs}"
    yield _text(MARGIN, top + 15, result.title + (" (failed)" if result.failure else ""))
    yield _text(WIDTH - MARGIN, top + 15, figures, f'text-anchor="end" fill="{FAINT}"')
    yield f'<g fill="{OURS if result.name.startswith("holdfast") else PEERS}" fill-opacity="0.55">'
    for number, run in enumerate(runs):
        yield f'<circle cx="{x(run.outage)}" cy="{top + 26 + 3 * (number % LANES)}" r="3"/>'
    yield "</g>"
    yield _line(x(found.median), top + 20, 24, _MEDIAN)
    yield _line(x(found.p95), top + 20, 24, _P95)


def _line(x: float, top: int, length: int, style: str) -> str:
    return f'<path d="M{x},{top}v{length}" {style}/>'


def _text(x: float, y: int, words: str, style: str = "") -> str:
    return f'<text x="{x}" y="{y}" {style}'.rstrip() + f">{escape(words)}</text>"
