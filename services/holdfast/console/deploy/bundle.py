"""A bundle is the compressed tar archive with the files that one machine needs."""

import gzip
import io
import re
import tarfile
import time
import zlib
from pathlib import Path
from typing import BinaryIO

import msgspec
from msgspec import UNSET

from holdfast.applied.signed import digest
from holdfast.config import machines
from holdfast.config.examination import monitor_host
from holdfast.config.light_witness import LightWitness
from holdfast.config.live import layout
from holdfast.config.load import understood
from holdfast.config.model import ClusterFile
from holdfast.config.web import serving
from holdfast.console.deploy.machine import CLUSTER, MANIFEST, as_bytes, as_text
from holdfast.console.deploy.steps import Files, Manifest
from holdfast.console.provision.files import replacing
from holdfast.errors import HoldfastError

FORMAT = 1
MOST_BYTES = 8 * 1024 * 1024
_TEMPLATES = Path(__file__).parent
_KNOWN = re.compile(
    r"bundle\.json|cluster\.toml|compose\.yaml|\.env|(secrets|systemd)(/\w[\w@.-]*){1,2}"
)


def parsed(text: str) -> ClusterFile:
    """What the text of a cluster file says. Raises ConfigError."""
    return understood(as_bytes(text), CLUSTER).cluster


def services(cluster: ClusterFile, place: str) -> list[str]:
    """What runs at a place, in the order of starting."""
    # Two notifiers, so that the loss of either place is still reported.
    notifier = ["notifier"] if place in cluster.cluster.voters[-2:] else []
    host = ["storage_replication", "monitor", "recovery"] if place in cluster.nodes else []
    web = ["web"] if place in serving(cluster.web, cluster.full_voters()) else []
    return ["bus", "failover_decider", *notifier, *host, *web]


def make(
    text: str,
    place: str,
    secrets: Files,
    image: str | None,
    *,
    no_operator: bool = False,
    chooses_watchdogs: bool = False,
) -> Files:
    """With a Compose project if there is an `image`, else with systemd units.

    The bundle of a light witness has neither.
    `no_operator`: the place is to delete the operator's key that it was given.
    `chooses_watchdogs`: a virtual machine refuses a watchdog that counts as a proof by default.
    """
    cluster = parsed(text)
    member, wanted = cluster.places()[place], services(cluster, place)
    supervision = _project(place, wanted, image) if image else _units()
    supervision = {} if LightWitness.of(cluster, place) else supervision
    fixed = {".".join(key): value for key, value in layout(cluster).items() if value is not UNSET}
    node = cluster.nodes.get(place)
    manifest = Manifest(
        format=FORMAT,
        place=place,
        addresses=member.all_addresses(),
        voter=place in cluster.cluster.all_voters(),
        watchdog=node.watchdog.device if node and node.watchdog else None,
        services=wanted,
        bus_health=f"{monitor_host(member.address)}:{member.bus.monitor_port}",
        image=image,
        stamp=digest(msgspec.json.encode([fixed, supervision], order="sorted")),
        no_operator=no_operator,
    )
    if chooses_watchdogs and node and (found := machines.refused_when_new(cluster, place)):
        manifest["refusal_if_virtual"] = [found.problem, found.cure]
    keys = {f"secrets/{name}": content for name, content in secrets.items()}
    return {MANIFEST: msgspec.json.encode(manifest).decode(), CLUSTER: text, **keys, **supervision}


def _units() -> Files:
    found = [*_TEMPLATES.glob("systemd/*.service"), *_TEMPLATES.glob("systemd/**/*.conf")]
    return {str(path.relative_to(_TEMPLATES)): path.read_text("utf-8") for path in found}


def _project(place: str, wanted: list[str], image: str) -> Files:
    parts = ["place", *(one for one in ("notifier", "recovery", "web") if one in wanted)]
    texts = [(_TEMPLATES / f"compose/{one}.yaml").read_text("utf-8") for one in parts]
    name = f"COMPOSE_PROJECT_NAME=holdfast-{place.lower()}\nPLACE={place}\n"
    return {
        "compose.yaml": "\n".join(texts),
        ".env": f"{name}IMAGE={image}\nWORKLOADS_IMAGE={image}\n",
    }


def save(path: Path, files: Files) -> None:
    """For its owner alone, since it holds keys. Raises HoldfastError."""
    with replacing(path) as file:
        file.write(packed(files))


def packed(files: Files) -> bytes:
    """Return the content of the bundle's file."""
    with tarfile.open(fileobj=(file := io.BytesIO()), mode="w:gz") as tar:
        for name, text in files.items():
            entry, content = tarfile.TarInfo(name), as_bytes(text)
            entry.size, entry.mode, entry.mtime = len(content), 0o600, int(time.time())
            tar.addfile(entry, io.BytesIO(content))
    return file.getvalue()


def read(path: Path | BinaryIO) -> Files:
    """All of it or nothing. Raises HoldfastError."""
    name = str(path) if isinstance(path, Path) else "the bundle"
    try:
        files = _unpacked(path)
        manifest = msgspec.json.decode(files[MANIFEST], type=Manifest)
    except (OSError, EOFError, ValueError, tarfile.TarError, zlib.error) as error:
        cure = "copy PLACE.tar.gz from the folder of `holdfast init` again"
        raise HoldfastError(f"is not a complete bundle: {error}", place=name, cure=cure) from error
    if manifest["format"] > FORMAT:
        cure = "install that version here, and join with it"
        raise HoldfastError("was made by a newer version", place=name, cure=cure)
    return files


def _unpacked(path: Path | BinaryIO) -> Files:
    with gzip.open(path) as file:
        raw = file.read(MOST_BYTES + 1)
    if len(raw) > MOST_BYTES:
        raise ValueError("it is too large")
    files = {}
    with tarfile.open(fileobj=io.BytesIO(raw), mode="r:") as tar:
        for entry in tar:
            content = tar.extractfile(entry) if entry.type == tarfile.REGTYPE else None
            if content is None or entry.issparse() or not _KNOWN.fullmatch(entry.name):
                raise ValueError(f"it holds {entry.name!r}")
            files[entry.name] = as_text(content.read())
    if missing := {MANIFEST, CLUSTER} - files.keys():
        raise ValueError(f"it lacks {min(missing)}")
    return files
