"""`python packaging/interpreter.py`

It fetches the Python of python.lock, with venv and pip, and prints its folder in the cache. A copy
of that folder runs anywhere.
"""

import json
import os
import re
import shutil
import sys
from pathlib import Path

from tools import CACHE, HERE, cached, run

VERSION = "3.15"
STDLIB = f"lib/python{VERSION}"
LOCK = HERE / "python.lock"
PLATFORMS = {"x86_64": "linux-64", "aarch64": "linux-aarch64"}
HOST = os.uname().machine
PREFIX = "/usr/lib/holdfast/runtime/absent"
"""Where the programs believe that they are installed.

OpenSSL trusts a configuration and modules below this path, so only root must be able to create it.
"""
AUTHORITIES = {"ssl/cert.pem": "/etc/pki/tls/cert.pem", "ssl/certs": "/etc/ssl/certs"}
"""OpenSSL's default file becomes that of RHEL, and its default folder that of Debian."""
TIME_ZONES = "/usr/share/zoneinfo"


def create_environment(folder: Path, *arguments: str) -> None:
    if not shutil.which("micromamba"):
        sys.exit(
            "micromamba is missing, which fetches the runtime's Python and compilers from "
            "conda-forge: install it, and put it on the path"
        )
    run(
        *("micromamba", "create", "--yes", "--quiet", "--no-pyc", "--prefix", folder),
        *("--root-prefix", CACHE / "conda", "--override-channels", "--channel", "conda-forge"),
        *arguments,
    )


def fetch(processor: str = HOST) -> Path:
    """Return the folder of the pinned Python. Builds share it, so nothing may change it."""
    inputs = (LOCK, Path(__file__))
    return cached(f"python-{processor}", inputs, lambda room: _install(room, processor)) / "python"


def run_python(*arguments: str | Path, **variables: str | Path) -> str:
    """Run the pinned Python, so that a build does not depend on the one that started it."""
    options = ("-I", f"-Xpycache_prefix={CACHE}/bytecode")
    return run(fetch() / "bin/python", *options, *arguments, folder=CACHE, **variables)


def run_pip(*arguments: str | Path, **variables: str | Path) -> None:
    run_python("-m", "pip", "--quiet", "--disable-pip-version-check", *arguments, **variables)


def _install(room: Path, processor: str) -> None:
    folder = room / "python"
    rows = [line.split() for line in LOCK.read_text().splitlines()]
    pins = {row[1]: row[2:] for row in rows if row[0] == processor}
    create_environment(
        folder,
        *("--no-deps", "--always-copy", "--platform", PLATFORMS[processor]),
        *("--relocate-prefix", PREFIX),
        *(f"{name}={version}={build}" for name, (version, build, _) in pins.items()),
    )
    for path in folder.glob("conda-meta/*.json"):
        # micromamba has compared the download with the checksum that it records here.
        record = json.loads(path.read_text())
        if record["sha256"] != pins[record["name"]][2]:
            sys.exit(f"{record['fn']} has the SHA-256 {record['sha256']}, unlike in {LOCK}")
        licences = Path(record["extracted_package_dir"], "info/licenses")
        if licences.is_dir():
            shutil.copytree(licences, folder / "licenses" / record["name"])
    _use_system_files(folder)
    (folder / STDLIB / "site-packages/conda-site.pth").unlink()  # It names a path below PREFIX.


def _use_system_files(folder: Path) -> None:
    """Change the built-in paths. Variables would also reach the programs that Holdfast starts."""
    library = folder / "lib/libcrypto.so.3"
    content = library.read_bytes()
    for name, path in AUTHORITIES.items():
        old = f"{PREFIX}/{name}\0".encode()
        if content.count(old) != 1:
            sys.exit(f"{library} does not name {PREFIX}/{name} once: adapt AUTHORITIES")
        content = content.replace(old, path.encode().ljust(len(old), b"\0"))
    library.write_bytes(content)
    for settings in (folder / STDLIB).glob("_sysconfigdata*.py"):
        text = settings.read_text()
        settings.write_text(re.sub(r"'TZPATH': '.*'", f"'TZPATH': '{TIME_ZONES}'", text))


if __name__ == "__main__":
    sys.stdout.write(f"{fetch()}\n")
