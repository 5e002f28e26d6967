"""A resource of any kind as recovery has it, with footprint and dead man's switch, but no bus."""

import contextlib

from holdfast import clock, ids
from holdfast.kinds import registry
from holdfast.kinds.base import ResourceState, RunAction
from holdfast.kinds.site import Site
from holdfast.recovery.shell.groups.footprints import FootprintTracker
from holdfast.recovery.shell.groups.wrappers import ConfirmedKind
from holdfast.recovery.shell.journal import Journal
from holdfast.structs import replace
from holdfast.workloads.deadman import DeadMan


class Supervised:
    def __init__(self, config, folder, volumes):
        self._config, self._folder, self._volumes = config, folder, volumes
        self.known = ResourceState(state="stopped")
        self._build()

    def _build(self):
        journal = Journal(self._folder)
        self._dead_man = DeadMan()
        self.grant_lease()
        self._dead_man.start()
        self.log = journal.logs / "web.server.log"
        site = Site("alpha", "boot", self.log, self._dead_man, lambda _: None, None, self._volumes)
        self.inner = registry.make(self._config, site)
        self.tracker = FootprintTracker(
            self.inner, self._config.claims(), journal, "web.server", "boot"
        )
        self.kind = ConfirmedKind(self.inner, self.tracker, self._dead_man, "web/server")

    def _action(self, verb, timeout):
        return RunAction(1, verb, "web", "server", 1, self.known, timeout, "incident", "cause")

    async def start(self):
        self.known = ResourceState(state="starting", token=ids.uuid7())
        running = await self.kind.start(self._action("start", 60.0))
        self.known = replace(self.known, state="running", instance=running.instance)

    async def stop(self, timeout=None):
        stopped = await self.kind.stop(self._action("stop", timeout or self._config.stop_timeout))
        self.known = ResourceState(state="stopped")
        return stopped

    def restart_recovery(self):
        self.close()
        self._build()
        self.kind.hold(self.known)

    def grant_lease(self):
        self._dead_man.arm(clock.monotonic() + 3600.0)

    def end_lease(self):
        self._dead_man.arm(0.0)

    def close(self):
        self.tracker.pause()
        self._dead_man.close()


@contextlib.contextmanager
def supervised(config, folder, volumes=None):
    resource = Supervised(config, folder, volumes or {})
    try:
        yield resource
    finally:
        resource.close()
