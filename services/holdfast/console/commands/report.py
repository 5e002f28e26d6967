"""`holdfast report`: one file for a bug report, without secrets."""

import os
from datetime import UTC, datetime
from pathlib import Path

import msgspec
from rich.text import Text

from holdfast.client.connection import DEFAULT_CLUSTER, Which
from holdfast.client.terminal import Console, print_json
from holdfast.console.doctor import access, archive, collecting
from holdfast.console.progress import Progress
from holdfast.errors import HoldfastError


async def report(
    file: Path | None = None, /, *, json: bool = False, which: Which = DEFAULT_CLUSTER
) -> int:
    """Write one file with everything that a bug report needs.

    The file holds the event log, the deciders' inputs, the configuration, the status, checks and
    logs. Secrets are removed, but names and addresses are not. Only you can read the file. The
    command also works while the cluster is down, and lists what it could not collect.

    The command exits with 0 if the file is complete, 1 if it is written but the leader or a place
    did not answer, and 2 if it is not written.

    Parameters
    ----------
    file
        A new file. The default is holdfast-report-TIME.tar.gz in the current folder.
    json
        Print a summary as JSON: file, cluster, made_at, version, events, events_changed, files,
        missing and complete.
    """
    file = file or Path(f"holdfast-report-{datetime.now(UTC):%Y%m%dT%H%M%SZ}.tar.gz")
    _require_new(file)
    found = access.find(which)
    with Progress("report", 3, steps=True) as progress:
        async with access.connected(found) as asker:
            progress.update(0, note="examining the places")
            evidence = await collecting.collect(found, asker)
            progress.update(1, note="fetching the record, logs and inputs")
            known = []
            if isinstance(asker, access.Asker) and evidence.running:
                known = await asker.configurations(earlier=True)
            made = archive.Report(found, evidence, known)
            await made.collect(asker)
        progress.update(2, note="packing")
        contents = made.save(file)
    console = Console(soft_wrap=True)
    if json:
        print_json({"file": str(file), **msgspec.structs.asdict(contents)})
    else:
        console.print(
            Text(f"{file}: cluster {contents.cluster}, {contents.events} events", "green")
        )
        for one in contents.missing:
            console.print(Text(f"not in it: {one}", "yellow"))
        console.print("Known secrets are removed. Look through it before you send it.")
    return 0 if contents.complete else 1


def _require_new(file: Path) -> None:
    if os.path.lexists(file):
        raise HoldfastError("already exists", place=str(file), cure="give another name")
    if not (os.path.isdir(file.parent) and os.access(file.parent, os.W_OK)):
        cure = "give a file in a folder that you may write to"
        raise HoldfastError("cannot be written", place=str(file), cure=cure)
