"""`holdfast demo`, and its progress: a live panel on a terminal, plain lines on a pipe."""

import shutil
import time
from pathlib import Path
from typing import Annotated

import msgspec
from cyclopts import Parameter
from rich.console import Group
from rich.live import Live
from rich.markup import escape
from rich.panel import Panel
from rich.spinner import Spinner
from rich.table import Table
from rich.text import Text

from holdfast.client.terminal import Console, print_json
from holdfast.console.frame.results import framed
from holdfast.console.sandbox.demo.processes import DemoFailed, ask
from holdfast.console.sandbox.demo.stage import LocalStage, Stage
from holdfast.console.sandbox.demo.story import COMMAND_TIMEOUT, Outcome, Story
from holdfast.errors import HoldfastError
lazy from holdfast.console.sandbox.demo.compose_stage import ComposeStage

FOLDER = Path(".demo")
MAX_WIDTH = 120


class LiveScreen:
    """Shows the story's steps as they go."""

    def __init__(self, console: Console) -> None:
        self._console = console
        self._done: list[Text] = []
        self._current = ""
        self._notes: list[str] = []
        self._began = self._step_began = time.monotonic()
        self._live = Live(console=console, refresh_per_second=8, transient=False)

    def __enter__(self) -> LiveScreen:
        if self._console.is_terminal:
            self._live.__enter__()
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        self._finish(failed=kind is not None)
        if self._console.is_terminal:
            self._refresh()
            self._live.__exit__(None, None, None)

    def step(self, text: str) -> None:
        """A step begins; the one before is done."""
        self._finish(failed=False)
        self._current, self._step_began = text, time.monotonic()
        self._refresh()

    def note(self, text: str) -> None:
        """A result of the current step."""
        self._notes.append(text)
        self._refresh()

    def _finish(self, *, failed: bool) -> None:
        if not self._current:
            return
        took = time.monotonic() - self._step_began
        mark = ("✗ ", "bold red") if failed else ("✓ ", "bold green")
        line = Text.assemble(mark, self._current, (f"  {took:.1f} s", "dim"))
        for note in self._notes:
            line.append(f"\n    {note}", "cyan")
        self._done.append(line)
        self._current, self._notes = "", []
        if not self._console.is_terminal:
            self._console.print(line)

    def _refresh(self) -> None:
        if not self._console.is_terminal:
            return
        shown: list[Text | Spinner] = list(self._done)
        if self._current:
            notes = "".join(f"\n    [cyan]{escape(note)}[/]" for note in self._notes)
            shown.append(Spinner("dots", text=Text.from_markup(f"{escape(self._current)}{notes}")))
        elapsed = time.monotonic() - self._began
        title = f"Holdfast, {elapsed:.0f} s"
        self._live.update(Panel(Group(*shown), title=title, border_style="blue"))


def show_outcome(console: Console, outcome: Outcome) -> None:
    """The explanations, then what was promised and what was seen."""
    for explanation in outcome.explanations:
        title, _, text = explanation.partition("\n")
        console.rule(f"[bold]why: {escape(title)}", style="blue")
        console.print(Text.from_ansi(text))
    table = Table(title="Promised, and seen from outside", title_style="bold", expand=False)
    table.add_column("")
    table.add_column("promised")
    table.add_column("seen")
    for promise in outcome.promises:
        mark = "[bold green]✓[/]" if promise.kept else "[bold red]✗[/]"
        table.add_row(mark, escape(promise.text), escape(promise.seen))
    console.print(table)
    for finding in outcome.findings:
        console.print(Text.assemble(("! ", "yellow"), finding))


@framed
async def demo(
    *,
    keep: bool = False,
    compose: bool = False,
    worst: bool = False,
    json: bool = False,
    folder: Annotated[Path, Parameter(name=["--folder"])] = FOLDER,
) -> int:
    """Demonstrate a restart, a failover and a diagnosis with a real cluster on this machine.

    The demonstration kills a service and a host, starves a service, and explains what happened.

    The command exits with 0 if every check passes, and 1 if one fails.

    Parameters
    ----------
    keep
        Leave the cluster running afterwards.
    compose
        Run the cluster in containers, using the compose.yaml in the current folder.
    worst
        Kill the host while it also leads the deciders and all streams, which causes the longest
        outage.
    json
        Print the outcome as one line of JSON, for programs.
    folder
        The folder for state, logs and the sample service's data. It is emptied at the start.
    """
    console = Console(stderr=json)
    stage = _stage(folder, compose=compose, console=console)
    story = Story(
        stage, screen := LiveScreen(console), width=min(console.width, MAX_WIDTH), worst=worst
    )
    failure = ""
    try:
        try:
            with screen:
                await story.play()
        except DemoFailed as error:
            failure = str(error)
            console.print(f"[bold red]failed:[/] {escape(failure)}")
        if failure or not story.outcome.kept:
            story.outcome.findings += await _what_is_wrong(stage)
    finally:
        if keep:
            stage.leave()
        else:
            await stage.stop()
    kept = story.outcome.kept and not failure
    if json:
        report = {"kept": kept, "failure": failure, **_plain(story)}
        print_json(report)
    else:
        show_outcome(console, story.outcome)
        if keep:
            _show_next_steps(console, stage)
    return 0 if kept else 1


async def _what_is_wrong(stage: Stage) -> list[str]:
    """What `holdfast status` finds, asked before the cluster is removed."""
    try:
        result = await ask(stage.holdfast("status", "--json"), timeout=COMMAND_TIMEOUT)
        return list(result.json()["wrong"]) if result.code in (0, 1) else [result.remarks.strip()]
    except DemoFailed as error:
        return [str(error)]


def _plain(story: Story) -> dict[str, object]:
    return msgspec.to_builtins(story.outcome)  # type: ignore[no-any-return]


def _stage(folder: Path, *, compose: bool, console: Console) -> Stage:
    if compose:
        return ComposeStage()
    if (folder / "state" / "cluster.json").exists():
        raise HoldfastError(
            "a demonstration was left running here",
            place=str(folder),
            cure=f"stop it with `holdfast down --state {folder / 'state'}`, or give --folder",
        )
    if folder.exists() and not (folder / "cluster.toml").exists() and any(folder.iterdir()):
        raise HoldfastError(
            "the folder is not empty and was not made by a demonstration",
            place=str(folder),
            cure="give another one with --folder",
        )
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    return LocalStage(folder, lambda _line: None)


def _show_next_steps(console: Console, stage: Stage) -> None:
    console.print("The cluster is still running. Try:")
    for idea in stage.ideas:
        console.print(f"  {idea}")
    if page := stage.page():
        console.print(f"Its web page: {page}")
