"""`kind = "process"` in the cluster file."""

from holdfast.kinds import program
from holdfast.kinds.program import ProgramSection
from holdfast.sections import Command


class ProcessResource(
    ProgramSection,
    frozen=True,
    kw_only=True,
    forbid_unknown_fields=True,
    tag_field="kind",
    tag="process",
):
    """A program that Holdfast starts, watches and stops (SIGTERM, then SIGKILL to its group).

    `{epoch}`, `{node}` and `{group}` in arguments and environment values are filled in at start.
    """

    command: Command
    directory: str | None = None

    def files(self) -> list[str]:
        """Its program."""
        return self.command[:1]

    def ending(self) -> object:
        """Its marks are all that a stop needs."""
        return None


def filled(text: str, group: str, epoch: int, node: str) -> str:
    """An argument or an environment value with its placeholders filled in."""
    return text.replace("{epoch}", str(epoch)).replace("{node}", node).replace("{group}", group)


MEANINGS = {
    "ProcessResource": {
        "command": "program and arguments, without a shell",
        "directory": "working folder, an absolute path",
        **program.MEANINGS,
    },
}
