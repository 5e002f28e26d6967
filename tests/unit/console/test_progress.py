"""The progress of long commands, in a log and on a terminal."""

import io

from rich.console import Console

from holdfast.console.progress import Progress

MIB = 1 << 20


def play(updates, *, terminal=False, **options):
    out, time = io.StringIO(), [0.0]
    console = Console(file=out, force_terminal=terminal, force_interactive=terminal, width=80)
    with Progress("copy [red]", console=console, now=lambda: time[0], **options) as progress:
        for time[0], done, more in updates:
            progress.update(done, **more)
    return out.getvalue()


def test_a_log_gets_a_line_every_few_seconds_with_the_time_left():
    text = play([(second, second * 10 * MIB, {}) for second in range(11)], total=2000 * MIB)
    assert text.splitlines() == [
        "copy [red]: 2 % of 2.0 GiB, 3 min left",
        "copy [red]: 5 % of 2.0 GiB, 3 min left",
    ]


def test_the_time_left_follows_the_recent_rate():
    fast = [(second, second * 10 * MIB, {}) for second in range(50)]
    slow = [(second, (450 + second) * MIB, {}) for second in range(50, 101)]
    assert play(fast + slow, total=600 * MIB).splitlines()[-1].endswith(", 50 s left")


def test_work_that_stands_still_has_no_estimate():
    assert play([(0, MIB, {}), (6, MIB, {})], total=2 * MIB) == "copy [red]: 50 % of 2.0 MiB\n"


def test_every_step_is_a_line():
    text = play([(0, 0, {"note": "alpha"}), (1, 1, {"note": "beta"})], total=2, steps=True)
    assert text == "copy [red]: step 1 of 2, alpha\ncopy [red]: step 2 of 2, beta\n"


def test_a_terminal_gets_one_line_and_its_cursor_back():
    text = play([(0, 0, {}), (60, MIB, {"left": 7})], terminal=True, total=2 * MIB)
    assert "copy [red]: 50 % of 2.0 MiB, 7 s left" in text
    assert "\x1b[?25h" in text
