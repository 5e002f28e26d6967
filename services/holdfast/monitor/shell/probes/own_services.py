"""The probes `service`, `files`, `reboot` and `messages`: what a failover needs of Holdfast here.

Their layer is the top one, so they never move a group that runs well.
"""

import asyncio
import os
from collections.abc import Callable
from pathlib import Path

from holdfast.bus.losses import describe_loss
from holdfast.config.model import ClusterFile
from holdfast.config.web import own_certificate
from holdfast.events.fields import Health, Layer, service_entity
from holdfast.healthcheck import is_alive
from holdfast.kinds.filesystem.section import FilesystemResource
from holdfast.local import ticks
from holdfast.local.reboot import RebootCheck
from holdfast.local.threads import SharedCall
from holdfast.monitor.core.observation import Observation, Subject
from holdfast.monitor.shell.probes.base import Report, host_subject
from holdfast.own_files import OwnFiles, missing_for_page
from holdfast.probes import ProbeName

EVERY, DEADLINE = 5.0, 60.0
LASTS = 14.0
"""Seconds in which a service that hangs is restarted, and files are replaced."""


class OwnServicesProbe:
    """`state` is the place's folder, in which each service keeps touching a file."""

    def __init__(
        self, node: str, cluster: Callable[[], ClusterFile], state: Path, secrets: Path
    ) -> None:
        self.subject = host_subject(node, ProbeName.FILES, Layer.APPLICATION)
        self._node, self._cluster, self._state = node, cluster, state
        self._files = OwnFiles(state, secrets)
        self._reboot = RebootCheck(state)
        self._look = SharedCall(self._observations)

    async def run(self, report: Report) -> None:
        """Look for ever."""
        while True:
            found = await self._look(DEADLINE)
            for seen in found:
                report(seen)
            well = all(seen.state is Health.OK for seen in found)
            await asyncio.sleep(ticks.until(EVERY if well else 1.0))

    def _observations(self) -> list[Observation]:
        cluster = self._cluster()
        groups = (one for one in cluster.groups.values() if self._node in one.nodes)
        resources = (one for group in groups for one in group.resources.values())
        mounts = os.geteuid() == 0 and any(isinstance(r, FilesystemResource) for r in resources)
        page = own_certificate(cluster.web, cluster.cluster.voters, self._node)
        problem = self._files.problem(mounts=mounts) or missing_for_page(self._node, page)
        at_reboot = self._reboot.problem(host=True, notifies=is_alive(self._state, "notifier"))
        reboot = host_subject(self._node, ProbeName.REBOOT, Layer.APPLICATION)
        messages = host_subject(self._node, ProbeName.MESSAGES, Layer.APPLICATION)
        return [
            _seen(messages, describe_loss(self._state, self._node), "none was lost", hold=0.0),
            _seen(self.subject, problem, "they are in order"),
            _seen(reboot, at_reboot, "nothing is seen to hinder its return after a reboot"),
            self._service("recovery", needed=True),
            self._service("storage_replication", needed=bool(cluster.volumes)),
        ]

    def _service(self, name: str, *, needed: bool) -> Observation:
        # Without the bus no service counts as alive, and the whole node is missed.
        expected = (
            needed and os.path.exists(self._state / name) and is_alive(self._state, "monitor")
        )
        problem = ""
        if expected and not is_alive(self._state, name):
            problem = (
                f"{name} does not run, so a failover would fail: see `journalctl --unit "
                f"holdfast@{name}` or its container's log, and start it again"
            )
        entity = service_entity(self._node, name)
        subject = Subject(
            entity=entity, node=self._node, layer=Layer.APPLICATION, probe=ProbeName.SERVICE
        )
        return _seen(subject, problem, f"{name} runs" if expected else f"{name} is not expected")


def _seen(subject: Subject, problem: str, well: str, hold: float = LASTS) -> Observation:
    if problem:
        return subject.seen(Health.DEGRADED, problem, hold=hold)
    return subject.seen(Health.OK, well)
