"""Excuses the failures that follow when others stop, restart or upgrade a service. Pure.

A pause begins when a watcher gives a `Pause` as its reason. It ends when the resource is up again
and the checks of the excused resources have passed, or when its time is over. Meanwhile their bad
observations are held back, and the probe `paused` says why. So recovery hears of no failure, and no
limit is used up.

A stop that holds has no time limit. It shows as `left-down`, which fails `status`. So does a
failure under a running package manager: a restart would run a program that is half replaced.
"""

import math
from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass

from holdfast.events.fields import CHECK_PROBES, Health, Layer
from holdfast.kinds.base import Pause, PausedBy
from holdfast.monitor.core.observation import Observation, Subject
from holdfast.probes import ProbeName, effect_of
from holdfast.structs import replace

LONGEST = 1800.0
"""Seconds for which restarts and packages excuse a resource whose checks never pass in between."""
TOLD_AFTER = 5.0
"""Seconds for which a failure under the package manager must last. One failed check is none."""
_BELOW_SERVICES = (ProbeName.ADDRESS, ProbeName.FILESYSTEM, ProbeName.FOLDERS)


@dataclass(frozen=True, slots=True)
class Reach:
    """What the cluster file says about a paused resource. The resources are entities."""

    start_timeout: float
    dependents: Collection[str]
    """The resource, and those that start after it."""
    group: Collection[str]


@dataclass(slots=True)
class _Pause:
    subject: Subject
    """The watcher's."""
    cause: Pause
    reach: Reach
    since: float
    until: float = 0.0
    up_since: float | None = None
    """None while the resource is down."""
    held: bool = False
    """A stop has held, so people have been told, and hear of the end when the checks pass."""
    over: bool = False
    """The pause has run out. The resource gets no other one before its checks have passed."""

    @property
    def excused(self) -> Collection[str]:
        """The resources whose failures it explains. Others may need a unit without saying so."""
        return self.reach.dependents if self.cause.by is PausedBy.ITSELF else self.reach.group

    def excuses(self, subject: Subject) -> bool:
        """Whether it explains a failure. Under a stop that holds, nothing may be restarted."""
        covers = self.cause.by is PausedBy.HOLD or subject.probe not in _BELOW_SERVICES
        return not self.over and covers and subject.entity in self.excused


