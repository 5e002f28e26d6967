"""The files of a place's Compose project.

The image that is to run writes the project, since only its own version knows its programs.
"""

import base64
import contextlib
import hashlib
import io
import json
import re
import shlex
import tarfile
from pathlib import Path
from typing import TypedDict

from holdfast.console.deploy.engine import (
    Container,
    compose_program,
    image_id,
    in_image,
    variables,
)
from holdfast.console.deploy.machine import (
    CLUSTER,
    COMMAND,
    ETC,
    MANIFEST,
    WORKLOADS,
    Failed,
    as_bytes,
    read_file,
    write_file,
)

CACHE = Path("/run/holdfast-projects")
NOTES = ETC / "started"
_SYS_RESOURCE = 1 << 24
# With a folder `operator`, `init` makes no certificates and accepts conflicting claims.
_INIT = """
cat >/tmp/cluster.toml
mkdir -p /tmp/out/operator
holdfast init --config /tmp/cluster.toml --out /tmp/out --compose {image} >/dev/null
base64 /tmp/out/{place}.tar.gz
"""
_COMMAND = """\
#!/bin/sh
# Holdfast's console, in its container.
export HOLDFAST_WORKING_FOLDER="$PWD" COMPOSE_PROGRESS=quiet
[ -t 0 ] && [ -t 1 ] && terminal= || terminal=-T
cd {folder} && exec {compose} run --rm --no-deps $terminal console "$@"
"""


class Project(TypedDict):
    """`services` and `stamp` are as in the manifest of a bundle."""

    compose: str
    variables: str
    services: list[str]
    stamp: str


def project_of(image: str, text: str, place: str) -> Project:
    """What an image makes of a cluster file for a place. Raises Failed."""
    key = hashlib.sha256(as_bytes(f"{image} {image_id(image)} {place} {text}")).hexdigest()
    if not (CACHE / key).exists():
        script = _INIT.format(image=shlex.quote(image), place=shlex.quote(place))
        packed = base64.b64decode(in_image(image, script, text=text))
        with tarfile.open(fileobj=io.BytesIO(packed)) as tar:
            files = {one.name: file.read() for one in tar if (file := tar.extractfile(one))}
        manifest = json.loads(files[MANIFEST])
        made = Project(
            compose=files["compose.yaml"].decode(),
            variables=files[".env"].decode(),
            services=manifest["services"],
            stamp=manifest["stamp"],
        )
        write_file(CACHE / key, json.dumps(made), 0o600)
    project: Project = json.loads(read_file(CACHE / key))
    return project


def defines(project: Project, service: str) -> bool:
    """Whether the project has this Compose service."""
    return f"\n  {service}:\n" in project["compose"].partition("\nservices:")[2]


def stamps(found: dict[str, Container]) -> dict[str, str]:
    """By service, the stamp of the project from which its container was made.

    That is the project in /etc/holdfast, unless `write` has replaced it since.
    """
    present, place = "", variables()
    if found and image_id(place["IMAGE"]):
        with contextlib.suppress(Failed):  # then its containers count as out of date
            present = project_of(place["IMAGE"], read_file(ETC / CLUSTER), place["PLACE"])["stamp"]
    notes = {name: read_file(NOTES / name).partition(" ") for name in found}
    return {name: note[2] if note[0] == found[name].id else present for name, note in notes.items()}


def write(project: Project, text: str, found: dict[str, Container], keep_workloads: bool) -> None:
    """Replace the place's project and cluster file. `found` are its containers. Raises Failed."""
    for name, stamp in stamps(found).items():
        write_file(NOTES / name, f"{found[name].id} {stamp}", 0o600)
    lines = project["variables"]
    if keep_workloads:  # so that a later `docker compose up` leaves that container alone
        lines = re.sub("(?m)(?<=^WORKLOADS_IMAGE=).*", found[WORKLOADS].image, lines)
    if not _has_capability(_SYS_RESOURCE):
        lines += "GROWTH_CAPABILITY=CHOWN\n"
    for name, content in (("compose.yaml", project["compose"]), (".env", lines), (CLUSTER, text)):
        write_file(ETC / name, content, 0o600)
    if _command_is_ours() or not (COMMAND.exists() or COMMAND.is_symlink()):
        write_file(COMMAND, _COMMAND.format(folder=ETC, compose=" ".join(compose_program())), 0o755)


def remove_command() -> None:
    """Delete the script `holdfast`, but no other program of that name."""
    if _command_is_ours():
        COMMAND.unlink()


def _command_is_ours() -> bool:
    return read_file(COMMAND).splitlines()[:2] == _COMMAND.splitlines()[:2]


def _has_capability(bit: int) -> bool:
    status = Path("/proc/1/status").read_text()
    return bool(int(status.partition("CapBnd:")[2].split()[0], 16) & bit)
