"""Decides whether this version may be installed beside what a machine has. Pure.

A version runs beside, and upgrades from, the previous release only. `previous_facts.py` gathers the
facts, and `holdfast.keys.outdated` judges the keys.
"""

import re
from collections.abc import Mapping
from typing import TypedDict

from holdfast.errors import HoldfastError

OLDEST = "1.1.0"
"""The previous release."""
WORKLOADS = "the container `workloads`"
_STEPS = "`From an older version` in `holdfast manual upgrading` has the steps"
_UNIT_SINCE_OLDEST = "systemd/holdfast@recovery.service.d/priority.conf"


class TooOld(HoldfastError):
    """Software, a process or a bundle is of a version before the previous release."""


class LocalEdit(HoldfastError):
    """A machine's own cluster file has settings that this version would no longer use."""


class Edit(TypedDict):
    """The settings in which a machine's own file overrides an applied configuration."""

    file: str
    configuration: int
    changes: list[str]


class Facts(TypedDict, total=False):
    """These facts describe the software on a machine. A fact that is unknown is left out."""

    version: str
    """The installed services have this version, whether they run or not."""
    processes: list[tuple[str, str]]
    """The name and version of each process that outlives an upgrade."""
    edit: Edit


def require_previous(machines: Mapping[str, Facts]) -> None:
    """Raise TooOld if one of these machines runs anything older than the previous release."""
    versions = {place: facts.get("version", "") for place, facts in machines.items()}
    if old := {place: version for place, version in versions.items() if _is_older(version)}:
        raise TooOld(
            f"runs {' and '.join(sorted(set(old.values())))}, which is older than {OLDEST}",
            place=", ".join(old),
            cure=f"upgrade the cluster to {OLDEST} first, with that version's command; {_STEPS}",
        )
    for place, facts in machines.items():
        for name, version in facts.get("processes", ()):
            if _is_older(version):
                cure = (
                    f"run `holdfast node drain {place}`, and after a minute `holdfast node ready "
                    f"{place}`; if the process stays, reboot the machine in between"
                )
                if name == WORKLOADS:
                    cure = f"run `holdfast upgrade IMAGE --move` with the image of {OLDEST}"
                problem = f"{name} still runs {version}, which is older than {OLDEST}"
                raise TooOld(problem, place=place, cure=cure)


def require_installable(software: str, version: str) -> None:
    """Raise TooOld if this package or image is older than the previous release."""
    if _is_older(version):
        problem = f"has version {version}, which is older than {OLDEST}"
        cure = f"install {OLDEST} or later; only the command of {OLDEST} goes further back"
        raise TooOld(problem, place=software, cure=cure)


def require_current_bundle(name: str, files: Mapping[str, str]) -> None:
    """Raise TooOld for a bundle with older units, which are its only trace of a version."""
    if any(file.startswith("systemd/") for file in files) and _UNIT_SINCE_OLDEST not in files:
        cure = f"upgrade the cluster to {OLDEST} first, and run `holdfast init` again; {_STEPS}"
        raise TooOld(f"was made by a version before {OLDEST}", place=name, cure=cure)


def require_no_edits(machines: Mapping[str, Facts]) -> None:
    """Raise LocalEdit if an edit is in effect. Only the previous release gives one any effect."""
    for place, facts in machines.items():
        if (edit := facts.get("edit")) and _numbers(facts.get("version", ""))[:1] == [1]:
            file, number = edit["file"], edit["configuration"]
            changes = "".join(f"\n    {change}" for change in edit["changes"])
            raise LocalEdit(
                f"{file} overrides configuration {number}, which the upgrade would end:{changes}",
                place=place,
                cure=f"run `holdfast config show {number} > FILE`. To keep these settings, make "
                "them in FILE, and run `holdfast config apply FILE`. To drop them, copy FILE to "
                f"{file} on {place}",
            )


def _is_older(version: str) -> bool:
    return bool(numbers := _numbers(version)) and numbers < _numbers(OLDEST)


def _numbers(version: str) -> list[int]:
    return [int(number) for number in re.findall(r"\d+", version)[:3]]
