"""The identity and the age of this boot."""

import os

from holdfast.clock import kernel_boot, monotonic
from holdfast.local import proctable


def boot_id() -> str:
    """Identity of this boot of this place; it changes whenever the old processes are surely gone.

    `HOLDFAST_BOOT_ID` wins: hosts simulated on one machine get theirs from their launcher. Else it
    is the kernel's boot id and the start of PID 1, which in a container names the container's run
    and on a host never changes within a boot.
    """
    given = os.environ.get("HOLDFAST_BOOT_ID")
    if given:
        return given
    return f"{kernel_boot()}.{proctable.start_ticks(1)}"


def uptime() -> float | None:
    """Seconds since the boot that `boot_id` names began; None for a simulated host."""
    if os.environ.get("HOLDFAST_BOOT_ID"):
        return None
    return max(0.0, monotonic() - proctable.start_ticks(1) / os.sysconf("SC_CLK_TCK"))
