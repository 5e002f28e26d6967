"""Installs a light witness as a service of the user's own systemd. Raises HoldfastError."""

import contextlib
import os
import pwd
import re
import sys
from importlib.metadata import version
from pathlib import Path

from holdfast.config.light_witness import FOLDERS, PROGRAM, UNITS, LightWitness
from holdfast.console.deploy.machine import Failed, read_file, run
from holdfast.console.deploy.steps import Files
from holdfast.console.light_witness.installing import install
from holdfast.console.provision.files import folder, write

_UNIT = """\
# Written by `holdfast join`, version {version}.
[Unit]
Description=Holdfast: the light witness {name}
StartLimitIntervalSec=0

[Service]
Type=exec
ExecStart={python} -m {program} run --folder %h/{folders}/{name}
WorkingDirectory=/
Restart=always
RestartSec=1s
# The supervisor ends the services in order.
KillMode=mixed
TimeoutStopSec=40s
NoNewPrivileges=yes
UMask=0077

[Install]
WantedBy=default.target
"""


def join(witness: LightWitness, files: Files) -> bool:
    """Start the witness now and at every boot. Return whether that has changed anything."""
    try:
        _require_fit(witness)
        changed = install(Path.home() / FOLDERS / witness.name, files)
        return _start(witness.name) or changed
    except Failed as error:
        raise error.at(witness.place) from error


def _require_fit(witness: LightWitness) -> None:
    if witness.in_container:
        raise Failed("runs as a container", f"run `{witness.start_command(version('holdfast'))}`")
    if not os.geteuid():
        raise Failed("runs as an ordinary user, and this is root", "run the command as that user")
    if not re.fullmatch(r"[\w/.+-]+", sys.executable):
        cure = "install Holdfast in a folder with a plain name"
        raise Failed(f"a unit cannot name {sys.executable!r}", cure)
    if not Path("/run/systemd/system").is_dir():
        raise Failed("systemd does not run here", "make it a container: --witness-as container")
    user = pwd.getpwuid(os.geteuid()).pw_name
    lingers = Path("/var/lib/systemd/linger", user)
    if not lingers.exists():
        with contextlib.suppress(Failed):  # many systems allow that only to root
            run("loginctl", "--no-ask-password", "enable-linger", user)
    if not lingers.exists():
        problem = f"the services of {user} would end at the logout, and not start at a boot"
        raise Failed(problem, f"run `sudo loginctl enable-linger {user}`, and this command again")
    os.environ.setdefault("XDG_RUNTIME_DIR", f"/run/user/{os.geteuid()}")  # `su` does not set it
    cure = f"log in as {user}, on a system with the package libpam-systemd or systemd-pam"
    run("systemctl", "--user", "show-environment", cure=cure)


def _start(name: str) -> bool:
    """Restart a witness that runs only for another version: its supervisor follows the bundle."""
    path = folder(Path.home() / UNITS) / f"{name}.service"
    own = {"version": version("holdfast"), "python": sys.executable}
    text = _UNIT.format(name=name, program=PROGRAM, folders=FOLDERS, **own)
    active = run("systemctl", "--user", "is-active", name, codes=(0, 3, 4)).strip() == "active"
    current = active and read_file(path) == text
    if not current:
        # Stopped first, so that an interruption leaves no old version under a new unit.
        run("systemctl", "--user", "stop", name, codes=(0, 5))  # 5: there is no such unit
        write(path, text, 0o644)
    run("systemctl", "--user", "enable", name)
    run("sync", "--file-system", path)
    run("systemctl", "--user", "start", name, cure=f"see `journalctl --user --unit {name}`")
    return not current
