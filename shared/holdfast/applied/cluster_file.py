"""Chooses the cluster file that a service runs with, and falls back to the last valid one.

What was loaded last is kept, whole, in the service's state folder. A service that starts while the
file cannot be used goes on with that: a typo must not cost what runs. Only a first start fails.

Once somebody applied a configuration to the cluster (`holdfast.applied`), that is what counts.
The place's own file then decides only the layout (`holdfast.applied.local_file`).
"""

import logging
from pathlib import Path

import msgspec

from holdfast.applied.local_file import edited_settings, original, with_own_layout
from holdfast.applied.restarts import outstanding
from holdfast.applied.signed import digest, named, unpack
from holdfast.applied.stored import Home
from holdfast.config import ClusterFile, claims
from holdfast.config.live import LIVE, differing, layout
from holdfast.config.load import load
from holdfast.config.problem import ConfigError, Problem
from holdfast.errors import HoldfastError
from holdfast.local.files import replace_durably
from holdfast.local.state_folder import LOCK

KEPT = "cluster.toml"
READ_AGAIN = 3
MAX_NAMED_KEYS = 3
MEANWHILE = "until it is corrected, services start with the last valid one"
_log = logging.getLogger("holdfast.config")


class InUse(msgspec.Struct, frozen=True):
    """What a service works with. `problem`: why that is not what the file says; else empty."""

    cluster: ClusterFile
    problem: str = ""
    text: bytes = b""
    """As its author wrote it."""
    number: int = 0
    """That of the configuration which was applied; 0: it is the place's own file."""
    over: int = 0
    """That of the configuration whose layout differs from that of the place's own file."""
    overridden: tuple[str, ...] = ()
    """The keys of the layout that differ."""


def in_use(
    file: Path, place: str, folder: Path, *, on_hosts: bool = False, home: Home | None = None
) -> InUse:
    """What was applied to the cluster, else the file, else what `folder` keeps of either.

    `home`: where the place keeps what was applied. Raises HoldfastError if none can be used.
    """
    own, wrong = _own(file, place, on_hosts=on_hosts)
    try:
        used = _applied(home, own) or own
        if used is not None and wrong is not None:
            used = msgspec.structs.replace(used, problem=one_line(wrong))
        if used is not None:
            _has(used.cluster, place, str(file), on_hosts=on_hosts)
    except HoldfastError as error:
        # The file may be older than what ran here last, so that comes first.
        return _last(folder, error) or _although(own, error)
    if used is None:
        assert wrong is not None, "there is a file, or what is wrong with it"
        return _last(folder, wrong) or _although(None, wrong)
    if not used.number and (conflicts := _new_conflicts(used.cluster, folder)):
        wrong = ConfigError(str(file), conflicts)
        return _last(folder, wrong) or _although(None, wrong)
    if used.overridden:
        keys = ", ".join(used.overridden)
        _log.warning("%s overrides configuration %d in %s", file, used.over, keys)
    if conflict := _conflict(used.cluster):
        _log.warning("%s", conflict)
    keep(used.text, folder)
    return used


def _own(file: Path, place: str, *, on_hosts: bool) -> tuple[InUse | None, HoldfastError | None]:
    """The place's own file, or what is wrong with it."""
    try:
        cluster, text = _whole(file, place, on_hosts=on_hosts)
    except HoldfastError as error:
        return None, error
    return InUse(cluster, text=text), None


def _new_conflicts(cluster: ClusterFile, folder: Path) -> list[Problem]:
    """The conflicts of claims, but for those that the place has already run with."""
    found = claims.problems(cluster)
    if found and (last := recall(folder)) is not None:
        known = claims.problems(last)
        return [one for one in found if one not in known]
    # A service may be new on a place that is not.
    ran = any(one.name != LOCK for one in folder.glob("*")) or any(folder.parent.glob(f"*/{KEPT}"))
    return [] if ran else found


def _conflict(cluster: ClusterFile) -> str:
    """The first conflict of claims, with its cure; empty if there is none."""
    for one in claims.problems(cluster):
        return f"{one.key}: {one.problem}; {one.cure}, then `holdfast config apply FILE`"[:900]
    return ""


def _applied(home: Home | None, own: InUse | None) -> InUse | None:
    """What was applied to the cluster, if anything was, with the layout of `own`.

    Raises HoldfastError.
    """
    kept = home.read() if home is not None else None
    if home is None or kept is None:
        return None
    cluster = home.judged(kept.configuration)
    text = unpack(kept.configuration.packed)
    applied = InUse(cluster, text=text, number=kept.configuration.number)
    if own is None or not own.text:
        return applied
    return with_layout(applied, own)


def with_layout(applied: InUse, own: InUse) -> InUse:
    """Return `applied` with the layout of `own`. Raises ConfigError if that does not fit in."""
    keys = differing(layout(applied.cluster), layout(own.cluster))
    if not keys:
        return applied
    cluster, text = with_own_layout(applied.text, own.text, keys)
    named_keys = tuple(".".join(key) for key in keys)
    return InUse(cluster, text=text, over=applied.number, overridden=named_keys)


