"""The software that places get: Holdfast's wheel, alone or in a folder with its dependencies."""

import base64
import hashlib
import io
import re
import zipfile
import zlib
from pathlib import Path

from holdfast.console.deploying.installer import Package
from holdfast.errors import HoldfastError

MOST_BYTES = 256 * 1024 * 1024
_CURE = "in the project's folder: pip wheel --constraint constraints.txt --wheel-dir NEW '.[host]'"


def read_package(path: Path) -> Package:
    """Raises HoldfastError."""
    try:
        return _read(path)
    except (OSError, EOFError, ValueError, zipfile.BadZipFile, zlib.error) as error:
        raise HoldfastError(f"is no package: {error}", place=str(path), cure=_CURE) from error


def _read(path: Path) -> Package:
    found = sorted(path.glob("*.whl")) if path.is_dir() else [path]
    if sum(one.stat().st_size for one in found) > MOST_BYTES:
        raise ValueError(f"it is larger than {MOST_BYTES >> 20} MiB")
    own = [one.name for one in found if re.fullmatch(r"holdfast-[\w.+]+-[\w.-]+\.whl", one.name)]
    if len(own) != 1:
        raise ValueError(f"it has {len(own)} wheels of Holdfast, not one")
    wheels = {one.name: one.read_bytes() for one in found}
    with zipfile.ZipFile(io.BytesIO(wheels[own[0]])) as wheel:
        pinned = [one for one in wheel.namelist() if one.endswith("share/holdfast/constraints.txt")]
        constraints = wheel.read(pinned[0]).decode() if pinned else ""
    # Two builds may bear one version number.
    content = hashlib.sha256(b"".join(wheels.values())).hexdigest()[:12]
    return Package(
        release=f"{own[0].split('-')[1]}-{content}",
        wheel=own[0],
        constraints=constraints,
        wheels={name: base64.b64encode(raw).decode() for name, raw in wheels.items()},
    )
