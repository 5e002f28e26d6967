"""The page of all commands, from their own help: `python -m holdfast.console.generate`."""

from collections.abc import Iterator
from pathlib import Path

from cyclopts import App

from holdfast.console.cli import build
from holdfast.field_table import row

PAGE = Path("docs/commands.md")
_HEAD = """# Commands

`holdfast COMMAND --help` explains each argument. The exit code is 0 if all is as it should be, 1 if
it is not or the request was refused, and 2 if the command could not do its work.

Commands find the cluster by `--config` and `--secrets`, or by `HOLDFAST_CONFIG` and
`HOLDFAST_SECRETS`, or else in the folder that `HOLDFAST_HOME` names.

| `holdfast` | does |
|---|---|
"""


def page() -> str:
    """The page as Markdown."""
    return _HEAD + "".join(f"{line}\n" for line in _rows(build(), ""))


def _rows(app: App, prefix: str) -> Iterator[str]:
    for name in sorted(name for name in app if not name.startswith("-")):
        below = list(_rows(app[name], f"{prefix}{name} "))
        yield from below or [row(f"`{prefix}{name}`", app[name].help)]


if __name__ == "__main__":
    PAGE.write_text(page(), encoding="utf-8")
