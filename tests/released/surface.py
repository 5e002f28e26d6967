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
PUBLIC = ("holdfast.kinds.base.", "holdfast.kinds.section.", "holdfast.events.")
TOOLING = re.compile(r"example|generate|asyncapi|reference|schema|field_table")


def commands(*command):
    """Each command, alone and with each flag that its help names."""
    console = Console(file=io.StringIO(), width=200, color_system=None)
    app = build()
    app.help_print(command, console=console)
    flags = set(re.findall(r"--[a-z][a-z-]+", console.file.getvalue())) - {"--help", "--version"}
    for flag in ["", *sorted(flags)]:
        yield " ".join(["holdfast", *command, flag]).strip()
    for word in command:
        app = app[word]
    for name in sorted(name for name in app if not name.startswith("-")):
        yield from commands(*command, name)


def python_names():
    """Lines `run MODULE` and `import MODULE NAME FIELD...`."""
    for path in sorted(
        path for top in ("services", "shared") for path in (ROOT / top).rglob("*.py")
    ):
        module = ".".join(path.relative_to(ROOT).with_suffix("").parts[1:])
        if TOOLING.search(module):
            continue
        if '__name__ == "__main__"' in path.read_text("utf-8") or path.stem == "__main__":
            yield f"run {module.removesuffix('.__main__')}"
        module = module.removesuffix(".__init__")
        if f"{module}.".startswith(PUBLIC):
            for name, value in vars(importlib.import_module(module)).items():
                if not name.startswith("_") and getattr(value, "__module__", "") == module:
                    yield " ".join(["import", module, name, *fields(value)])


def fields(value):
    return getattr(value, "__struct_fields__", ())


def record(folder):
    (folder / "examples").mkdir(parents=True)
    (folder / "cli.txt").write_text("\n".join(commands()) + "\n")
    (folder / "python.txt").write_text("\n".join(python_names()) + "\n")
    for file in (ROOT / "docs/examples").glob("*.toml"):
        shutil.copy(file, folder / "examples")


if __name__ == "__main__":
    record(Path(sys.argv[1]))
