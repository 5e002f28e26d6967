"""What this version offers. `python -m tests.released.surface FOLDER` records it there."""

import importlib
import io
import re
import shutil
import sys
from pathlib import Path

from rich.console import Console

from holdfast.console.cli import build

ROOT = Path(__file__).parents[2]
IMPORTED = {
    "kinds.base": None,
    "kinds.section": ["ResourceSection", "Claim"],
    "events.fields": ["Health"],
    "workloads.footprint": ["Footprint"],
}
"""The names that docs/own-kind.md shows. None stands for all that the module defines."""
RUN = """console failover_decider healthcheck ledger monitor notifier pod pod.host_programs recovery
    storage_replication storage_replication.kept web web.files"""
"""The modules that the manual, the units and compose.yaml run."""


def commands(*command):
    """Each command, alone and with each flag that its help names."""
    console = Console(file=io.StringIO(), width=200, color_system=None)
    app = build(command)
    app.help_print(command, console=console)
    flags = set(re.findall(r"--[a-z][a-z-]+", console.file.getvalue())) - {"--help", "--version"}
    for flag in ["", *sorted(flags)]:
        yield " ".join(["holdfast", *command, flag]).strip()
    for word in command:
        app = app[word]
    for name in sorted(name for name in app if not name.startswith("-")):
        yield from commands(*command, name)


def python_names():
    """Yield the lines `run MODULE` and `import MODULE NAME FIELD...`."""
    yield from (f"run holdfast.{name}" for name in RUN.split())
    for path, names in IMPORTED.items():
        module = importlib.import_module(f"holdfast.{path}")
        for name in names or defined_names(module):
            yield " ".join(["import", module.__name__, name, *fields(getattr(module, name))])


def defined_names(module):
    for name, value in vars(module).items():
        if not name.startswith("_") and getattr(value, "__module__", "") == module.__name__:
            yield name


def fields(value):
    return getattr(value, "__struct_fields__", ())


def record(folder):
    (folder / "examples").mkdir(parents=True, exist_ok=True)
    (folder / "cli.txt").write_text("\n".join(commands()) + "\n")
    (folder / "python.txt").write_text("\n".join(python_names()) + "\n")
    for file in (ROOT / "docs/examples").glob("*.toml"):
        shutil.copy(file, folder / "examples")


if __name__ == "__main__":
    record(Path(sys.argv[1]))
