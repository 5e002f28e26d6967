"""The places of a rollout, and what it does differently under systemd and in containers."""

import asyncio
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass, field
from importlib.metadata import version
from typing import Protocol

from holdfast.config import ClusterFile
from holdfast.console.deploy import containers, installer, prerequisites, previous, previous_facts
from holdfast.console.deploy.archives import NAME_IT, Source, is_archive, numbers
from holdfast.console.deploy.home import Home
from holdfast.console.deploy.light_remote import LightRemote
from holdfast.console.deploy.machine import PACKAGED_ARCHIVES, RELEASES
from holdfast.console.deploy.remote import NoAnswer, NoRelease, Remote
from holdfast.console.deploy.steps import Files, Found
from holdfast.console.progress import Progress
from holdfast.errors import HoldfastError
from holdfast.structs import replace


@dataclass
class Place:
    """A machine as it was found, and what it is to get."""

    name: str
    remote: Remote
    found: Found
    files: Files = field(default_factory=dict)
    environment: str = ""
    stale: list[str] = field(default_factory=list)
    """The services to start or restart."""

    @property
    def runs(self) -> bool:
        """Whether Holdfast did when it was found."""
        return bool(self.found["running"])

    @property
    def light(self) -> bool:
        """Whether it is a light witness, whose `environment` is only a version."""
        return isinstance(self.remote, LightRemote)


async def on_each(
    title: str, doing: str, step: Callable[[Place], Awaitable[None]], places: list[Place]
) -> None:
    """Side by side, showing which places are not through yet."""
    left = [one.name for one in places]

    def show() -> None:
        if left:
            progress.update(len(places) - len(left), note=f"{doing} {', '.join(left)}")

    async def one(place: Place) -> None:
        await step(place)
        left.remove(place.name)
        show()

    with Progress(title, len(places), steps=True) as progress:
        show()
        await side_by_side(map(one, places))


async def side_by_side[T](steps: Iterable[Awaitable[T]]) -> list[T]:
    """Side by side, and each to its end: a step would go on there if its ssh were ended."""
    results = []
    outcomes = await asyncio.gather(*steps, return_exceptions=True)
    for outcome in outcomes:
        if isinstance(outcome, BaseException):
            raise _with_all_places(outcome, outcomes)
        results.append(outcome)
    return results


def _with_all_places(error: BaseException, outcomes: Iterable[object]) -> BaseException:
    """The error, naming every place that has the same one, so that one round cures them all."""
    if not isinstance(error, HoldfastError):
        return error
    errors = (one for one in outcomes if isinstance(one, HoldfastError))
    places = [one.place for one in errors if (one.problem, one.cure) == (error.problem, error.cure)]
    if len(set(places)) == 1 or type(error) not in (HoldfastError, NoAnswer, NoRelease):
        return error
    return type(error)(error.problem, place=", ".join(places), cure=error.cure)


class Steps(Protocol):
    """The module `installer` or `containers`, which describe these steps."""

    def inspect_machine(self, files: Files) -> Found: ...
    def check(self, files: Files, environment: str) -> list[str]: ...
    def refresh(self, files: Files) -> None: ...
    def install_keys(self, files: Files) -> None: ...
    def start(self, files: Files, environment: str, services: list[str]) -> None: ...
    def ready(self, files: Files, only: list[str] | None = None) -> None: ...
    def prune(self) -> None: ...
    def leave(self, files: Files) -> None: ...


class Systemd:
    """Places with units, and a release for each version. Raises HoldfastError."""

    steps: Steps = installer

    def __init__(self, source: Source, kept: str = "") -> None:
        """An upgrade leads to the version `kept` that the machines have, or else to the source."""
        self._source, self._kept = source, kept

    async def equip(self, remote: Remote, cluster: ClusterFile) -> None:
        """Give a blank machine what the deb or rpm depends on."""
        if not self._source.named and self._source.own:
            await prerequisites.install(remote, cluster)

    async def provide(self, place: Place, *, upgrade: bool, host: bool) -> str:
        """Return the environment that the place is to run, and unpack it if need be."""
        found = place.found
        # Only `upgrade` changes a version that works.
        if not upgrade and (place.light or (found["environment"] and found["text"])):
            return found["environment"]
        if self._kept:
            return self._kept if place.light else self._kept_environment(place)
        package = (self._source.named or self._source.own) if upgrade else self._source.default
        if package is None:
            problem = "no version is named" if upgrade else "has no Holdfast that starts"
            raise HoldfastError(problem, place=place.name, cure=NAME_IT)
        runs = found.get("version", "")
        if not self._source.named and numbers(runs) > numbers(package.version):
            problem = f"runs {runs}, and the package on this machine is the older {package.version}"
            cure = f"upgrade the package; to go back, run `holdfast upgrade {PACKAGED_ARCHIVES}`"
            raise HoldfastError(problem, place=place.name, cure=cure)
        if place.light:
            return package.version
        return str(RELEASES / await place.remote.install(package, keep_all=host))

    def _kept_environment(self, place: Place) -> str:
        kept = place.found.get("kept", {})
        if self._kept not in kept:
            problem = f"has no release of {self._kept} that starts, only of {', '.join(kept)}"
            cure = "give one of these, or name the archive of that version in place of --to"
            raise HoldfastError(problem, place=place.name, cure=cure)
        return kept[self._kept]

    def upgraded(self) -> None:
        """The folder keeps no version."""


class Compose:
    """Places in containers, whose environment is an image. Raises HoldfastError."""

    steps: Steps = containers

    def __init__(self, home: Home, image: str, light_version: str = "") -> None:
        """An image's name tells no version, so a light witness gets this one or the command's."""
        self._home, self._image, self._light_version = home, image, light_version
        self._settings = replace(home.settings(), image=image)
        self._settings.check(image_flag=image)

    async def equip(self, remote: Remote, cluster: ClusterFile) -> None:
        """The image has what a place needs."""

    async def provide(self, place: Place, *, upgrade: bool, host: bool) -> str:
        """The image that the place is to run, pulled if need be."""
        if place.light:
            wanted = self._light_version or version("holdfast")
            return wanted if upgrade else place.found["environment"]
        image = self._image if upgrade or not place.runs else place.found["environment"]
        await place.remote.run(containers.pull, image)
        if image != place.found["environment"]:
            found = await place.remote.run(previous_facts.version_of_image, image)
            previous.require_installable(image, found)
        return image

    def upgraded(self) -> None:
        """Places that are set up from now on get the new image."""
        self._home.keep_settings(self._settings)


def driver_for(home: Home, kept: str = "") -> Systemd | Compose:
    """The driver for the way in which the folder's places are installed. Raises HoldfastError."""
    if (image := home.settings().image) is None:
        return Systemd(home.source, kept)
    if home.package and not is_archive(home.package):
        image = str(home.package)
    return Compose(home, image, kept)
