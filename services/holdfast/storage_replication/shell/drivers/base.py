"""What every driver can do. Drivers block: they are called in a thread, with a deadline."""

from typing import NamedTuple, Protocol, runtime_checkable

from holdfast.storage_replication.core.epochs import Mark


class VolumeProblem(Exception):
    """The volume is not usable, or not by us. Its text is the reason, for people."""


class ProbeResult(NamedTuple):
    """What a node sees of a volume that it need not own."""

    size: int
    """Bytes."""
    epoch: int
    """The highest at which it was activated, as the volume itself has it."""
    number: str = ""
    """That its storage gave it, the same on every node; "": it has none."""


class Driver(Protocol):
    """One configured volume. Every method is idempotent and may be called again after a hang."""

    name: str
    place: str
    """What it is on this node, for people."""

    def activate(self, wanted: Mark, *, marked: bool) -> None:
        """Make it usable here and durably refuse older epochs on the volume itself. `marked`: it
        was active before, somewhere, so it must bear a mark.

        Raises VolumeProblem or OSError; then older promises still hold.
        """
        ...

    def release(self) -> None:
        """Give it up. Raises VolumeProblem or OSError."""
        ...

    def probe(self, active: Mark) -> None:
        """Prove that it takes writes and that nobody activated it since.

        Raises VolumeProblem or OSError.
        """
        ...


@runtime_checkable
class Inspectable(Driver, Protocol):
    """A driver whose volumes stand in `holdfast volume status`, whoever owns them."""

    def inspect(self) -> ProbeResult:
        """What this node sees of it; nothing is changed. Raises VolumeProblem or OSError."""
        ...
