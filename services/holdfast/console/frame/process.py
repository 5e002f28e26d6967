"""Runs one command as a process: its signals, its errors and its exit code."""

import contextlib
import inspect
import itertools
import os
import signal
import sys
import threading
import traceback
from collections.abc import Awaitable, Callable
from typing import Any
lazy import asyncio

from cyclopts import App, CycloptsError

from holdfast.client.terminal import print_json, warn
from holdfast.console.frame.streams import tolerant
from holdfast.errors import HoldfastError

SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
CLEAN_UP_WITHIN = 80.0
"""Seconds; systemd sends SIGKILL after 90 by default."""
ERROR, INTERRUPTED = 2, 128 + signal.SIGINT


class _Signals:
    """The first signal cancels the command, which cleans up. A second Ctrl-C ends it at once."""

    def __init__(self) -> None:
        self.received: signal.Signals | None = None
        self._cancel: Callable[[], object] | None = None

    def call(self, command: Callable[[], Any]) -> int:
        """The command's exit code. Raises KeyboardInterrupt if a signal has ended the command."""
        with contextlib.ExitStack() as stack:
            for number in SIGNALS:
                if signal.getsignal(number) is not signal.SIG_IGN:  # as under nohup
                    stack.callback(signal.signal, number, signal.signal(number, self._handle))
            result = command()
            return (self._await(result) if inspect.isawaitable(result) else result) or 0

    def _await(self, work: Awaitable[int]) -> int:
        async def main() -> int:
            loop, task = asyncio.get_running_loop(), asyncio.ensure_future(work)
            # Python calls `_handle` only when this thread wakes up. A signal wakes a loop reliably
            # only if the loop has a handler of its own, for whichever signal. SIGURG is unused.
            loop.add_signal_handler(signal.SIGURG, lambda: None)
            self._cancel = lambda: loop.is_closed() or loop.call_soon_threadsafe(task.cancel)
            return await task

        try:
            return asyncio.run(main())
        except asyncio.CancelledError as error:
            raise KeyboardInterrupt if self.received else RuntimeError("cancelled") from error

    def _handle(self, number: int, _frame: object) -> None:
        if self.received:
            if number == signal.SIGINT:
                os._exit(INTERRUPTED)
            return
        self.received = signal.Signals(number)
        deadline = threading.Timer(CLEAN_UP_WITHIN, os._exit, [128 + number])
        deadline.daemon = True
        deadline.start()
        if self._cancel is None:
            raise KeyboardInterrupt
        self._cancel()


def run(app: App, words: list[str]) -> int:
    """Run the command that the words name, print any error, and return the exit code."""
    signals = _Signals()
    try:
        command, bound, _ = app.parse_args(words, exit_on_error=False)
        return signals.call(lambda: command(*bound.args, **bound.kwargs))
    except HoldfastError as error:
        _print_error(error, words)
    except CycloptsError as error:
        usage = HoldfastError(str(error), place="the command line", cure="see --help")
        _print_error(usage, words, text=False)
    except BrokenPipeError:
        with tolerant():
            sys.stdout.write("\n")  # discards what Python would fail to write at its exit
        return 0
    except KeyboardInterrupt:
        number = signals.received or signal.SIGINT
        # For a command that follows the cluster, a signal is the normal end.
        if not {"--follow", "-f", "--watch"} & set(words):
            cure = "see `holdfast status`, and run the command again"
            ended = HoldfastError(f"interrupted by {number.name}", place="holdfast", cure=cure)
            _print_error(ended, words, text=False)
        if number != signal.SIGINT:
            signal.raise_signal(number)  # a service manager takes only this for a clean stop
        return 128 + number
    except Exception as error:
        with tolerant():
            traceback.print_exc()
        cure = "see `holdfast status`; if this is a bug, send us this text and `holdfast report`"
        _print_error(HoldfastError(f"unexpected {error!r}", place="holdfast", cure=cure), words)
    return ERROR


_ERROR_KEYS = ("place", "problem", "cure", "repairs", "command")


def _print_error(error: HoldfastError, words: list[str], *, text: bool = True) -> None:
    each = error.each()
    reasons = [f"{one.place}: {one.problem}" for one in each]
    with tolerant():
        for one in each if text else ():
            warn(f"error: {one.place}: {one.problem}", "bold red")
            warn(f"cure: {one.cure}", "")
        if "--json" in itertools.takewhile(lambda word: word != "--", words):
            print_json(
                done=False,
                changed=None,
                reason="; ".join(reasons),
                errors=[{key: getattr(one, key) for key in _ERROR_KEYS} for one in each],
                # A monitor that counts the problems in `status` must not find none.
                **({"wrong": reasons} if words[0] == "status" else {}),
            )
