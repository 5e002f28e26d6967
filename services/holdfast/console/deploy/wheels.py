"""A version of Holdfast as a folder of wheels, and the names of its environments on a place.

This file is sent over ssh with the steps (`steps.py`), so it uses the standard library only.
"""

import hashlib
import re
import zipfile
from collections.abc import Collection, Iterable
from pathlib import Path
from typing import TypedDict

from holdfast.console.deploy.machine import RELEASES

MOST_BYTES = 256 * 1024 * 1024
_FOR_ONE_PYTHON = re.compile(r"-cp3(\d+)-cp3\1-")
_FOR_ONE_PROCESSOR = re.compile(r"linux\w*?_(x86_64|aarch64|ppc64le|s390x|riscv64)\.whl$")


class Package(TypedDict):
    """A list of the wheels in `folder`, which are too large to be kept in memory."""

    release: str
    wheel: str
    """The name of Holdfast's own wheel."""
    constraints: str
    folder: str
    wheels: dict[str, str]
    """The SHA-256 of each wheel, by its name."""


def read(path: Path) -> Package:
    """Describe a wheel or a folder of them. Raises OSError, ValueError and zipfile's errors."""
    found = sorted(path.glob("*.whl")) if path.is_dir() else [path]
    if sum(one.stat().st_size for one in found) > MOST_BYTES:
        raise ValueError(f"it is larger than {MOST_BYTES >> 20} MiB")
    own = [one.name for one in found if re.fullmatch(r"holdfast-[\w.+]+-[\w.-]+\.whl", one.name)]
    if len(own) != 1:
        raise ValueError(f"it has {len(own)} wheels of Holdfast, not one")
    folder = found[0].parent.absolute()
    with zipfile.ZipFile(folder / own[0]) as wheel:
        pinned = [one for one in wheel.namelist() if one.endswith("share/holdfast/constraints.txt")]
        constraints = wheel.read(pinned[0]).decode() if pinned else ""
    # Two builds may bear one version number.
    build, digests = hashlib.sha256(), {}
    for file in found:
        build.update(content := file.read_bytes())
        digests[file.name] = hashlib.sha256(content).hexdigest()
    return Package(
        release=f"{own[0].split('-')[1]}-{build.hexdigest()[:12]}",
        wheel=own[0],
        constraints=constraints,
        folder=str(folder),
        wheels=digests,
    )


def files(package: Package) -> list[Path]:
    """Return the paths of the wheels, on the machine where the package was read."""
    return [Path(package["folder"], name) for name in package["wheels"]]


def pythons(names: Iterable[str]) -> list[str]:
    """The versions of Python that wheels of these names were compiled for, the newest first."""
    minors = {int(found[1]) for found in map(_FOR_ONE_PYTHON.search, names) if found}
    return [f"3.{minor}" for minor in sorted(minors, reverse=True)]


def for_python(package: Package, python: str) -> Package:
    """The package without the wheels for other versions, if it has wheels for this one."""
    if python not in pythons(package["wheels"]):
        return package
    wheels = {n: one for n, one in package["wheels"].items() if pythons([n]) in ([], [python])}
    return {**package, "wheels": wheels}


def processors(names: Iterable[str]) -> list[str]:
    """Return the processors for which wheels of these names were compiled."""
    return sorted({found[1] for found in map(_FOR_ONE_PROCESSOR.search, names) if found})


def for_processor(package: Package, processor: str) -> Package:
    """Return the package without the wheels for other processors, if it has some for this one."""
    if processor not in processors(package["wheels"]):
        return package
    kept = {n: one for n, one in package["wheels"].items() if processors([n]) in ([], [processor])}
    return {**package, "wheels": kept}


def release_name(package: Package, python: str, *, host: bool, unfit: Collection[str]) -> str:
    """The folder in RELEASES. It is none of the `unfit` environments: services may run there."""
    role = "-host" if host else ""
    usual = package["release"] + role
    return f"{package['release']}-py{python}{role}" if str(RELEASES / usual) in unfit else usual


def version_of(environment: str | Path) -> str:
    """The version number of an environment in RELEASES; "" for any other."""
    path = Path(environment)
    return path.name.partition("-")[0] if path.parent == RELEASES else ""
