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
    """Write the record, the deciders' inputs, configuration, status, checks and logs to one file.

    Secrets are removed; names and addresses are not. Only you may read the file. It also works
    while the cluster is down, and says what it could not get.

    Exit code 0: written; 1: written, but the leader or a place did not answer; 2: not written.

    Parameters
    ----------
    file
        A new file: default holdfast-report-TIME.tar.gz in this folder.
    json
        Print what is in it as JSON: file, cluster, made_at, version, events, events_changed, files,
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
