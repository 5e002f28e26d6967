"""The places of a rollout, and what it does differently under systemd and in containers."""

import asyncio
import contextlib
import json
import re
import sys
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass, field
from importlib.metadata import version
from pathlib import Path
from typing import Protocol, TypeVar

from holdfast.client.terminal import report
from holdfast.config import ClusterFile
from holdfast.console.deploy import containers, installer, prerequisites, releases, wheels
from holdfast.console.deploy.bundle import read_package
from holdfast.console.deploy.home import Home
from holdfast.console.deploy.light_remote import LightRemote
from holdfast.console.deploy.machine import PACKAGED_WHEELS, RELEASES
from holdfast.console.deploy.remote import NoAnswer, Remote
from holdfast.console.deploy.steps import Files, Found
from holdfast.console.progress import Progress
from holdfast.console.provision.files import write
from holdfast.errors import HoldfastError
from holdfast.structs import replace

T = TypeVar("T")
OWN_WHEELS = Path(sys.prefix, releases.KEPT_WHEELS)
LAST_PACKAGE = "package.json"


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


async def side_by_side(steps: Iterable[Awaitable[T]]) -> list[T]:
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
    if len(set(places)) == 1 or type(error) not in (HoldfastError, NoAnswer):
        return error
    return type(error)(error.problem, place=", ".join(places), cure=error.cure)


class Steps(Protocol):
    """The module `installer` or `containers`, which describe these steps."""

    def inspect_machine(self, files: Files) -> Found: ...
    def check(self, files: Files, environment: str) -> list[str]: ...
    def extends_leases(self, environment: str) -> bool: ...
    def signs_requests(self, environment: str) -> bool: ...
    def keeps_workloads(self, files: Files, environment: str) -> bool: ...
    def refresh(self, files: Files) -> None: ...
    def install_keys(self, files: Files) -> bool: ...
    def start(self, files: Files, environment: str, services: list[str]) -> None: ...
    def ready(self, files: Files, only: list[str] | None = None) -> None: ...
    def prune(self) -> None: ...
    def leave(self, files: Files) -> None: ...


class Systemd:
    """Places with units, and a Python environment for each version. Raises HoldfastError."""

    steps: Steps = installer

    def __init__(self, package: Path | None, note: Path | None = None) -> None:
        """Without `package`, that of the deb or rpm here, if it is this command's version.

        The file `note` remembers the last package that was named, for later blank machines.
        """
        self._named, self._note = package if package != OWN_WHEELS else None, note
        self._packaged = package is None and prerequisites.packaged()
        self._equips = self._packaged or package == OWN_WHEELS
        source = PACKAGED_WHEELS if self._packaged else package
        self._package = read_package(source) if source else None

    async def equip(self, remote: Remote, cluster: ClusterFile) -> None:
        """Give a blank machine what the deb or rpm depends on."""
        if self._equips:
            await prerequisites.install(remote, cluster)

    async def require(self, place: Place, *, upgrade: bool) -> None:
        """Refuses a machine that lacks what `provide` needs. Changes nothing."""
        found, package = place.found, self._package
        if package is None or place.light or self._stays(found, upgrade=upgrade):
            return
        runs, ours = wheels.version_of(found["environment"]), package["release"].partition("-")[0]
        if self._packaged and _numbers(runs) > _numbers(ours):
            problem = f"runs {runs}, and the package on this machine is the older {ours}"
            cure = f"upgrade the package; to go back, run `holdfast upgrade {PACKAGED_WHEELS}`"
            raise HoldfastError(problem, place=place.name, cure=cure)
        fit = (one for one in found["releases"] if str(RELEASES / one) not in self._unfit(found))
        if not any(one.startswith(package["release"]) for one in fit):
            _require_processor(place, package)
            await place.remote.run(releases.require_python, list(package["wheels"]))

    async def provide(self, place: Place, *, upgrade: bool, host: bool) -> str:
        """The environment that the place is to run, installed if need be."""
        found = place.found
        if place.light and upgrade and self._package:
            return self._package["release"].partition("-")[0]
        if place.light or self._stays(found, upgrade=upgrade):
            return found["environment"]
        package = self._package or (None if upgrade else self._last_named())
        if package is None:
            cure = "name the wheel, or folder of wheels, of the cluster's version"
            problem = "has no Holdfast yet"
            if found["environment"] and upgrade:
                problem = "no version is named, and this command is not that of a package"
                cure = "name a folder of wheels, or install the package and use /usr/bin/holdfast"
            elif found["text"]:
                problem = "its Holdfast does not start; has its Python changed?"
            raise HoldfastError(problem, place=place.name, cure=cure)
        python = found["python"]
        release = wheels.release_name(package, python, host=host, unfit=self._unfit(found))
        if release not in found["releases"]:
            report(f"{place.name}: installing {package['release']}")
            needed = wheels.for_python(package, python)
            if not host:  # a host keeps its wheels, to install any other machine after a disaster
                needed = wheels.for_processor(needed, found.get("processor", ""))
            paths = wheels.files(needed)
            await place.remote.send(paths, releases.install, needed, release, host, sent=True)
        if self._named and self._note:
            with contextlib.suppress(HoldfastError):  # a later command then asks for the package
                write(self._note, json.dumps([str(self._named.absolute()), package["release"]]))
        return str(RELEASES / release)

    def _last_named(self) -> wheels.Package | None:
        """The package that the places were given last, if it is still there and unchanged."""
        with contextlib.suppress(HoldfastError, OSError, ValueError, TypeError):
            path, release = json.loads(self._note.read_bytes() if self._note else "")
            package = read_package(Path(path))
            return package if package["release"] == release else None
        return None

    def _stays(self, found: Found, *, upgrade: bool) -> bool:
        """Whether the place keeps its environment. Only `upgrade` changes a version that works."""
        environment, package = found["environment"], self._package
        if upgrade or not (environment and found["text"]):
            return False
        same = package and package["release"].startswith(f"{wheels.version_of(environment)}-")
        return not (same and environment in self._unfit(found))

    def _unfit(self, found: Found) -> list[str]:
        """Also environments of the distribution's former Python, which `apt autoremove` deletes."""
        replaceable = self._package and found["python"] in wheels.pythons(self._package["wheels"])
        return found["broken"] + (found["other_python"] if replaceable else [])

    def version(self, place: Place, environment: str) -> str:
        """The same text for environments that are known to be the same."""
        # A release is the same everywhere; what was installed otherwise may not be.
        ours = Path(environment).parent == RELEASES
        return environment.removesuffix("-host") if ours else f"{place.name}:{environment}"

    def upgraded(self) -> None:
        """The folder keeps no version."""


