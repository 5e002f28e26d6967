"""Makes and deletes the Python environments of a place. Sent over ssh: see `steps.py`."""

import contextlib
import hashlib
import os
import shutil
import sys
import tempfile
from pathlib import Path

from holdfast.console.deploy.machine import (
    INSTALL_WITHIN,
    PACKAGED,
    RELEASES,
    UNITS,
    Failed,
    holdfast_starts,
    read_file,
    received_file,
    run,
    this_python,
)
from holdfast.console.deploy.wheels import Package, pythons
from holdfast.local.disk_reserve import require_near_state

KEPT_RELEASES = 3
RELEASE_BYTES = 300 << 20
"""A Python environment with every extra, and its wheels."""
KEPT_WHEELS = "wheels"
"""In a host's environment, so that a survivor can install new machines."""
_EXTRAS = {"web": "starlette", "snmp": "pysnmp", "apprise": "apprise"}
"""Each with a package by which a folder of wheels shows that it was built with that extra."""
_SCOPE = (
    *("systemd-run", "--scope", "--quiet", "--collect", "--no-ask-password"),
    *("--description=Installation of Holdfast", "--property=CPUWeight=10"),
)


def require_python(wheels: list[str]) -> str:
    """Return the Python for these wheels. Raises Failed if it cannot make an environment."""
    # Of those that the wheels were built for, the system's own comes first. By its full name,
    # since an upgrade of the distribution gives `python3` to another.
    versions = sorted(pythons(wheels) or [this_python()], key=lambda one: one != this_python())
    found = filter(None, (shutil.which(f"python{one}") for one in versions))
    # pyenv puts a command for each of its versions on the path, also for those that are not active.
    working = (path for path in found if run(path, "--version", codes=(0, 127)))
    python = next(working, sys.executable)
    if not run(python, "-I", "-c", "import venv, ensurepip; print('found')", codes=(0, 1)):
        name = Path(python).resolve().name
        cure = f"run `apt-get install {name}-venv` there, or `dnf install {name}-pip`"
        raise Failed(f"{name} cannot make an environment: its venv module is missing", cure)
    return python


def install(package: Package, release: str, host: bool, *, sent: bool = False) -> None:
    """Make a Python environment beside those that are there.

    The wheels are read from the package's folder, unless they are `sent` by `Remote.send`.
    """
    environment = RELEASES / release
    if (environment / "complete").exists() and holdfast_starts(environment):
        return
    _require_room()
    python, launcher = require_python(list(package["wheels"])), _low_priority()
    run(python, "-m", "venv", "--clear", environment, within=INSTALL_WITHIN, launcher=launcher)
    names = {wheel.partition("-")[0] for wheel in package["wheels"]}
    extras = [extra for extra, sign in _EXTRAS.items() if sign in names or len(names) == 1]
    wanted = ",".join([*extras, "host"] if host else extras)
    with tempfile.TemporaryDirectory(dir=environment) as room:
        for name, digest in package["wheels"].items():
            content = received_file() if sent else Path(package["folder"], name).read_bytes()
            if hashlib.sha256(content).hexdigest() != digest:
                raise Failed(f"{name} has changed since the command began", "run the command again")
            Path(room, name).write_bytes(content)
        Path(room, "constraints.txt").write_text(package["constraints"])
        run(
            *(environment / "bin/pip", "install", "--quiet", "--no-cache-dir"),
            *(("--no-index", "--find-links", room) if len(package["wheels"]) > 1 else ()),
            *("--disable-pip-version-check", "--constraint", f"{room}/constraints.txt"),
            f"{room}/{package['wheel']}[{wanted}]".removesuffix("[]"),
            cure="give a folder with all wheels for this machine's Python and processor",
            within=INSTALL_WITHIN,
            launcher=launcher,
        )
        if host:
            (environment / KEPT_WHEELS).mkdir()
            for name in package["wheels"]:
                Path(room, name).rename(environment / KEPT_WHEELS / name)
    run("sync", "--file-system", environment)
    (environment / "complete").touch()


def _low_priority() -> tuple[str, ...]:
    """Return the words before a command that make it give way to the machine's services.

    `nice` counts only within a control group. A login's group may take as much of the processor
    as all services together, so the command gets a group of its own where systemd can make one.
    """
    with contextlib.suppress(Failed):
        run("true", launcher=_SCOPE)
        return (*_SCOPE, "nice")
    return ("nice",)


def _require_room() -> None:
    RELEASES.mkdir(parents=True, exist_ok=True)
    try:
        require_near_state(RELEASES, RELEASE_BYTES)
    except OSError as error:
        problem = f"a release needs {RELEASE_BYTES >> 20} MiB in {RELEASES}: {error.strerror}"
        raise Failed(problem, "free space on that disk, and run the command again") from error


def prune(kept: int = KEPT_RELEASES) -> None:
    """Delete old releases. A volume's data path may outlive several upgrades in its own."""
    # Not from systemd, which need not run where the package is installed.
    used = read_file(UNITS / "holdfast@.service.d/release.conf") + str(PACKAGED.resolve())
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            used += os.fsdecode((process / "cmdline").read_bytes())
    complete = sorted(RELEASES.glob("*/complete"), key=lambda one: -one.stat().st_mtime)
    for marker in complete[kept:]:
        if str(marker.parent) not in used:
            marker.unlink()
            shutil.rmtree(marker.parent)
