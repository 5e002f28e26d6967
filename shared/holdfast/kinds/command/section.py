"""`kind = "command"` in the cluster file."""

from holdfast.kinds import program
from holdfast.kinds.program import ProgramSection
from holdfast.sections import Command, Positive
from holdfast.structs import replace


class CommandResource(
    ProgramSection,
    frozen=True,
    kw_only=True,
    forbid_unknown_fields=True,
    tag_field="kind",
    tag="command",
):
    """A resource with your own start, stop and probe commands."""

    start: Command
    stop: Command
    probe: Command
    interval: Positive = 5.0
    deadline: Positive = 5.0

    def files(self) -> list[str]:
        """What starts it."""
        return self.start[:1]

    def ending(self) -> object:
        """The commands that see to it."""
        stop, probe = self.wrapped(self.stop), self.wrapped(self.probe)
        return stop, probe, self.environment

    def commands(self) -> CommandResource:
        """As the configured user runs them."""
        start, stop, probe = map(self.wrapped, (self.start, self.stop, self.probe))
        return replace(self, start=start, stop=stop, probe=probe, user=None, umask=None, limits={})


MEANINGS = {
    "CommandResource": {
        "start": "exits 0 when started; the program may come up later, within `start_timeout`",
        "stop": "exits 0 when told to stop; `probe` is then asked until it has stopped",
        "probe": "exits 0 if it runs, 7 or 3 if not, 127, 126 or 5 if it cannot run on this node;"
        " 1 if it failed; anything else is unknown",
        "interval": "time between runs of `probe`, where there are no `checks`",
        "deadline": "time limit for one such run; three in a row that exceed it are a failure",
        **program.MEANINGS,
    },
}