def _require_processor(place: Place, package: wheels.Package) -> None:
    theirs, built = place.found.get("processor"), wheels.processors(package["wheels"])
    if theirs and built and theirs not in built:
        problem = f"has the architecture {theirs}, and the wheels are for {' and '.join(built)}"
        cure = "use Holdfast's deb or rpm, which has wheels for x86_64 and aarch64"
        if theirs.startswith("32-bit"):
            cure = "install a 64-bit system there"
        raise HoldfastError(problem, place=place.name, cure=cure)


def _numbers(release: str) -> list[int]:
    return [int(one) for one in re.findall(r"\d+", release)[:3]]


class Compose:
    """Places in containers. A package is the name of an image. Raises HoldfastError."""

    steps: Steps = containers

    def __init__(self, home: Home, image: str) -> None:
        if image.endswith(".whl") or any(Path(image).glob("*.whl")):
            cure = "name an image, as for `holdfast init --compose`"
            raise HoldfastError("the places run in containers", place=image, cure=cure)
        self._home, self._image = home, image
        self._settings = replace(home.settings(), image=image)
        self._settings.check(image_flag=image)

    async def equip(self, remote: Remote, cluster: ClusterFile) -> None:
        """The image has what a place needs."""

    async def require(self, place: Place, *, upgrade: bool) -> None:
        """`inspect_machine` has checked the engine."""

    async def provide(self, place: Place, *, upgrade: bool, host: bool) -> str:
        """The image that the place is to run, pulled if need be."""
        if place.light:  # an image's name tells no version
            return version("holdfast") if upgrade else place.found["environment"]
        image = self._image if upgrade or not place.runs else place.found["environment"]
        await place.remote.run(containers.pull, image)
        return image

    def version(self, place: Place, environment: str) -> str:
        """The same text for images that are known to be the same."""
        return environment

    def upgraded(self) -> None:
        """Places that are set up from now on get the new image."""
        self._home.keep_settings(self._settings)


def driver_for(home: Home, package: Path | None) -> Systemd | Compose:
    """The driver for the way in which the folder's places are installed. Raises HoldfastError."""
    image = home.settings().image
    if image is None:
        return Systemd(package, home.path / LAST_PACKAGE)
    return Compose(home, image if package in (None, OWN_WHEELS) else str(package))


def or_own(package: Path | None) -> Path | None:
    """That package; by default the deb or rpm here, or else what this host was installed from."""
    return package or (OWN_WHEELS if OWN_WHEELS.is_dir() and not prerequisites.packaged() else None)
