"""`holdfast config show`, `diff`, `history`: what is in use, and what was before."""

import difflib
import sys
from pathlib import Path

import msgspec
from rich.text import Text

from holdfast.client import arguments, configurations
from holdfast.client.connection import DEFAULT_CLUSTER, Which
from holdfast.client.tables import Table
from holdfast.client.terminal import Console
from holdfast.console.config import copies
from holdfast.console.config.validation import read_new


async def show(number: int = 0, /, *, which: Which = DEFAULT_CLUSTER) -> int:
    """Print the cluster's configuration as its author wrote it, with comments: a cluster file.

    Parameters
    ----------
    number
        An earlier one: `config history` lists them.
    """
    found = await fetch_revision(which, number)
    sys.stdout.buffer.write(found.text)
    sys.stdout.flush()
    copies.note(which.find().secrets, found.text)
    return 0


async def diff(file: Path | None = None, /, *, which: Which = DEFAULT_CLUSTER) -> int:
    """Compare the configuration in use with a file, or with the one before it, line by line.

    Exit code 0: they are the same; 1: they differ.

    Parameters
    ----------
    file
        A cluster file: default the configuration that was in use before.
    """
    now = await fetch_revision(which, 0)
    if file is not None:
        one, other, names = now.text, read_new(file).text, (now.name, str(file))
    else:
        before = [old.number for old in now.history if old.number < now.number]
        if not before:
            Console(highlight=False).print(f"there is none before {now.name}")
            return 0
        earlier = await fetch_revision(which, before[0])
        one, other, names = earlier.text, now.text, (earlier.name, now.name)
    lines = list(difflib.unified_diff(_lines(one), _lines(other), *names, lineterm=""))
    console = Console(highlight=False, soft_wrap=True)
    for line in lines:
        console.print(Text(line, _COLOURS.get(line[:1], "")))
    return 1 if lines else 0


async def history(*, json: bool = False, which: Which = DEFAULT_CLUSTER) -> int:
    """List the configurations that were applied, the newest first: who, when and why.

    Parameters
    ----------
    json
        Print them as JSON: in_use, and number, digest, operator, reason and signed_at of each.
    """
    now = await fetch_revision(which, 0)
    console = Console(highlight=False)
    if json:
        report = {"in_use": {"number": now.number, "digest": now.digest}, "history": now.history}
        console.out(msgspec.json.encode(report).decode())
        return 0
    table = Table("", "number", "digest", "applied", "by", "reason", box=None, padding=(0, 2, 0, 0))
    for one in now.history:
        in_use = "in use" if one.number == now.number else ""
        row = (in_use, str(one.number), one.digest[:12], arguments.local_time(one.signed_at))
        table.add_row(*row, Text(one.operator), Text(one.reason))
    if not now.number:
        console.print(f"in use: {now.name} ({now.digest[:12]})")
    console.print(table if now.history else "no configuration was applied to this cluster yet")
    return 0


_COLOURS = {"+": "green", "-": "red", "@": "dim"}


def _lines(text: bytes) -> list[str]:
    return text.decode(errors="replace").splitlines()


async def fetch_revision(which: Which, number: int) -> configurations.Revision:
    """The configuration of that number; 0: the one in use. Raises HoldfastError."""
    bus = await which.connect()
    try:
        return await configurations.fetch(bus, number)
    finally:
        await bus.close()
