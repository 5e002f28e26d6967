"""Fetches and unpacks the wheels of the runtime."""

import email
import hashlib
import shutil
import sys
import tomllib
import zipfile
from pathlib import Path, PurePosixPath
from typing import Any

import interpreter
from tools import ROOT, cached, find_pin

SITE = f"{interpreter.STDLIB}/site-packages"
EXTRAS = ("host", "web", "snmp", "apprise")
GLIBC_MINOR = 34
"""RHEL 9 has the oldest glibc of the supported systems, 2.34."""
WITHOUT_WHEEL = "nkeys"
"""It is published as source alone, and is pure Python."""
HATCHLING = "hatchling==1.33.0"
UNNAMED = {"pysnmp": "BSD-2-Clause"}
"""Licences that a wheel has as a file, but does not name in its metadata."""
_SYSTEM_AUTHORITIES = '''\
"""Holdfast's runtime replaces certifi's list with the system's, as distributions do."""

import os

_DEBIAN, _RHEL = "/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/cert.pem"


def where():
    return _RHEL if os.path.exists(_RHEL) else _DEBIAN


def contents():
    with open(where(), encoding="utf-8") as file:
        return file.read()
'''


def read_project() -> dict[str, Any]:
    project: dict[str, Any] = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    return project


def list_requirements() -> list[str]:
    """Return what pip is to fetch. tzdata serves only where the system has no time zones."""
    project = read_project()
    extras = (one for extra in EXTRAS for one in project["optional-dependencies"][extra])
    wanted = [*project["dependencies"], *extras, find_pin("tzdata")]
    return [one for one in wanted if not one.startswith("orjson")]


def add_dependencies(tree: Path, processor: str, room: Path) -> list[str]:
    """Unpack all dependencies but orjson, and return a row of the inventory for each."""
    interpreter.run_pip(
        *("wheel", "--no-deps", "--no-cache-dir", "--wheel-dir", room, find_pin(WITHOUT_WHEEL)),
        SOURCE_DATE_EPOCH="1580601600",
    )
    platforms = [*(f"manylinux_2_{minor}" for minor in range(GLIBC_MINOR, 4, -1)), "manylinux2014"]
    interpreter.run_pip(
        *("download", "--only-binary=:all:", "--find-links", room, "--dest", room),
        *(f"--platform={one}_{processor}" for one in platforms),
        f"--constraint={ROOT}/constraints.txt",
        *list_requirements(),
    )
    pinned = (ROOT / "constraints.txt").read_text().lower().replace("-", "_").split()
    rows = []
    for wheel in sorted(room.glob("*.whl")):
        name, version = wheel.name.split("-")[:2]
        if f"{name.lower()}=={version}" not in pinned:
            sys.exit(f"the runtime needs {name}: add its version to constraints.txt")
        _unpack(wheel, tree)
        rows.append(describe(wheel, tree / SITE / f"{name}-{version}.dist-info"))
    # requests, and so Apprise, asks certifi.
    (tree / SITE / "certifi/core.py").write_text(_SYSTEM_AUTHORITIES)
    (tree / SITE / "certifi/cacert.pem").unlink()
    return rows


def add_holdfast(tree: Path, room: Path) -> None:
    def install(folder: Path) -> None:
        interpreter.run_pip("install", "--target", folder, HATCHLING)

    backend = cached("hatchling", (HATCHLING, interpreter.LOCK), install)
    build = (
        "import os, sys; _, backend, root, room = sys.argv; sys.path.insert(0, backend); "
        "os.chdir(root); import hatchling.build; hatchling.build.build_wheel(room)"
    )
    interpreter.run_python("-c", build, backend, ROOT, room)
    [wheel] = room.glob("holdfast-*.whl")
    _unpack(wheel, tree)


def describe(download: Path, info: Path) -> str:
    """Return the inventory's row for a library, given the folder of its metadata."""
    fields = email.message_from_bytes((info / "METADATA").read_bytes())
    classes = [one for one in fields.get_all("Classifier", []) if one.startswith("License ::")]
    named = fields["License-Expression"] or fields["License"] or (classes or [""])[0]
    licence = named.partition("\n")[0].rpartition(" :: ")[2] or UNNAMED.get(fields["Name"])
    if not licence:
        sys.exit(f"{download.name} names no licence: read its files, and add it to UNNAMED")
    digest = hashlib.sha256(download.read_bytes()).hexdigest()
    return "\t".join((fields["Name"], fields["Version"], licence, digest))


def _unpack(wheel: Path, tree: Path) -> None:
    """Unpack a wheel without pip, which would write this machine's paths into its scripts."""
    folders = {"scripts": "bin", "data": "", "purelib": SITE, "platlib": SITE}
    with zipfile.ZipFile(wheel) as files:
        for entry in files.infolist():
            parts = PurePosixPath(entry.filename).parts
            if parts[0].endswith(".data") and not entry.is_dir():
                path = tree.joinpath(folders[parts[1]], *parts[2:])
            else:
                path = tree.joinpath(SITE, *parts)
            if not path.resolve().is_relative_to(tree.resolve()):
                sys.exit(f"{wheel.name} holds {entry.filename}, which lies outside the runtime")
            if not entry.is_dir():
                path.parent.mkdir(parents=True, exist_ok=True)
                with files.open(entry) as source, path.open("wb") as target:
                    shutil.copyfileobj(source, target)
                executable = entry.external_attr >> 16 & 0o100 or path.parent == tree / "bin"
                path.chmod(0o755 if executable else 0o644)
