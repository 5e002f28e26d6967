"""The folder `rotation.d`: the new keys of a rotation, and its progress.

The folder appears and disappears as a whole. Every function raises HoldfastError.
"""

import os
import secrets
from pathlib import Path

import msgspec

from holdfast.config.model import ClusterFile
from holdfast.console.keys.rotation.plan import Rotation, Scope
from holdfast.console.provision import certificates, key_list
from holdfast.console.provision.credentials import seed_file
from holdfast.console.provision.encryption import has_tls
from holdfast.console.provision.files import delete_folder, folder, unwritable, write
from holdfast.console.provision.operators import new_seed
from holdfast.console.provision.unfinished import ROTATION
from holdfast.errors import HoldfastError
from holdfast.keys import operators, route_tokens
from holdfast.keys.operators import OPERATOR
from holdfast.local.files import sync_folder

PROGRESS = "progress.json"
BOTH_AUTHORITIES = "both.pem"
SIGNER = "signer.nk"
_UNUSED = f"{ROTATION}.unused"
"""The name of the folder while it is filled, and while it is deleted."""


def keys_of(out: Path, holder: str) -> Path:
    """The folder with a holder's seeds and certificates."""
    return out / holder / OPERATOR if holder.startswith(f"{OPERATOR}@") else out / holder


def read(out: Path) -> Rotation | None:
    """The unfinished rotation of a key folder."""
    path = out / ROTATION / PROGRESS
    if not path.parent.exists():
        return None
    try:
        return msgspec.json.decode(path.read_bytes(), type=Rotation)
    except (OSError, msgspec.DecodeError) as error:
        cure = "restore it from a copy of this folder; the cluster keeps working meanwhile"
        raise HoldfastError(f"cannot be read: {error}", place=str(path), cure=cure) from error


def begin(out: Path, cluster: ClusterFile, scope: Scope, places: list[str]) -> Rotation:
    """Make all new keys. Nothing else in the key folder changes yet."""
    new = out / _UNUSED
    delete_folder(new)
    folder(new)
    register = key_list.read_register(out)
    old_keys = {
        user: key
        for user, key in register.items()
        if (key_list.place_of(user) or user) in scope.holders and user != OPERATOR
    }
    rotation = Rotation(scope=scope, places=places, old_keys=old_keys)
    for holder in scope.holders:
        folder(new / holder)
    for user in old_keys:
        write(seed_file(new, user), new_seed())
    for user in rotation.operators():
        write(new / user / f"{OPERATOR}.nk", new_seed())
    if scope.token:
        write(new / route_tokens.FILE, secrets.token_hex(32))
    if set(operators.read(out).bus_users()) <= set(scope.holders):
        write(new / SIGNER, new_seed())
    if scope.holders and has_tls(out):
        _certify(out, new, cluster, rotation)
    write(new / PROGRESS, msgspec.json.encode(rotation))
    _rename(new, out / ROTATION)
    _sync(out)
    return rotation


def _certify(out: Path, new: Path, cluster: ClusterFile, rotation: Rotation) -> None:
    holders = rotation.scope.holders
    places = {name: one for name, one in cluster.places().items() if name in holders}
    trusted = certificates.issue_replacements(
        out, new, places, rotation.people(), authority=rotation.scope.authority
    )
    if rotation.scope.authority:
        write(new / BOTH_AUTHORITIES, trusted, 0o644)


def store(out: Path, rotation: Rotation) -> Rotation:
    """Keep its progress, and let the key folder survive a power loss as it is now."""
    _sync(out)
    write(out / ROTATION / PROGRESS, msgspec.json.encode(rotation))
    _sync(out)
    return rotation


def end(out: Path) -> None:
    """Delete the folder."""
    if (out / ROTATION).exists():
        _rename(out / ROTATION, out / _UNUSED)
    delete_folder(out / _UNUSED)


def _sync(out: Path) -> None:
    try:
        for one in [out, *out.glob("*"), *out.glob(f"*/{OPERATOR}"), *out.glob(f"{ROTATION}/*")]:
            if one.is_dir() and os.access(one, os.R_OK):  # not `lost+found`
                sync_folder(one)
    except OSError as error:
        raise unwritable(out, error) from error


def _rename(source: Path, target: Path) -> None:
    try:
        source.rename(target)
    except OSError as error:
        raise unwritable(target, error) from error
