"""The root of Holdfast's errors: each says what is wrong, where, and what the operator can do."""

from enum import StrEnum


class Repair(StrEnum):
    """A kind of work on a machine that no command of Holdfast does. The values are published."""

    MACHINE = "machine"
    """Switch it on, or start a blank one at its address if it is lost."""
    NETWORK = "network"
    SERVICE = "service"
    """Make a service of that machine start or answer again."""
    DISK = "disk"
    SOFTWARE = "software"
    """Install the package, account, device or file that is missing."""


class HoldfastError(Exception):
    """An error with its cure. `place` is a file, subject, key or path; `cure` is an instruction.

    For programs, `command` repeats the command that the cure names, and `repairs` the work that it
    asks for on the machine `place`.
    """

    repairs: tuple[Repair, ...] = ()

    def __init__(self, problem: str, *, place: str, cure: str, command: str = "") -> None:
        super().__init__(f"{place}: {problem}\n  cure: {cure}")
        self.problem = problem
        self.place = place
        self.cure = cure
        self.command = command

    def each(self) -> list[HoldfastError]:
        """The errors that this one stands for."""
        return [self]
