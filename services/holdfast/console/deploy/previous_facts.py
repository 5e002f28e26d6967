"""The step that gathers the facts for `previous.py` on a machine. It only reads."""

import contextlib
import os
from collections.abc import Iterator
from pathlib import Path

from holdfast.applied.local_file import edited_settings, original
from holdfast.applied.signed import unpack
from holdfast.applied.stored import Home
from holdfast.config.load import understood
from holdfast.console.config.plan import differences
from holdfast.console.deploy import engine, installer, releases
from holdfast.console.deploy.machine import CLUSTER, ETC, STATE
from holdfast.console.deploy.previous import WORKLOADS, Edit, Facts
from holdfast.errors import HoldfastError

_PREFIX_IN_IMAGE = "/opt/holdfast"
_PRINT_VERSION = "python -c 'from importlib.metadata import version; print(version(\"holdfast\"))'"


def gather(in_containers: bool) -> Facts:
    """Return what this machine has. Its services need not run. Raises Failed."""
    if in_containers:
        image = engine.variables().get("IMAGE", "")
        version = version_of_image(image) if image else ""
    else:
        environment = installer.installed_environment()
        version = releases.version_of(environment) if environment else ""
    facts = Facts(version=version, processes=sorted(set(_lasting_processes())))
    state = engine.state_folder() if in_containers else STATE
    if edit := find_edit(ETC / CLUSTER, state):
        facts["edit"] = edit
    return facts


def version_of_image(image: str) -> str:
    """Return the version in an image, or nothing if this machine lacks it. Raises Failed."""
    return engine.in_image(image, _PRINT_VERSION).strip() if engine.image_id(image) else ""


def find_edit(file: Path, state: Path) -> Edit | None:
    """Compare a machine's own file with the applied configuration in its state folder."""
    try:
        if (kept := Home(state=state, secrets=file.parent / "secrets").read()) is None:
            return None
        applied = understood(unpack(kept.configuration.packed), "the configuration").cluster
        own = understood(text := file.read_bytes(), str(file)).cluster
    except HoldfastError, OSError:
        return None  # What the services cannot read overrides nothing.
    keys = tuple(
        ".".join((*key, "")) for key in edited_settings(applied, own, original(kept, own, text))
    )
    changes = [
        f"{change.key} = {change.new} (applied: {change.old})"
        for change in differences(applied, own)
        if f"{change.key}.".startswith(keys)
    ]
    number = kept.configuration.number
    return Edit(file=str(file), configuration=number, changes=changes) if changes else None


def _lasting_processes() -> Iterator[tuple[str, str]]:
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):  # It has ended.
            python, *arguments = os.fsdecode((process / "cmdline").read_bytes()).split("\0")
            if name := _name_of(arguments):
                prefix = Path(python).parent.parent if "/" in python else Path(_PREFIX_IN_IMAGE)
                # The process may be in a container.
                yield name, releases.version_of(process / "root" / str(prefix).lstrip("/"))


def _name_of(arguments: list[str]) -> str:
    """Name a process that a restart of the services leaves alone. Any other has no name."""
    match arguments:
        case ["-m", "holdfast.storage_replication.data_path", "--volume", volume, *_]:
            return f"the data path of volume {volume}"
        case ["-I", "-S", script, *_] if script.endswith("/log_keeper.py"):
            return "the keeper of a group's logs"
        case ["-m", "holdfast.pod", "workloads", *_]:
            return WORKLOADS
    return ""
