"""The cluster file as a service uses it, on the day on which somebody saved a mistake in it, too.

What was loaded last is kept, whole, in the service's state folder. A service that starts while the
file cannot be used goes on with that: a typo must not cost what runs. Only a first start fails.

Once somebody applied a configuration to the cluster (`holdfast.applied`), that is what counts, and
the place's own file no longer does: but for what cannot be taken over live. Whoever changes that,
copies a file to every place and restarts it; so a file that differs there is the newer one.
"""

import logging
from pathlib import Path

import msgspec

from holdfast.applied.kept import Home
from holdfast.applied.record import digest, named, unpack
from holdfast.config import ClusterFile, claims
from holdfast.config.live import fixed
from holdfast.config.load import load
from holdfast.config.problem import ConfigError, Problem
from holdfast.errors import HoldfastError
from holdfast.local.durable import replace_durably
from holdfast.local.state_folder import LOCK

KEPT = "cluster.toml"
READ_AGAIN = 3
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
    """That of the configuration over which the place's own file counts."""


def in_use(
    file: Path, place: str, folder: Path, *, on_hosts: bool = False, home: Home | None = None
) -> InUse:
    """What was applied to the cluster, else the file, else what `folder` keeps of either.

    `home`: where the place keeps what was applied. Raises HoldfastError if none can be used.
    """
    own, wrong = _own(file, place, on_hosts=on_hosts)
    try:
        applied = _applied(home)
        used = own if applied is None else _newer(file, applied, own, wrong)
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
    # An early version kept no file, and a service may be new on a place that is not.
    ran = any(one.name != LOCK for one in folder.glob("*")) or any(folder.parent.glob(f"*/{KEPT}"))
    return [] if ran else found


def _conflict(cluster: ClusterFile) -> str:
    """The first conflict of claims, with its cure; empty if there is none."""
    for one in claims.problems(cluster):
        return f"{one.key}: {one.problem}; {one.cure}, then `holdfast config apply FILE`"[:900]
    return ""


def _applied(home: Home | None) -> InUse | None:
    """What was applied to the cluster, if anything was. Raises HoldfastError."""
    kept = home.read() if home is not None else None
    if home is None or kept is None:
        return None
    cluster = home.judged(kept.configuration)
    text = unpack(kept.configuration.packed)
    return InUse(cluster, text=text, number=kept.configuration.number)


def _newer(file: Path, applied: InUse, own: InUse | None, wrong: HoldfastError | None) -> InUse:
    """Of what was applied and the file: the file only if it differs in what needs a restart."""
    if own is None:
        return msgspec.structs.replace(applied, problem=in_words(wrong) if wrong else "")
    differing = [one.key for one in fixed(applied.cluster, own.cluster)]
    if not differing:
        return applied
    keys = ", ".join(differing[:5])
    _log.warning("%s counts, not configuration %d: it differs in %s", file, applied.number, keys)
    return msgspec.structs.replace(own, over=applied.number)


def _last(folder: Path, error: HoldfastError) -> InUse | None:
    """What this service used last, because of an error."""
    kept = recall(folder)
    if kept is None:
        return None
    _log.critical("%s. It continues with the last valid cluster file", error)
    return InUse(kept, in_words(error), _bytes(folder / KEPT))


def _although(own: InUse | None, error: HoldfastError) -> InUse:
    """The file, although something was applied that cannot be used; raises the error without."""
    if own is None:
        raise error
    _log.critical("%s. It begins with the place's own cluster file", error)
    return msgspec.structs.replace(own, problem=in_words(error))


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
        """What is wrong with it, and the cure; empty if services could start with it."""
        seen = (*self._look(), *(self._home.look() if self._home else ()))
        if seen != self._seen:
            try:
                own = usable(self._file, self._place, on_hosts=self._on_hosts)
                self._problem = self._edited() or _conflict(self._in_use(own))
            except HoldfastError as error:
                self._problem = f"{in_words(error)}; {MEANWHILE}"
            self._seen = seen
        return self._problem

    def _in_use(self, own: ClusterFile) -> ClusterFile:
        try:
            applied = _applied(self._home)
        except HoldfastError:
            return own  # each service reports that it cannot use what was applied
        return own if applied is None else applied.cluster

    def _edited(self) -> str:
        """That somebody changed it, and did not apply it. What was applied elsewhere is no fault
        of a file that is as it was then."""
        kept = self._home.read() if self._home else None
        if kept is None or digest(_bytes(self._file)) in (kept.own, kept.configuration.digest):
            return ""
        return (
            f"{self._file} was changed, but {named(kept.configuration)} is in use: "
            f"`holdfast config apply {self._file}` makes it the cluster's, `holdfast config show` "
            "prints the one in use"
        )

    def _look(self) -> tuple[int, ...]:
        """What changes with its content."""
        try:
            found = self._file.stat()
        except OSError as error:
            return (error.errno or 0,)
        return found.st_dev, found.st_ino, found.st_size, found.st_mtime_ns, found.st_ctime_ns


def recall(folder: Path) -> ClusterFile | None:
    """What was kept there; None if nothing that can be used."""
    try:
        return load(folder / KEPT)
    except HoldfastError:
        return None


def in_words(error: HoldfastError) -> str:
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
