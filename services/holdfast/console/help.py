"""`holdfast --help`: the commands, grouped by task."""

from cyclopts.help import DefaultFormatter, HelpPanel
from rich.console import Console, ConsoleOptions, Group, RenderableType
from rich.panel import Panel
from rich.table import Table

TASKS = {
    "Inspect the cluster": "status health events incidents why logs ack audit doctor report web",
    "Move, stop and start": "switchover stop start group try rehearse whatif",
    "Change what is protected": "protect unprotect config volume notify agents",
    "Work on a host": "maintenance node fence lead witness voters",
    "Install, upgrade and back up": "init deploy join upgrade backup restore bus-config completion",
    "Recover from a loss": "replace rescue rebuild",
    "Manage people and keys": "operator keys",
    "Try Holdfast on this machine": "demo up down host",
    "About this program": "manual --help --version",
}


class ByTask(DefaultFormatter):
    """One panel with headings, because programs find the commands by the panel's title."""

    def __call__(self, console: Console, options: ConsoleOptions, panel: HelpPanel) -> None:
        entries = {entry.names[0]: entry for entry in panel.entries}
        parts: list[RenderableType] = []
        for task, names in TASKS.items():
            table = Table.grid(padding=(0, 2, 0, 0))
            table.add_column(style="cyan", width=max(map(len, entries)))
            table.add_column()
            for name in names.split():
                table.add_row(name, entries[name].description)
            parts += ["", f"[bold]{task}[/]", table]
        console.print(Panel(Group(*parts[1:]), title=str(panel.title), title_align="left"))
