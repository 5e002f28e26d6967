"""Which cluster a command is about, and with which keys it talks to it."""

import os
import sys
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated

import msgspec
from cyclopts import Parameter

from holdfast.applied.cluster_file import recall
from holdfast.bus.bus import Bus
from holdfast.config.load import load
from holdfast.config.model import ClusterFile
from holdfast.config.problem import ConfigError
from holdfast.console.connection import connect
from holdfast.console.here import CLUSTER_FILE, read_here

CONNECT_TIMEOUT = 5.0
PLACE = Path("/etc/holdfast")


class Whereabouts(msgspec.Struct, frozen=True, kw_only=True):
    """A cluster file and the folder of `holdfast init` that holds `operator/operator.nk`."""

    cluster: ClusterFile
    secrets: Path

    async def connect(self) -> Bus:
        """The bus as the operator. Raises HoldfastError."""
        return await connect(self.cluster, self.secrets, "operator", timeout=CONNECT_TIMEOUT)


def state_folder(state: Path | None) -> Path:
    """The state folder meant: the option, else $HOLDFAST_HOME, else `.holdfast` here."""
    return (state or Path(os.environ.get("HOLDFAST_HOME", ".holdfast"))).absolute()


@Parameter(name="*")
@dataclass(frozen=True, kw_only=True)
class Which:
    """The options of every command that talks to a cluster."""

    state: Annotated[Path | None, Parameter(name=["--state", "-s"])] = None
    """The folder of `holdfast init` or `holdfast up`: default $HOLDFAST_HOME, else .holdfast."""
    config: Annotated[Path | None, Parameter(name=["--config", "-c"])] = None
    """The cluster file, for a cluster that was not started by `holdfast up`."""
    secrets: Path | None = None
    """The folder of `holdfast init`; it needs `operator/operator.nk` only."""

    def find(self) -> Whereabouts:
        """The cluster of `--config` and `--secrets`, else the state folder's, else this place's.

        `HOLDFAST_CONFIG` and `HOLDFAST_SECRETS` stand for options that are not given, unless
        `--state` is. Raises HoldfastError.
        """
        config, secrets = self.config, self.secrets
        if self.state is None:
            config, secrets = config or _named("CONFIG"), secrets or _named("SECRETS")
        if config is not None and secrets is not None:
            return Whereabouts(cluster=_usable(config, _folders_here()), secrets=secrets)
        folder = state_folder(self.state)
        if not (folder / CLUSTER_FILE).exists():
            homes = [(folder, folder)]
            if self.state is None and _named("HOME") is None:
                homes.append((PLACE, PLACE / "secrets"))
            for home, keys in homes:
                if os.access(keys / "operator", os.R_OK):
                    cluster = _usable(config or home / "cluster.toml", _folders_here())
                    return Whereabouts(cluster=cluster, secrets=secrets or keys)
        here = read_here(folder)
        kept = (folder / "places").glob("*/*")
        return Whereabouts(
            cluster=_usable(config or Path(here.config), kept),
            secrets=secrets or Path(here.secrets),
        )

    async def connect(self) -> Bus:
        """The cluster's bus as the operator. Raises HoldfastError."""
        return await self.find().connect()


HERE = Which()
"""The cluster that was started from the usual folder."""


def _named(what: str) -> Path | None:
    value = os.environ.get(f"HOLDFAST_{what}")
    return Path(value) if value else None


def _usable(config: Path, folders: Iterable[Path]) -> ClusterFile:
    """The cluster file; if it cannot be used, what a service here keeps of it: on the very day on
    which a mistake is in it, people ask how their cluster is. Raises ConfigError."""
    try:
        return load(config)
    except ConfigError as error:
        kept = next(filter(None, map(recall, sorted(folders))), None)
        if kept is None:
            raise
        sys.stderr.write(f"{error}\nusing the last valid cluster file of this place instead\n")
        return kept


def _folders_here() -> Iterable[Path]:
    """The services' folders of this place, if the environment names it as it does for services."""
    state = os.environ.get("HOLDFAST_STATE")
    try:
        return list(Path(state).iterdir()) if state else []
    except OSError:
        return []
