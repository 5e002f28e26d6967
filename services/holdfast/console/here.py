"""What a state folder says about the cluster that was started from it."""

from pathlib import Path

import msgspec

from holdfast.console.launcher.errors import LaunchError

CLUSTER_FILE = "cluster.json"


class Here(msgspec.Struct, frozen=True, kw_only=True):
    """What `<state>/cluster.json` says: the cluster that was started from this folder."""

    config: str
    secrets: str
    launcher: int = 0
    """The process that `holdfast up` is."""
    launcher_ticks: int = 0
    """When it was started, in clock ticks: a pid is given out again."""


def read_here(state: Path) -> Here:
    """What runs from a state folder. Raises LaunchError."""
    path = state / CLUSTER_FILE
    try:
        return msgspec.json.decode(path.read_bytes(), type=Here)
    except (OSError, msgspec.DecodeError) as error:
        raise LaunchError(
            "no cluster was started from this folder",
            place=str(state.absolute()),
            cure="give --state or set HOLDFAST_HOME: for an installed cluster, to the folder of "
            "`holdfast init`. To try one on this machine, start it with `holdfast up -c FILE`",
        ) from error
