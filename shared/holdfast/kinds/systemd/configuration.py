"""Which files and folders configure a service, by its units and its packages. Pure."""

import os
import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

Properties = Mapping[str, Any]
"""What `systemctl show` says of one unit."""

_COMMANDS = ("ExecStartPre", "ExecStart", "ExecStartPost")
_NAMING = (*_COMMANDS, "Environment", "RequiresMountsFor", "Asserts", "Conditions")
_OF_THE_HOST = re.compile(r"/etc(/(default|sysconfig|ssl|pki|systemd|letsencrypt|init\.d)(/.*)?)?")
"""Folders that hold the files of many services."""


def unit_files(units: Iterable[Properties]) -> list[str]:
    """The units' own files, their drop-ins except Holdfast's, and their environment files."""
    found = []
    for unit in units:
        found += [unit["FragmentPath"], *(file for file, _ in unit.get("EnvironmentFiles", []))]
        found += [file for file in unit["DropInPaths"] if "/50-holdfast" not in file]
    return [file for file in found if file and not file.startswith(("/run/", "/var/run/"))]


def programs(units: Iterable[Properties]) -> list[str]:
    """The programs that the units run, except those that only wrap or stand in for another."""
    found = (command[0] for unit in units for command in unit.get("ExecStart", []))
    return [one for one in found if os.path.basename(one) not in ("sh", "bash", "env", "true")]


def stem(unit: str) -> str:
    """`postgresql` of `postgresql@15-main.service`."""
    return unit.rpartition(".")[0].partition("@")[0]


def related(unit: str, packages: Sequence[str]) -> list[str]:
    """Patterns for a unit's packages and their like: postgresql-15 beside postgresql-common."""
    word = stem(unit).partition("-")[0]
    is_family = any(one.partition("-")[0] == word for one in packages)
    return [*packages, *([word, f"{word}-*"] if is_family else [])]


def in_etc(
    units: Sequence[Properties], packages: Sequence[str], contents: Iterable[str]
) -> list[str]:
    """The service's files and folders in /etc. `contents`: what its `packages` installed.

    A folder is the service's if it is named like a unit, its user or a package: packages also put
    files into the folders of others, such as /etc/logrotate.d.
    """
    words = {word for unit in units for word in (stem(unit["Id"]), unit.get("User")) if word}
    words -= {"root"}
    named = [path for unit in units for path in _named(unit)]
    defaults = [f"/etc/{folder}/{word}" for word in words for folder in ("default", "sysconfig")]
    if any(_is_called(path, [*words, *packages]) for path in named):
        return _outermost([*named, *defaults])  # the package's folder may hold other instances
    own = {_top(path) for path in contents if _is_called(path, [*words, *packages])}
    own |= {path.removesuffix(".d") for path in own}
    own |= {f"/etc/{word}{ending}" for word in [*words, *packages] for ending in ("", ".conf")}
    return _outermost([*named, *defaults, *own])


def _named(unit: Properties) -> list[str]:
    """The paths in /etc that a unit names; for a file, the folder with the files it includes."""
    instance = unit["Id"].rpartition(".")[0].partition("@")[2]
    found = [f"/etc/{folder}" for folder in unit.get("ConfigurationDirectory", [])]
    text = repr([unit.get(key) for key in _NAMING])
    paths = [os.path.normpath(one) for one in re.findall(r"(?<![\w./])/etc/[\w@.+/-]+", text)]
    for path in paths:
        folder, name = os.path.split(path)
        is_folder = path in unit.get("RequiresMountsFor", [])
        alone = is_folder or _OF_THE_HOST.fullmatch(folder) or (instance and instance in name)
        found.append(path if alone else folder)
    return [path for path in found if path.startswith("/etc/")]


def _top(path: str) -> str:
    return "/".join(path.split("/")[:3])


def _is_called(path: str, words: Iterable[str]) -> bool:
    """Whether a word begins with the name in /etc: `php8.2-fpm` for /etc/php/8.2/fpm."""
    if not path.startswith("/etc/") or _OF_THE_HOST.fullmatch(path):
        return False
    name = os.path.basename(_top(path)).partition(".")[0]
    return bool(name) and any(word.startswith(name) for word in words)


def _outermost(paths: Iterable[str]) -> list[str]:
    unique = set(paths)
    return sorted(one for one in unique if not any(one.startswith(f"{up}/") for up in unique))
