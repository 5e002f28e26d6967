"""The names by which everything on a host recognises a rehearsal."""

from pathlib import Path

FOLDER = Path("/run/holdfast-rehearsal")
"""Each run has a folder here, below which lie all of its mounts that the host can see."""
SLICE = "holdfast_rehearsal_"
"""How the name of a run's control group begins. With dashes, systemd would nest slices."""


def in_rehearsal(cgroup: str) -> bool:
    """Whether the control group of that name is a run's, or lies below one."""
    return f"/{SLICE}" in f"/{cgroup}"
