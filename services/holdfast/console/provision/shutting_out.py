"""Takes a place's keys back in the key folder, and gives it new ones. No place is contacted here.

Every function raises HoldfastError, and can be repeated after an interruption.
"""

import re
import secrets
import shutil
from pathlib import Path

import nkeys  # type: ignore[import-untyped]

from holdfast.config.model import ClusterFile
from holdfast.console.provision import certificates, credentials, key_list
from holdfast.console.provision.certificates import require_authority
from holdfast.console.provision.encryption import has_tls
from holdfast.console.provision.files import unwritable, write
from holdfast.console.provision.operators import new_seed
from holdfast.console.provision.unfinished import refuse_during_rotation
from holdfast.keys.pins import SYSTEM_TOKEN, Pins
from holdfast.structs import replace

KEY_FILES = re.compile(r"\w+\.nk|(ca|server|client)\.(pem|key)|(route|system)\.\w+|pins\.json")
"""In a place's folder, which may also have the operator's files, such as a fence password."""


def shut_out(folder: Path, place: str) -> None:
    """Revoke a place's keys and certificates, and the password of NATS' system user.

    It needs no authority. The place's folder stays as it is, with keys that open nothing.
    """
    register = key_list.read_register(folder)
    own = {user: key for user, key in register.items() if key_list.place_of(user) == place}

    def closed(listed: Pins) -> Pins:
        listed = key_list.without(listed, {*own.values(), *listed.of(place)})
        return replace(listed, shut_out=sorted([*listed.shut_out, place]))

    if place not in key_list.shut_out(folder):
        write(folder / SYSTEM_TOKEN, secrets.token_hex(32))
        key_list.change(folder, closed)
    # Its users get keys that nobody has. They stay in the register, which so names every place.
    revoked = key_list.stored(folder).revoked
    unusable = {user: _key_without_seed() for user, key in own.items() if key in revoked}
    kept = {user: key for user, key in register.items() if user not in own or "+" not in user}
    key_list.write_register(folder, {user: unusable.get(user, key) for user, key in kept.items()})
    key_list.record(folder)
    _delete(folder / f"{place}.tar.gz")


def forget(folder: Path, place: str) -> None:
    """Shut a place out that has left the cluster, and delete its folder."""
    shut_out(folder, place)
    _delete(folder / place)


def require_new_keys_possible(folder: Path) -> None:
    """Refuses now what `give_new_keys` would."""
    refuse_during_rotation(folder)
    if has_tls(folder):
        require_authority(folder)


def give_new_keys(folder: Path, cluster: ClusterFile, place: str) -> None:
    """Revoke whatever a place of this name had, and make keys and certificates for it."""
    require_new_keys_possible(folder)
    if place in key_list.places_in(folder):
        shut_out(folder, place)
    for path in (folder / place).glob("*"):
        # The next server.pem takes the names of `init --san` from the last.
        if KEY_FILES.fullmatch(path.name) and path.name != "server.pem":
            _delete(path)
    if has_tls(folder):
        certificates.renew({place: cluster.places()[place]}, (), folder, {})
    register = key_list.read_register(folder)
    others = {user: key for user, key in register.items() if key_list.place_of(user) != place}
    key_list.write_register(folder, others)
    key_list.change(
        folder, lambda one: replace(one, shut_out=[name for name in one.shut_out if name != place])
    )
    credentials.initialise(cluster, folder)


def note_move(folder: Path, place: str, address: str | None) -> None:
    """Keep the place's new keys from the machine at this address; None ends that."""

    def noted(listed: Pins) -> Pins:
        left = {name: one for name, one in listed.left.items() if name != place}
        return replace(listed, left=left | ({place: address} if address else {}))

    key_list.change(folder, noted)


def _key_without_seed() -> str:
    return bytes(nkeys.from_seed(bytearray(new_seed())).public_key).decode()


def _delete(path: Path) -> None:
    try:
        if path.is_dir():
            shutil.rmtree(path)
        else:
            path.unlink(missing_ok=True)
    except OSError as error:
        raise unwritable(path, error) from error
