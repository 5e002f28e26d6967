"""Remembers the configuration that each running resource was started with.

If the cluster file now names another program, port or address, the new checks would fail the old
process, and recovery would restart a healthy resource. So they wait for its next start. Only
intervals, deadlines and failure counts change at once. If only checks were added or edited, they
count as soon as they pass. The sections are stored on disk, because a restarted monitor knows only
the new file.
"""

import logging
from collections.abc import Collection
from pathlib import Path

import msgspec

from holdfast import checks
from holdfast.config.addressing import resources_on
from holdfast.config.comparison import same
from holdfast.config.model import ClusterFile, CommandResource, Resource
from holdfast.kinds.ocf.section import OcfResource
from holdfast.kinds.section import Check, LocalRecovery, ProcessCheck
from holdfast.local.files import replace_atomically
from holdfast.wire import WatchedResource

FILE = "started.json"
_log = logging.getLogger("holdfast.monitor")


class Started(msgspec.Struct, frozen=True, kw_only=True):
    """One running resource, and its section of the cluster file when its checks began."""

    watched: WatchedResource
    section: Resource


class StartedFile(msgspec.Struct, frozen=True, kw_only=True):
    """The file. Instances are told apart within one boot only."""

    boot: str
    started: list[Started] = []


class StartedSections:
    """Of everything that runs on this node."""

    def __init__(self, folder: Path, boot: str, node: str = "") -> None:
        self._path, self._boot, self._node = folder / FILE, boot, node
        self._known: dict[WatchedResource, Resource] = {}
        try:
            kept = msgspec.json.decode(self._path.read_bytes(), type=StartedFile)
        except FileNotFoundError:
            return
        except (OSError, msgspec.DecodeError) as error:
            _log.error(
                "%s cannot be read: checks are as in the cluster file: %s", self._path, error
            )
            return
        if kept.boot == boot:
            self._known = {one.watched: one.section for one in kept.started}

    def section(self, cluster: ClusterFile, watched: WatchedResource) -> Resource | None:
        """By which a running resource is looked at; None: nobody ever said how."""
        filed, started = _filed(cluster, watched, self._node), self._known.get(_start(watched))
        if started is None:
            self.note(cluster, [watched])
            return filed
        return (
            filed
            if filed is not None and same(_without_timing(filed), _without_timing(started))
            else started
        )

    async def adopt_checks(self, cluster: ClusterFile, watched: WatchedResource) -> bool:
        """Take over added and edited checks if they pass. Return whether none is left to try."""
        filed, started = _filed(cluster, watched, self._node), self._known.get(_start(watched))
        if filed is None or started is None:
            return True
        old, new = checks.active(_without_timing(started)), checks.active(filed)
        changed = [check for name, check in new.items() if _check(check) != old.get(name)]
        others = _without_timing(msgspec.structs.replace(filed, checks=started.checks))
        if not changed or old.keys() - new.keys() or not same(others, _without_timing(started)):
            return True
        setting = checks.Setting.of(
            filed, watched.group, watched.resource, watched.epoch, self._node
        )
        for check in changed:
            if not (await checks.run(check, setting)).alive:
                return False
        if self._known.get(_start(watched)) is started:
            self._known[_start(watched)] = filed
            self._store()
        return True

    def note(self, cluster: ClusterFile, running: Collection[WatchedResource]) -> None:
        """Remember the sections of those that are new, with one write for all."""
        new = (one for one in map(_start, running) if one not in self._known)
        if found := {one: filed for one in new if (filed := _filed(cluster, one, self._node))}:
            self._known |= found
            self._store()

    def only(self, running: Collection[WatchedResource]) -> None:
        """Forget what runs no more."""
        running = set(map(_start, running))
        left = {one: section for one, section in self._known.items() if one in running}
        if len(left) != len(self._known):
            self._known = left
            self._store()

    def _store(self) -> None:
        """It may name passwords, so nobody else reads it."""
        started = [Started(watched=one, section=section) for one, section in self._known.items()]
        content = msgspec.json.encode(StartedFile(boot=self._boot, started=started))
        try:
            replace_atomically(self._path, content, mode=0o600)
        except OSError as error:
            _log.error("%s cannot be written: %s", self._path, error.strerror)


def _filed(cluster: ClusterFile, watched: WatchedResource, node: str) -> Resource | None:
    group = cluster.groups.get(watched.group)
    return resources_on(group, node).get(watched.resource) if group else None


def _start(watched: WatchedResource) -> WatchedResource:
    """What names one start: the epoch may rise while it runs."""
    return msgspec.structs.replace(watched, epoch=0)


def _without_timing(resource: Resource) -> Resource:
    """What it is when it runs: without times, and without what is done when it fails."""
    resource = resource.as_started()
    if isinstance(resource, CommandResource | OcfResource):
        resource = msgspec.structs.replace(resource, interval=1.0, deadline=1.0)
    return msgspec.structs.replace(
        resource,
        checks=[_check(check) for check in resource.checks],
        recovery=LocalRecovery(),
        after=[],
        start_timeout=1.0,
        stop_timeout=1.0,
    )


def _check(check: Check) -> Check:
    if isinstance(check, ProcessCheck):
        return check
    return msgspec.structs.replace(check, interval=1.0, deadline=1.0, failures=1)
