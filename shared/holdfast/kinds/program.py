"""The keys that set the user and limits of a resource's programs: `user`, `umask`, `limits`.

A shell, `prlimit` and `setpriv` set that and become the program, one after the other: it keeps its
process id, and what is asked of a directory of users that hangs stalls only itself.
"""

from collections.abc import Iterator
from typing import Annotated

from msgspec import Meta

from holdfast.kinds.section import Fault, ResourceSection

LIMITS = (
    *("as", "core", "cpu", "data", "fsize", "locks", "memlock", "msgqueue", "nice", "nofile"),
    *("nproc", "rss", "rtprio", "rttime", "sigpending", "stack"),
)
_SCRIPT = """user=$1 mask=$2 home=$3; shift 3
[ -z "$mask" ] || umask "$mask"
[ -n "$user" ] || exec "$@"
entry=$(getent passwd "$user") || { echo "there is no user $user on this node"; exit 126; }
name=${entry%%:*}; entry=${entry%:*}; USER=$name LOGNAME=$name; export USER LOGNAME
[ -n "$home" ] || { HOME=${entry##*:}; export HOME; }
exec setpriv --reuid "$name" --regid "$(id -g "$name")" --init-groups -- "$@"
"""


class ProgramSection(ResourceSection, frozen=True, kw_only=True):
    """What kinds have in common whose programs Holdfast itself runs."""

    environment: dict[str, str] = {}
    user: Annotated[str, Meta(pattern=r"^[A-Za-z0-9_][A-Za-z0-9_.-]{0,31}$")] | None = None
    umask: Annotated[str, Meta(pattern=r"^0?[0-7]{3}$")] | None = None
    limits: dict[str, Annotated[int, Meta(ge=0)] | Annotated[str, Meta(pattern="^unlimited$")]] = {}

    def wrapped(self, command: list[str]) -> list[str]:
        """The command that becomes `command`, as that user and so limited."""
        if self.user is not None or self.umask is not None:
            home = self.environment.get("HOME", "")
            how = [self.user or "", self.umask or "", home]
            command = ["/bin/sh", "-c", _SCRIPT, "run", *how, *command]
        if self.limits:
            bounds = [f"--{name}={value}" for name, value in self.limits.items()]
            command = ["prlimit", *bounds, *command]
        return command

    def faults(self) -> Iterator[Fault]:
        """A limit that does not exist."""
        for name in self.limits:
            if name not in LIMITS:
                cure = f"the names are {', '.join(LIMITS)}"
                yield Fault(f"limits.{name}", "there is no such limit", cure)


MEANINGS = {
    "environment": "extra environment variables for its programs",
    "user": "the user its programs run as, with groups and `HOME`; default recovery's user",
    "umask": 'the umask of its programs, such as `"027"`',
    "limits": "resource limits, named as in `prlimit`, such as `{ nofile = 65536 }`",
}
