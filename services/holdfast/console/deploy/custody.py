"""Finds the keys that exist on one machine only."""

import contextlib
import shlex
from pathlib import Path

from holdfast.client.terminal import report
from holdfast.console.deploy.home import OPERATOR_PLACES, SETTINGS, Home
from holdfast.console.deploy.machine import read_file
from holdfast.console.provision.files import write
from holdfast.errors import HoldfastError
from holdfast.keys import pins

BACKED_UP = "backed_up"
"""In the folder of `holdfast init`: the revision of the keys in its last backup."""


def note_backup(folder: Path) -> None:
    """A backup has the folder's keys now."""
    with contextlib.suppress(HoldfastError):  # a read-only folder keeps its warning
        if (folder / SETTINGS).exists():
            write(folder / BACKED_UP, _revision(folder))


def _revision(folder: Path) -> str:
    return f"{pins.Current(folder).get().revision}\n"


def risks(secrets: Path) -> list[tuple[str, str]] | None:
    """Each with its cure. None for a folder that does not tell. Raises HoldfastError."""
    whole = (secrets / SETTINGS).exists()
    places = read_file(secrets / OPERATOR_PLACES).split()
    places = Home(secrets).settings().operators if whole else places
    found = []
    if len(places) == 1:
        text = f"of the places only {places[0]} has the operator's key"
        found.append((text, "run `holdfast init` with `--operator` for each host, then `deploy`"))
    if whole and read_file(secrets / BACKED_UP) != _revision(secrets):
        text = f"the present keys in {secrets} exist on this machine only"
        backup = f"holdfast backup FILE --state {shlex.quote(str(secrets))}"
        found.append((text, f"run `{backup}`, and keep that file elsewhere"))
    return found if whole or places else None


def warn(folder: Path) -> None:
    """Print them."""
    for text, cure in risks(folder) or ():
        report(f"warning: {text}: {cure}", style="yellow")