class Pauses:
    """The pauses of this node's resources. Times are monotonic seconds."""

    def __init__(self, reach: Callable[[str], Reach], packages_change: Callable[[], bool]) -> None:
        self._reach, self._packages_change = reach, packages_change
        self._pauses: dict[str, _Pause] = {}
        self._latest: dict[Subject, tuple[Observation, float]] = {}
        self._held: dict[Subject, Observation] = {}
        self._left_since: dict[Subject, float] = {}
        """Since when a failure waits for the package manager."""
        self._told: dict[Subject, str] = {}
        self._stale: set[str] = set()

    def take(self, seen: Observation, now: float) -> list[Observation]:
        """Return the observations that count now, given this one."""
        subject = seen.subject
        of_resource = subject.entity.startswith("resource/") and subject.layer is Layer.APPLICATION
        if not of_resource or not effect_of(subject.probe, subject.layer).of_resource:
            return [seen]
        seen = self._with_history(seen)
        self._follow(seen, now)
        if isinstance(seen.reason, Pause):
            seen = replace(seen, state=seen.reason.otherwise, reason=str(seen.reason))
        self._latest[subject], self._held[subject] = (seen, now), seen
        return self.due(now)

    def due(self, now: float) -> list[Observation]:
        """Return the changes of the pauses, and the held observations that count by now."""
        for entity, pause in list(self._pauses.items()):
            pause.over |= now >= pause.until
            if self._has_passed(pause):
                del self._pauses[entity]
        counting = [seen for seen in self._held.values() if not self._withholds(seen, now)]
        for seen in counting:
            del self._held[seen.subject]
        return [*self._changes(now), *counting]

    def take_stale(self) -> set[str]:
        """Return the resources whose watchers must forget the crashes that a pause has caused."""
        stale, self._stale = self._stale, set()
        return stale

    def forget(self, entity: str, now: float) -> list[Observation]:
        """Drop a resource that has ended, and return what follows from that."""
        self._pauses.pop(entity, None)
        for subject in [subject for subject in self._latest if subject.entity == entity]:
            del self._latest[subject]
            self._held.pop(subject, None)
            self._left_since.pop(subject, None)
        return self.due(now)

    def forget_checks(self, entity: str) -> None:
        """Drop the results of a resource's checks, because the cluster file has other ones now."""
        for subject in [one for one in self._latest if one.entity == entity and _is_check(one)]:
            del self._latest[subject]
            self._held.pop(subject, None)

    def _with_history(self, seen: Observation) -> Observation:
        """Decide about a stop that a new watcher has not seen.

        After a restart of the monitor it holds, since a person may be at work on the files.
        """
        cause = seen.reason
        if not isinstance(cause, Pause) or cause.by is not PausedBy.UNSEEN:
            return seen
        pause = self._pauses.get(seen.subject.entity)
        if seen.subject in self._latest and not (pause and pause.cause.by is PausedBy.HOLD):
            return replace(seen, state=cause.otherwise, reason="it has ended")
        return replace(seen, reason=Pause(cause, PausedBy.HOLD, cause.lasts, cause.otherwise))

    def _follow(self, seen: Observation, now: float) -> None:
        """Begin, extend or end the resource's pause, if the observation is its watcher's."""
        entity, cause = seen.subject.entity, seen.reason
        pause = self._pauses.get(entity)
        if isinstance(cause, Pause):
            if pause is None or (pause.over and cause.by is PausedBy.HOLD):
                pause = self._pauses[entity] = _Pause(seen.subject, cause, self._reach(entity), now)
                pause.until = now + min(cause.lasts, LONGEST)
            elif pause.up_since is not None and cause.by is PausedBy.ITSELF:
                pause.over = True  # it has ended again before its checks have passed
            elif seen.state is not Health.OK and (pause.up_since or pause.cause.by is not cause.by):
                pause.since = now if pause.cause.by is PausedBy.HOLD else pause.since
                pause.cause, pause.until = cause, min(now + cause.lasts, pause.since + LONGEST)
            pause.up_since = None
            if cause.by is PausedBy.HOLD:
                pause.held, pause.until = True, math.inf
        elif pause is not None and seen.subject == pause.subject:
            pause.over |= seen.state in (Health.FAILED, Health.DEGRADED)
        if pause and seen.subject == pause.subject and seen.state is Health.OK:
            self._is_up(pause, now)

    def _is_up(self, pause: _Pause, now: float) -> None:
        if pause.up_since is not None:
            return
        pause.since = now if pause.cause.by is PausedBy.HOLD else pause.since
        pause.up_since = now
        pause.until = min(now + pause.reach.start_timeout, pause.since + LONGEST)
        if pause.cause.by is not PausedBy.ITSELF and not pause.over:
            self._stale |= {*pause.excused} - self._pauses.keys()

    def _has_passed(self, pause: _Pause) -> bool:
        """Return whether the resource is up, and all that it has excused was well since."""
        if pause.up_since is None:
            return False
        awaited = [pause.subject.entity] if pause.over else pause.excused
        return all(
            seen.state is Health.OK and (at > pause.up_since or not _is_check(subject))
            for subject, (seen, at) in self._latest.items()
            if subject.entity in awaited and subject.probe not in _BELOW_SERVICES
            # The check has passed despite them, and whoever repairs them may restart it again.
            if ProbeName.family_of(subject.probe) is not ProbeName.SERVER_ERRORS
        )

    def _withholds(self, seen: Observation, now: float) -> bool:
        subject = seen.subject
        left_since = self._left_since.pop(subject, now)
        if seen.state is Health.OK:
            return False
        if any(pause.excuses(subject) for pause in self._pauses.values()):
            return True
        if seen.state is not Health.FAILED or not self._is_unit(subject):
            return False
        if not self._packages_change():
            return False
        self._left_since[subject] = left_since
        return now < left_since + LONGEST

    def _is_unit(self, subject: Subject) -> bool:
        return replace(subject, probe=ProbeName.SYSTEMD) in self._latest

    def _changes(self, now: float) -> Iterator[Observation]:
        """Yield an observation for each of the two probes' signals that begins or ends."""
        said: dict[Subject, str] = {}
        lasting = (subject for subject, at in self._left_since.items() if now - at >= TOLD_AFTER)
        for subject in filter(self._held.__contains__, lasting):
            waits = f"{self._held[subject].reason}; its restart waits for the package manager"
            said[replace(subject, probe=ProbeName.LEFT_DOWN)] = waits
        for pause in (pause for pause in self._pauses.values() if not pause.over):
            probe = ProbeName.LEFT_DOWN if pause.held else ProbeName.PAUSED
            said[replace(pause.subject, probe=probe)] = str(pause.cause)
        before, self._told = self._told, said
        for subject in (subject for subject in said if subject not in before):
            yield subject.seen(Health.DEGRADED, said[subject])
        for subject in (subject for subject in before if subject not in said):
            yield replace(subject.seen(Health.OK, f"no longer so: {before[subject]}"), last=True)


def _is_check(subject: Subject) -> bool:
    return subject.probe.startswith(CHECK_PROBES)
