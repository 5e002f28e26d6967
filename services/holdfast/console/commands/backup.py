"""`holdfast backup`, `holdfast restore`: one file with what a lost place or cluster needs."""

import shlex
import tempfile
from pathlib import Path

from rich.text import Text

from holdfast.client import arguments
from holdfast.client.connection import DEFAULT_CLUSTER, Which, connected
from holdfast.client.terminal import Console, print_json, warn
from holdfast.console.backups import (
    all_files,
    files_of_place,
    in_the_way,
    same_content,
    with_current_keys,
    write_backup,
)
from holdfast.console.frame.endings import exit_code
from holdfast.console.frame.results import framed
from holdfast.console.provision.backup import (
    EVENT_LOG,
    Manifest,
    event_log_of,
    read,
)
from holdfast.console.provision.credentials import REGISTER
from holdfast.console.provision.files import folder, replacing, unwritable, write
from holdfast.errors import HoldfastError
from holdfast.keys import operators, pins
from holdfast.local.disk_reserve import require_near_state

READABLE = 0o644


async def backup(file: Path, /, *, json: bool = False, which: Which = DEFAULT_CLUSTER) -> int:
    """Save what is needed to rebuild a place or the cluster, in one file that only you may read.

    The file holds the current and earlier cluster files, the event log, and all keys and
    certificates, but not the data of your services. Keep it encrypted and offline. An older file of
    the same name is replaced once the new one is complete.

    The command exits with 0 if the backup is complete, 1 if it lacks the keys of some places, and 2
    if it was not written.

    Parameters
    ----------
    file
        The file to write, such as holdfast.tar.gz.
    json
        Print a summary as JSON: cluster, made_at, version, configuration, places, without_keys
        (places), stopped (groups that an operator had stopped) and events (their number).
    """
    where = which.find()
    async with connected(where) as bus:
        try:
            with tempfile.TemporaryDirectory(prefix=".holdfast-", dir=file.parent) as room:
                manifest = await write_backup(bus, where, file, Path(room) / "record")
        except OSError as error:
            raise unwritable(file, error) from error
    console = Console(soft_wrap=True)
    if json:
        print_json(manifest)
    else:
        summary = f"{file}: cluster {manifest.cluster}, {manifest.events} events"
        console.print(Text(summary, "green"))
    if manifest.without_keys:
        names = ", ".join(manifest.without_keys)
        text = f"the keys of {names} are not in {where.secrets}, so they are not in the backup"
        cure = "run this on the machine with the `holdfast init` folder, or name it with --secrets"
        warn(f"{text}: {cure}", "bold red")
    return 1 if manifest.without_keys else 0


@framed
def restore(file: Path, /, *, out: Path, place: str | None = None) -> int:
    """Unpack a whole backup, or the files of one place, without overwriting anything.

    The command only writes files, and tells you the next step. A backup has no votes, leases or
    service state, because old votes could give a group two owners. A place that has lost its state
    learns from the others.

    The command exits with 0 if all files are unpacked, and 2 otherwise. In that case, fix the cause
    and run it again.

    Parameters
    ----------
    file
        A file that `holdfast backup` wrote.
    out
        The folder to unpack into. For a place, use /etc/holdfast.
    place
        Unpack only the cluster file and this place's keys, in the layout that the place needs.
    """
    found = with_current_keys(read(file))
    wanted = all_files(found) if place is None else files_of_place(found, place, file)
    event_log = out / EVENT_LOG if place is None and found.event_log else None
    taken = [str(path) for path in in_the_way(out, wanted)]
    if (
        event_log is not None
        and event_log.exists()
        and not same_content(event_log, event_log_of(file))
    ):
        taken.append(str(event_log))
    if taken:
        raise HoldfastError(
            f"already exists with other content: {', '.join(taken[:5])}",
            place=str(out),
            cure="move it away if it is not needed, or give another folder with --out",
        )
    missing = not all(path.exists() for path in (event_log or out, *map(out.joinpath, wanted)))
    for name, content in wanted.items():
        path = out / name
        folder(path.parent)
        write(
            path, content, READABLE if path.name in (REGISTER, operators.FILE, pins.FILE) else 0o600
        )
    if event_log is not None:
        with replacing(event_log) as written:
            for piece in event_log_of(file):
                require_near_state(out, len(piece))
                written.write(piece)
    _show_next_steps(found.manifest, out, place)
    return exit_code(0, changed=missing)


def _show_next_steps(manifest: Manifest, out: Path, place: str | None) -> None:
    console = Console(soft_wrap=True)
    made = arguments.local_time(manifest.made_at)
    what = f"{place} of " if place else ""
    console.print(Text(f"{out}: {what}cluster {manifest.cluster}, as of {made}", "green"))
    if place is not None:
        console.print(
            "If the cluster has a newer file, use that one: `holdfast config show > "
            "cluster.toml`. Then write the bus configuration, and start the services with empty "
            "state folders (`holdfast manual manual-setup`, from step 3 on)"
        )
        return
    state = f"--state {shlex.quote(str(out))}"
    console.print(Text(f"Give it to any command with `{state}`: see `holdfast manual disaster`"))
    if manifest.stopped:
        names = ", ".join(manifest.stopped)
        console.print(
            Text(
                f"an operator had stopped {names}: write `enabled = false` there, or it starts",
                "yellow",
            )
        )
