"""The page of all commands, from their own help."""

import inspect
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Literal, get_args, get_origin

from cyclopts import App, Argument

from docs.generate.field_table import row
from holdfast.client.connection import Which
from holdfast.console.cli import build

PAGE = Path("docs/commands.md")
_HEAD = """# Commands

`holdfast COMMAND --help` prints the same as this page. Unless a command says otherwise, its exit
code is 0 on success, 1 if the cluster refuses a request or is unhealthy, and 2 if the command
cannot do its work. [Scripts](scripts.md) describes the flags and results that all commands share.

Commands that talk to a cluster take these options to find it:

| option | names | default |
|---|---|---|
| `--state`, `-s` | the folder of `holdfast init` or `holdfast up` | `HOLDFAST_HOME`, else \
`.holdfast`, else `/etc/holdfast` on a place with the operator's key |
| `--config`, `-c` | the cluster file | `HOLDFAST_CONFIG`, else the one in that folder |
| `--secrets` | the folder that holds `operator/` | `HOLDFAST_SECRETS`, else that folder |

## All commands
| `holdfast` | does |
|---|---|"""


def page() -> str:
    """The page as Markdown."""
    commands = dict(_commands(build(), ""))
    lines = [_HEAD]
    lines += [
        row(f"[`{name}`](#{name.replace(' ', '-')})", command.help.partition("\n")[0])
        for name, command in commands.items()
    ]
    for name, command in commands.items():
        lines += ["", *_section(name, command)]
    return "\n".join(lines) + "\n"


def _commands(app: App, prefix: str) -> Iterator[tuple[str, App]]:
    for name in sorted(name for name in app if not name.startswith("-")):
        if app[name].default_command is not None:
            yield f"{prefix}{name}", app[name]
        yield from _commands(app[name], f"{prefix}{name} ")


def _section(name: str, command: App) -> Iterator[str]:
    arguments = _own_arguments(command)
    usage = [_usage(one) for one in arguments if one.required or _is_positional(one)]
    yield f"### {name}"
    yield f"`{' '.join(['holdfast', name, *usage])}`"
    yield ""
    yield (inspect.getdoc(command.default_command) or "").partition("\n\nParameters\n")[0]
    if arguments:
        yield from ("", row("argument", "meaning"), "|---|---|")
        yield from (row(_names(one), _meaning(one)) for one in arguments)


def _own_arguments(command: App) -> list[Argument]:
    """Without those that the head of the page explains for all commands."""
    every = command.assemble_argument_collection(parse_docstring=True)
    common = {child.name for one in every if one.hint is Which for child in one.children}
    return [one for one in every if one.show and one.name not in common]


def _is_positional(argument: Argument) -> bool:
    return not argument.name.startswith("-")


def _usage(argument: Argument) -> str:
    if not _is_positional(argument):
        return f"{argument.name} {argument.name.lstrip('-').upper()}"
    if argument.field_info.kind is inspect.Parameter.VAR_POSITIONAL:
        return f"{argument.name}..."
    return argument.name if argument.required else f"[{argument.name}]"


def _names(argument: Argument) -> str:
    return ", ".join(f"`{name}`" for name in argument.names if name not in argument.negatives)


def _meaning(argument: Argument) -> str:
    text = re.sub(r"\s+", " ", argument.parameter.help or "")
    hints = (argument.hint, *get_args(argument.hint))
    choices = [value for hint in hints if get_origin(hint) is Literal for value in get_args(hint)]
    if choices:
        text += f" One of {', '.join(f'`{value}`' for value in choices)}."
    default = argument.field_info.default
    if default and default is not inspect.Parameter.empty:
        text += f" Default: {default:g}." if isinstance(default, float) else f" Default: {default}."
    return text
