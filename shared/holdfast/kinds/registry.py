"""Finds and loads the kinds: the folders beside this file, and packages of users.

A package of somebody else's adds a kind by an entry point of the group `holdfast.kinds`; its value
is a package that is laid out as the folders here are. It lies in OWN_KINDS, or is installed beside
Holdfast.
"""

import asyncio
import functools
import importlib
import importlib.util
import logging
import os
import pkgutil
import sys
from collections.abc import Iterator
from importlib.metadata import entry_points
from pathlib import Path
from typing import Any

from holdfast import kinds
from holdfast.events.fields import Health
from holdfast.kinds import section
from holdfast.kinds.base import (
    ActionFailed,
    Data,
    Host,
    Kind,
    Report,
    ResourceState,
    RunAction,
    Running,
    Stopped,
    Trial,
    Unable,
    Watcher,
)
from holdfast.kinds.section import ResourceSection
from holdfast.local.paths import OWN_KINDS

GROUP = "holdfast.kinds"
_BY_COMMANDS = "holdfast.kinds.command.kind"
_log = logging.getLogger("holdfast.kinds.registry")


def explain_absent(error: ImportError) -> str:
    """What is missing, and the cure."""
    package = (error.name or "it needs").partition(".")[0]
    return f"the Python package {package} is not installed: pip install 'holdfast[host]'"


class AbsentKind:
    """What was never started here does not run; of the rest nothing can be told."""

    def __init__(self, reason: str) -> None:
        self._reason = reason

    async def start(self, action: RunAction) -> Running:
        """It cannot be."""
        raise Unable(self._reason)

    async def stop(self, action: RunAction) -> Stopped:
        """It does not run, unless it was started before the package went."""
        if action.known.may_run:
            raise ActionFailed(f"it may still be running: {self._reason}")
        return Stopped(found=False)

    def alive(self, known: ResourceState) -> bool:
        """Nobody can tell."""
        return bool(known.instance)

    def hold(self, known: ResourceState) -> None:
        """Nobody can see to it."""


class AbsentWatcher:
    """Says once that nothing can be seen."""

    def __init__(self, reason: str) -> None:
        self._reason = reason

    async def run(self, report: Report) -> None:
        """Until it is ended."""
        report(Health.UNKNOWN, self._reason)
        await asyncio.Event().wait()


def packages() -> dict[str, str]:
    """Every kind by its name in the cluster file, and the package that it is."""
    _add_folder(OWN_KINDS)
    own = {
        found.name: f"{kinds.__name__}.{found.name}"
        for found in pkgutil.iter_modules(kinds.__path__)
        if found.ispkg
    }
    return {**{point.name: point.value for point in entry_points(group=GROUP)}, **own}


def find_unprotected(folder: Path) -> Path | None:
    """Return a file or folder there that someone other than root and this user can change."""
    for path in (folder, *folder.rglob("*")):
        status = path.stat()
        if status.st_uid not in (0, os.geteuid()) or status.st_mode & 0o022:
            return path
    return None


@functools.cache
def _add_folder(folder: str) -> None:
    """Make a folder's packages importable, after all others. Services run their code as root."""
    try:
        unprotected = find_unprotected(Path(folder))
    except OSError as error:
        if os.path.exists(folder):
            _log.error("the kinds in %s are ignored: %s", folder, error)
        return
    if unprotected:
        remedy = f"chown -R root: {folder} && chmod -R go-w,a+rX {folder}"
        problem = "the kinds in %s are ignored, because others can change %s: run `%s`"
        _log.error(problem, folder, unprotected, remedy)
    else:
        sys.path.append(folder)


def sections() -> tuple[type[ResourceSection], ...]:
    """The section of the cluster file of every kind."""
    return tuple(_section(name, module) for name, module in _modules())


def meanings() -> dict[str, dict[str, str]]:
    """What the keys of every kind's section mean, by type and key."""
    found: dict[str, dict[str, str]] = {}
    for name, module in _modules():
        found |= module.MEANINGS
        resource = _section(name, module).__name__
        found[resource] = {**section.MEANINGS, **found[resource]}
    return found


def complete(config: ResourceSection) -> bool:
    """Whether recovery and the monitor take from its folder how it runs."""
    return importlib.util.find_spec(f"{_package(config)}.watch") is not None


def make(config: ResourceSection, host: Host) -> Kind:
    """What starts and stops a resource."""
    try:
        maker = _offered(config, "make") or importlib.import_module(_BY_COMMANDS).make
        kind: Kind = maker(config, host)
    except ImportError as error:
        return AbsentKind(explain_absent(error))
    return kind


async def missing(config: ResourceSection) -> str:
    """Why this node could not run a resource, as far as is certain; "" if nothing is."""
    try:
        ask = _offered(config, "missing")
        problem: str = await ask(config) if ask else ""
    except ImportError as error:
        return explain_absent(error)
    return problem


async def obstacle(config: ResourceSection, trial: Trial) -> str:
    """What is likely to be in the way of its start here, and the cure; "" if nothing is."""
    try:
        ask = _offered(config, "obstacle")
    except ImportError:
        return ""  # `missing` says so
    problem: str = await ask(config, trial) if ask else ""
    return problem


async def stray(config: ResourceSection) -> list[str]:
    """The command that ends what runs of a stopped resource; empty if its kind sees nothing.

    Raises ActionFailed if that cannot be told now.
    """
    try:
        ask = _offered(config, "stray")
    except ImportError:
        return []  # `missing` says so
    command: list[str] = await ask(config) if ask else []
    return command


async def data(config: ResourceSection) -> list[Data]:
    """What it is known to write on this node. Raises ActionFailed if that cannot be told now."""
    try:
        ask = _offered(config, "data")
    except ImportError:
        return []  # `missing` says so
    found: list[Data] = await ask(config) if ask else []
    return found


def watcher(config: ResourceSection, known: ResourceState) -> Watcher:
    """What looks at a running resource."""
    try:
        watcher: Watcher = _module(config, "watch").make(config, known)
    except ImportError as error:
        return AbsentWatcher(explain_absent(error))
    return watcher


def modules() -> list[Any]:
    """The modules that hold the sections."""
    return [module for _, module in _modules()]


def _modules() -> Iterator[tuple[str, Any]]:
    for name, package in sorted(packages().items()):
        try:
            module = importlib.import_module(f"{package}.section")
            _section(name, module)
        except Exception as error:
            if package.startswith(f"{kinds.__name__}."):
                raise
            # Somebody else's package must not cost a service its start.
            _log.error("kind %s of the package %s cannot be used: %r", name, package, error)
            continue
        yield name, module


def _offered(config: ResourceSection, function: str) -> Any:
    """That function of its module `kind`; None if there is none. Raises ImportError."""
    if importlib.util.find_spec(f"{_package(config)}.kind") is None:
        return None
    return getattr(_module(config, "kind"), function, None)


def _module(config: ResourceSection, name: str) -> Any:
    return importlib.import_module(f"{_package(config)}.{name}")


def _package(config: ResourceSection) -> str:
    return type(config).__module__.rpartition(".")[0]


def _section(name: str, module: Any) -> type[ResourceSection]:
    for one in vars(module).values():
        if isinstance(one, type) and issubclass(one, ResourceSection):
            config = one.__struct_config__
            if config.tag == name:
                return one
    raise TypeError(f"{module.__name__} has no ResourceSection with tag={name!r}")
