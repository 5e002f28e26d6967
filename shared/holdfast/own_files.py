"""Checks the files of a place that its running services need only for a failover or a restart."""

import os
import sys
from collections.abc import Iterable
from pathlib import Path

from holdfast.healthcheck import is_alive
from holdfast.local.paths import MOUNTS
from holdfast.local.writable import unwritable

_SERVICES = ("failover_decider", "monitor", "notifier", "recovery", "storage_replication")
_SECRETS = ("ca.pem", "client.pem", "client.key", "server.pem", "server.key")
_RUN = Path("/run/holdfast")


class OwnFiles:
    """What a place needs depends on its set-up, so a file counts once it has been seen."""

    def __init__(self, state: Path, secrets: Path) -> None:
        self._state, self._seen = state, set[Path]()
        keys = (*_SECRETS, *(f"{one}.nk" for one in _SERVICES))
        self._files = [Path(sys.executable), *(secrets / name for name in keys)]

    def problem(self, *, mounts: bool = False) -> str:
        """The first one, with its cure; else empty. `mounts`: the node mounts volumes. Blocks."""
        there = set(filter(os.path.exists, self._files))
        self._seen |= there
        if gone := self._seen - there:
            return f"{min(gone)} is gone, so no service can start: restore it from a backup"
        journals = self._state / "recovery/groups"
        if is_alive(self._state, "recovery") and not os.path.exists(journals):
            return f"{journals} is gone: `systemctl restart holdfast@recovery`"
        folders = [journals, *(self._state / one for one in (*_SERVICES, "recovery/log"))]
        folders = list(filter(os.path.exists, [*folders, Path(MOUNTS)] if mounts else folders))
        folders += [_RUN] if mounts else []
        return next(filter(None, map(unwritable, folders)), "")


def missing_for_page(place: str, files: Iterable[str]) -> str:
    """Return which file the place lacks to serve the web page; empty if it lacks none. Blocks.

    Only a service of systemd can tell, since a container sees other files than the page's does.
    """
    for file in files if "INVOCATION_ID" in os.environ else ():
        try:
            os.stat(file)
        except FileNotFoundError:
            return f"{place} serves no web page, because {file} is missing: copy that file there"
        except OSError:
            continue  # only root may look into its folder
    return ""