def _last(folder: Path, error: HoldfastError) -> InUse | None:
    """What this service used last, because of an error."""
    kept = recall(folder)
    if kept is None:
        return None
    _log.critical("%s. It continues with the last valid cluster file", error)
    return InUse(kept, one_line(error), _bytes(folder / KEPT))


def _although(own: InUse | None, error: HoldfastError) -> InUse:
    """The file, although something was applied that cannot be used; raises the error without."""
    if own is None:
        raise error
    _log.critical("%s. It begins with the place's own cluster file", error)
    return msgspec.structs.replace(own, problem=one_line(error))


def usable(file: Path, place: str, *, on_hosts: bool = False) -> ClusterFile:
    """The cluster file, if it loads and has this place. Raises HoldfastError.

    `on_hosts`: it must have it as a host, for a witness runs no groups.
    """
    cluster = load(file)
    _has(cluster, place, str(file), on_hosts=on_hosts)
    return cluster


def _has(cluster: ClusterFile, place: str, file: str, *, on_hosts: bool) -> None:
    """Raises HoldfastError if the place is not in it."""
    places = cluster.nodes if on_hosts else cluster.places()
    if place not in places:
        what = "a host" if place in cluster.places() else "in it"
        raise HoldfastError(
            f"{place!r} is not {what}",
            place=file,
            cure=f"--place must be one of {', '.join(places)}; put it back if it was taken out by "
            "mistake, else stop its services",
        )


class Watched:
    """The place's file as it is now: judged anew when it has changed, or what was applied has.

    Blocks as reading a file does.
    """

    def __init__(
        self, file: Path, place: str, *, on_hosts: bool = False, home: Home | None = None
    ) -> None:
        self._file, self._place, self._on_hosts, self._home = file, place, on_hosts, home
        self._seen: tuple[int, ...] | None = None
        self._problem = ""

    def problem(self) -> str:
        """What is wrong with it, or which restarts are outstanding, and the cure; else empty."""
        seen = (*self._version(), *(self._home.version() if self._home else ()))
        if seen != self._seen:
            try:
                cluster, text = _whole(self._file, self._place, on_hosts=self._on_hosts)
                own = InUse(cluster, text=text)
                used = self._in_use(own)
                self._problem = self._edited(own, used) or _conflict(used.cluster)
            except HoldfastError as error:
                self._problem = f"{one_line(error)}; {MEANWHILE}"
            self._seen = seen
        return self._problem or (outstanding(self._home.state) if self._home else "")

    def _in_use(self, own: InUse) -> InUse:
        try:
            return _applied(self._home, own) or own
        except HoldfastError:
            return own  # each service reports that it cannot use what was applied

    def _edited(self, own: InUse, used: InUse) -> str:
        """Report an edit that nobody applied. An old file, or a new layout alone, is no fault."""
        kept = self._home.read() if self._home else None
        if kept is None or digest(own.text) in (kept.own, kept.configuration.digest):
            return ""
        base = original(kept, own.cluster, own.text)
        keys = [".".join(key) for key in edited_settings(used.cluster, own.cluster, base)]
        unedited = [_live(one) for one in (used.cluster, base) if one is not None]
        if used.overridden and not keys and _live(own.cluster) in unedited:
            return ""
        where = f" in {', '.join(keys[:MAX_NAMED_KEYS])}" if keys else ""
        return (
            f"{self._file} was changed{where}, but {named(kept.configuration)} is in use: "
            f"`holdfast config apply {self._file}` makes it the cluster's, `holdfast config show` "
            "prints the one in use"
        )

    def _version(self) -> tuple[int, ...]:
        """What changes with its content."""
        try:
            found = self._file.stat()
        except OSError as error:
            return (error.errno or 0,)
        return found.st_dev, found.st_ino, found.st_size, found.st_mtime_ns, found.st_ctime_ns


def _live(cluster: ClusterFile) -> list[object]:
    return [getattr(cluster, section) for section in LIVE]


def recall(folder: Path) -> ClusterFile | None:
    """What was kept there; None if nothing that can be used."""
    try:
        return load(folder / KEPT)
    except HoldfastError:
        return None


def one_line(error: HoldfastError) -> str:
    """The error on one line, for a reason."""
    return f"{error.place}: {error.problem}; {error.cure}"[:900].replace("\n", " ")


def _whole(file: Path, place: str, *, on_hosts: bool) -> tuple[ClusterFile, bytes]:
    """The cluster and the text that says it, though somebody may be saving the file just now."""
    for _ in range(READ_AGAIN):
        before = _bytes(file)
        cluster = usable(file, place, on_hosts=on_hosts)
        if before and _bytes(file) == before:
            return cluster, before
    return cluster, b""


def _bytes(path: Path) -> bytes:
    try:
        return path.read_bytes()
    except OSError:
        return b""


def keep(text: bytes, folder: Path) -> None:
    """For the next start. It may name passwords, so nobody else reads it."""
    path = folder / KEPT
    if not text or _bytes(path) == text:
        return
    try:
        replace_durably(path, text, mode=0o600)
    except OSError as error:
        _log.error(
            "%s cannot be written: %s. If the cluster file cannot be used at the next start, this "
            "service uses an older one, or does not start",
            path,
            error,
        )
