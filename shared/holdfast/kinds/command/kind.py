"""Whether this node has the user that a resource's programs run as."""

from holdfast.checks import command
from holdfast.kinds.program import ProgramSection
from holdfast.kinds.section import CommandCheck

NO_SUCH_USER = 2
"""Exit code of getent."""


async def missing(config: ProgramSection) -> str:
    """Why this node could not run it. A process asks, because a directory of users may hang."""
    if config.user is None:
        return ""
    asked = await command.run(CommandCheck(command=["getent", "passwd", config.user]))
    if asked.measurements.get("exit_code") == NO_SUCH_USER:
        return f"there is no user {config.user} on this node: add it, or correct `user`"
    return ""
