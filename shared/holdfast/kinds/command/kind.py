"""Commands, for recovery; and whether this node has the user that they run as."""

from holdfast.checks import command
from holdfast.kinds.command.running import CommandKind
from holdfast.kinds.program import ProgramSection
from holdfast.kinds.section import CommandCheck, ResourceSection
from holdfast.kinds.site import Site

NO_SUCH_USER = 2
"""Exit code of getent."""


def make(config: ResourceSection, site: Site) -> CommandKind:
    """For this kind, and for every other one that consists of commands."""
    commands = config.commands()
    if commands is None:
        raise TypeError(f"{type(config).__name__} has no commands, and its kind no `make`")
    return CommandKind(
        commands, node=site.node, log=site.log, dead_man=site.dead_man, spawned=site.spawned
    )


async def missing(config: ProgramSection) -> str:
    """Why this node could not run it. A process asks, because a directory of users may hang."""
    if config.user is None:
        return ""
    asked = await command.run(CommandCheck(command=["getent", "passwd", config.user]))
    if asked.measurements.get("exit_code") == NO_SUCH_USER:
        return f"there is no user {config.user} on this node: add it, or correct `user`"
    return ""
