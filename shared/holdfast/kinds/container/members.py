"""Which containers a resource consists of: one, or those of a Compose project in their order."""

import asyncio
import os
import re
from graphlib import CycleError, TopologicalSorter
from typing import Any

from holdfast.kinds.base import ActionFailed, Unable
from holdfast.kinds.container.connection import Refused, root_of
from holdfast.kinds.container.creation import OURS, body, read_environment, uncovered
from holdfast.kinds.container.engine import Engine
from holdfast.kinds.container.models import PROJECT, SERVICE, Container, Image
from holdfast.kinds.container.options import mount
from holdfast.kinds.container.section import ContainerResource
from holdfast.local.program_logs import ProgramLog

NO_FOLDER = (
    "the folder {what} does not exist on this node: make it, or let what mounts it start before "
    "(`after`)"
)
_MISSING = (
    (
        r"no such image:? *(?P<what>\S+)?",
        "the image {what} is not on this node: `docker pull {what}`",
    ),
    (
        r"bind source path does not exist: (?P<what>\S+)|statfs (?P<else>\S+): no such file",
        NO_FOLDER,
    ),
    (
        r"network (?P<what>\S+) not found|unable to find network with name or ID (?P<else>\S+):",
        "the engine has no network {what} on this node: `docker network create {what}`",
    ),
)
"""What this node lacks: nothing of the container has begun."""
_FAILED = (
    (
        r":(?P<what>\d+)(?:/\w+)?:? .*(?:port is already allocated|address already in use)",
        "port {what} of this node is taken: `ss -lntup 'sport = :{what}'` shows by whom",
    ),
    (
        r"exec: \"(?P<what>[^\"\s]+)\".*(?:not found|no such file)",  # a name, without arguments
        "the image has no program {what}: see `command`",
    ),
    (r"(?P<what>no command) specified", "the image names no program to run: give it a `command`"),
)
DEPENDS_ON = "com.docker.compose.depends_on"
COMPLETED = "service_completed_successfully"
CONFLICT = 409
TRIES = 3
POLL_AGAIN = 0.2


def explain_start_failure(
    refused: ActionFailed, image: str | None, log: ProgramLog
) -> ActionFailed:
    """Return the failure with its remedy where that is known, and else with the name of the log."""
    if not isinstance(refused, Refused):
        return refused
    for table, kind in ((_MISSING, Unable), (_FAILED, ActionFailed)):
        for pattern, words in table:
            if found := re.search(pattern, refused.body, re.IGNORECASE | re.DOTALL):
                groups = found.groupdict()
                what = groups["what"] or groups.get("else") or image or "it needs"
                return kind(words.format(what=what.strip("\"'`")))
    return ActionFailed(refused.explain(log))


