"""What the services of a Compose bundle and their image agree on."""

import os
import sys
from pathlib import Path

HOST_PROGRAMS = Path(sys.prefix) / "host-programs"
"""Only in the image: scripts that run some of its programs in the host's mount namespace."""
STATE, STATE_ON_HOST = Path("/var/lib/holdfast"), Path("/run/holdfast/state")
"""The state folder in the containers, and a link to it for processes outside of them."""
OUTLIVED = "HOLDFAST_OUTLIVED"
"""This variable is set for a service whose children outlive its container."""


def host_root() -> str:
    """The prefix for a path of the host: empty, except in a service of a bundle."""
    return "/proc/1/root" if OUTLIVED in os.environ else ""
