"""What the states of a libvirt domain mean for its health and for a stop. Pure."""

from typing import NamedTuple, Self

from holdfast.codes import Code, Coded
from holdfast.events.fields import Health


class State(NamedTuple):
    """In the words of `virsh domstate --reason`."""

    name: str
    reason: str

    @classmethod
    def parse(cls, text: str) -> Self:
        """From a line such as `paused (I/O error)`."""
        name, _, reason = text.strip().partition(" (")
        return cls(name, reason.removesuffix(")"))

    def __str__(self) -> str:
        return f"{self.name} ({self.reason})"

    @property
    def off(self) -> bool:
        """Whether libvirt knows of no QEMU for it."""
        return self.name == "shut off"

    @property
    def running(self) -> bool:
        """Whether its processors run."""
        return self.name == "running"

    @property
    def crash(self) -> str:
        """What has ended the guest's system while its QEMU is still there; "" if nothing has."""
        if self == ("paused", "watchdog"):
            return "its watchdog has fired"
        panicked = self.name == "crashed" or self == ("paused", "crashed")
        return "its kernel has panicked" if panicked else ""

    @property
    def broken(self) -> bool:
        """Whether QEMU is there but the guest will not go on by itself."""
        return bool(self.crash) or self == DISK_ERROR


DISK_ERROR = State("paused", "I/O error")
SUSPENDED = State("paused", "user")
SAVING = State("paused", "saving")
MIGRATED = State("shut off", "migrated")
LEFT_PAUSED = tuple(State("paused", why) for why in ("migrating", "api error", "unknown"))
"""How libvirt may leave the source of a failed migration, as when it was restarted meanwhile."""


def health(state: State, *, disk_full: bool = False) -> tuple[Health, str]:
    """A guest that is paused for a snapshot or a reboot has not failed."""
    if disk_full:
        # A restart would lose its memory and free no space.
        full = "it is paused, its storage is full: make room, then `virsh resume`"
        return Health.DEGRADED, Coded(full, Code.PAUSED)
    if state.running:
        return Health.OK, "it is running"
    if state.name == "paused" and not state.broken:
        return Health.DEGRADED, Coded(f"it is paused ({state.reason})", Code.PAUSED)
    return Health.FAILED if state.off or state.broken else Health.DEGRADED, f"it is {state}"


def towards_shutdown(state: State, *, ours: bool) -> str | None:
    """The next virsh command of an orderly shutdown; None if there cannot be one.

    `ours`: its start here was completed. Any other paused guest must never get to run.
    """
    if state.off or state.broken or (state.name == "paused" and not ours):
        return None
    return {SUSPENDED: "resume", SAVING: "domjobabort"}.get(state, "shutdown")
