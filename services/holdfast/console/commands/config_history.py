"""`holdfast config show`, `diff`, `history`: what is in use, and what was before."""

import difflib
from pathlib import Path

from rich.text import Text

from holdfast.client import arguments, configurations
from holdfast.client.connection import DEFAULT_CLUSTER, Which, connected
from holdfast.client.tables import Table
from holdfast.client.terminal import Console, print_json, report, warn
from holdfast.console.config import copies
from holdfast.console.config.validation import read_new
from holdfast.console.config.verified import Verifier, fetch_revision
from holdfast.local.printing import write_exact
from holdfast.parsing.text import decoded_loosely
from holdfast.wire.configurations import Applied


async def show(
    number: int = 0,
    /,
    *,
    unverified: bool = False,
    json: bool = False,
    which: Which = DEFAULT_CLUSTER,
) -> int:
    """Print the cluster file that is in use, as it was written and with its comments.

    Parameters
    ----------
    number
        The number of an earlier configuration, from `config history`.
    unverified
        Print the configuration even if no operator has signed it and it differs from your own file.
    json
        Print the result as JSON: number, digest, text and unverified.
    """
    found = await fetch_revision(which, number, unverified=unverified)
    if json:
        text = decoded_loosely(found.text, found.name)[0]
        print_json(number=found.number, digest=found.digest, text=text, unverified=found.doubt)
    else:
        write_exact(found.text)
    if found.doubt:
        warn(f"{found.name} {found.doubt}")
    else:
        copies.note(which.find().secrets, found.text)
    return 0


async def diff(
    file: Path | None = None, /, *, json: bool = False, which: Which = DEFAULT_CLUSTER
) -> int:
    """Compare the configuration in use with a file or an earlier configuration, line by line.

    The command exits with 0 if the two are the same, and 1 if they differ.

    Parameters
    ----------
    file
        A cluster file. The default is the latest configuration whose text differs.
    json
        Print the differences as JSON, under the key lines.
    """
    now = await fetch_revision(which, 0)
    if file is not None:
        one, other, names = now.text, read_new(file).text, (now.name, str(file))
    elif now.previous is None:
        one, other, names = now.text, now.text, (now.name, now.name)
        if not json:
            report(f"no earlier one differs from {now.name}")
    else:
        earlier = await fetch_revision(which, now.previous)
        one, other, names = earlier.text, now.text, (earlier.name, now.name)
    lines = list(difflib.unified_diff(_lines(one), _lines(other), *names, lineterm=""))
    if json:
        print_json(lines=lines)
    for line in () if json else lines:
        report(line, _COLOURS.get(line[:1], ""))
    return 1 if lines else 0


async def history(*, json: bool = False, which: Which = DEFAULT_CLUSTER) -> int:
    """List the applied configurations with their author, time and reason, newest first.

    The command exits with 0 if an operator has signed each of them, and 1 if one is marked as
    unverified.

    Parameters
    ----------
    json
        Print the list as JSON: in_use, history (each with number, digest, operator, reason and
        signed_at) and unverified (why a configuration could not be verified).
    """
    where = which.find()
    async with connected(where) as bus:
        verifier = Verifier(bus, where)
        now = await verifier.examine()
        found = [(one, await verifier.examine(one.number)) for one in now.history if one.number]
    entries = [verifier.entry(revision, stated) for stated, revision in found]
    doubts = {stated.number: revision.doubt for stated, revision in found if revision.doubt}
    if now.doubt:
        doubts[now.number] = now.doubt
    console = Console()
    if json:
        in_use = {"number": now.number, "digest": now.digest}
        print_json(in_use=in_use, history=entries, unverified=doubts)
    else:
        _show_history(now, entries, doubts, console)
    return 1 if any(doubts) else 0  # nobody signs number 0


def _show_history(
    now: configurations.Revision, entries: list[Applied], doubts: dict[int, str], console: Console
) -> None:
    table = Table("", "number", "digest", "applied", "by", "reason", box=None, padding=(0, 2, 0, 0))
    for one in entries:
        mark = "unverified" if one.number in doubts else "in use" * (one.number == now.number)
        row = (mark, str(one.number), one.digest[:12], arguments.local_time(one.signed_at))
        table.add_row(*row, Text(one.operator), Text(one.reason))
    if not now.number:
        console.print(f"in use: {now.name} ({now.digest[:12]})")
    console.print(table if entries else "no configuration was applied to this cluster yet")
    for number, doubt in doubts.items():
        console.print(Text(f"{f'configuration {number}' if number else now.name} {doubt}", "red"))


_COLOURS = {"+": "green", "-": "red", "@": "dim"}


def _lines(text: bytes) -> list[str]:
    return text.decode(errors="replace").splitlines()