class Members:
    """Found by their name or their label, whoever made them."""

    def __init__(self, config: ContainerResource) -> None:
        self._config = config
        self._name = config.name or ""
        self.key = f"project {config.project_name}" if config.compose else self._name
        """What they are called on this node."""

    @property
    def filters(self) -> dict[str, list[str]]:
        """For the engine's events."""
        if self._config.compose:
            return {"label": [f"{PROJECT}={self._config.project_name}"]}
        return {"container": [self._name]}

    async def find(self, engine: Engine) -> list[Container]:
        """All that exist, which a stop ends."""
        if self._config.compose:
            return await engine.of_project(self._config.project_name)
        found = await engine.named(self._name)
        return [] if found is None else [found]

    async def services(self, engine: Engine) -> list[Container]:
        """Those that are started and watched: not what `compose run` has left in a project."""
        found = await self.find(engine)
        return [one for one in found if not (self._config.compose and one.one_off)]

    async def lacking(self, engine: Engine) -> str:
        """What must be on this node and is not, with the cure; "" if nothing lacks."""
        config = self._config
        if config.image:
            return _unfit(config, await engine.image(config.image))
        found = await self.services(engine)
        if config.compose and not found:
            return (
                f"no container of the Compose project {config.project_name} is on this node: "
                f"`docker compose -f {config.compose} up --no-start`, or give its name as `project`"
            )
        if not found:
            return f"no container {config.name} is on this node: make it here, or name its `image`"
        if any(one.host_config.auto_remove for one in found):
            return (
                f"{config.name} was made with --rm, and would be gone after a stop: leave that out"
            )
        return ""

    async def make(self, engine: Engine, node: str) -> list[Container]:
        """Those to start; what runs is adopted, and one of an image made anew.

        Raises Unable where nothing runs and nothing can; Refused.
        """
        found = await self.services(engine)
        while any(one.stopping for one in found):  # the caller limits the time
            await asyncio.sleep(POLL_AGAIN)
            found = await self.services(engine)
        if any(one.up for one in found):
            return found
        if lacking := await self.lacking(engine):
            raise Unable(lacking)
        if self._config.image:
            await self._make_anew(engine, node)
            found = await self.find(engine)
        return found

    async def _make_anew(self, engine: Engine, node: str) -> None:
        config, secrets = self._config, read_environment(self._config.env_file)
        folders = [one for one in map(mount, config.volumes) if one.folder]
        # A missing folder must not be made, empty. podman always makes it, docker to relabel it.
        if (root := root_of(engine.socket)) is not None:
            await asyncio.to_thread(_require, root, [one.source for one in folders])
        elif any(one.relabel for one in folders):
            await self._replace(engine, node, body(config, node, secrets, relabel=False))
        await self._replace(engine, node, body(config, node, secrets))

    async def _replace(self, engine: Engine, node: str, wanted: dict[str, Any]) -> None:
        for left in reversed(range(TRIES)):
            for one in await self.find(engine):
                if one.labels.get(OURS) != node:
                    raise Unable(
                        f"a container {one.called} is there that Holdfast did not make on this "
                        f"node: `docker rm {one.called}`, or protect it as it is, without `image`"
                    )
                await engine.remove(one.id)
            try:
                await engine.create(self._name, wanted)
            except Refused as error:
                # What an earlier start, given up since, had asked for came to be meanwhile.
                if error.status != CONFLICT or not left:
                    raise
            else:
                return


def _require(root: str, folders: list[str]) -> None:
    """Raises Unable for a folder that is missing; any other error is the engine's to meet."""
    for folder in folders:
        try:
            os.stat(root + folder)
        except FileNotFoundError as error:
            raise Unable(NO_FOLDER.format(what=folder)) from error
        except OSError:
            continue


def layers(containers: list[Container]) -> list[list[Container]]:
    """In starting order: each after those that its service depends on. Pure.

    Compose 1 leaves no order behind: then all are one layer.
    """
    services: dict[str, list[Container]] = {}
    for one in containers:
        services.setdefault(one.labels.get(SERVICE, one.id), []).append(one)
    sorter = TopologicalSorter(
        {
            name: [on for one in members for on, _ in _depends_on(one) if on in services]
            for name, members in services.items()
        }
    )
    try:
        sorter.prepare()
    except CycleError:
        return [containers]
    found = []
    while sorter.is_active():
        ready = sorter.get_ready()
        found.append([one for name in sorted(ready) for one in services[name]])
        sorter.done(*ready)
    return found


def ending(containers: list[Container]) -> set[str]:
    """Services that others wait for to end, not to run. Pure."""
    return {on for one in containers for on, until in _depends_on(one) if until == COMPLETED}


def _depends_on(one: Container) -> list[tuple[str, str]]:
    """`db:service_healthy:false,setup:service_completed_successfully:false`"""
    label = one.labels.get(DEPENDS_ON, "")
    parts = [part.split(":") for part in label.split(",") if part]
    return [(part[0], part[1] if len(part) > 1 else "") for part in parts]


def _unfit(config: ContainerResource, image: Image | None) -> str:
    if image is None:
        return f"the image {config.image} is not on this node: `docker pull {config.image}`"
    declared = image.config.volumes if image.config else None
    if left := uncovered(config, declared):
        return (
            f"{config.image} keeps data in {', '.join(left)}, which would be lost with the "
            f'container: add e.g. `"/srv/{config.name}:{left[0]}"` to `volumes`'
        )
    return ""
