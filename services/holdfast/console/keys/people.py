"""Makes and retires people's keys in the key folder. Each function can be repeated."""

import re
from pathlib import Path

from holdfast.console.config import copies
from holdfast.console.deploy.home import Home
from holdfast.console.keys.distribution import KeyFolder
from holdfast.console.provision import certificates, credentials, key_list
from holdfast.console.provision import operators as listing
from holdfast.console.provision.certificates import require_authority
from holdfast.console.provision.files import delete_folder, write
from holdfast.console.provision.files import folder as make_folder
from holdfast.console.provision.unfinished import refuse_during_rotation
from holdfast.errors import HoldfastError
from holdfast.keys import operators
from holdfast.keys.operators import OPERATOR, SHARED, USER_FILE, Operators, personal_user
from holdfast.keys.pins import pin_of
from holdfast.structs import replace

_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9_-]{0,31}")
"""No dot: the name is a part of the subject of an inbox."""
_RESERVED = (SHARED, OPERATOR, "configuration")
"""The last one stands in the record for what a configuration has asked for."""


def add(folder: KeyFolder, name: str, cluster_file: Path) -> tuple[Path, bool]:
    """The person's folder, and whether it was made now. Raises HoldfastError."""
    user = personal_user(name)
    own = listing.folder_of(folder.path, user)
    listed = operators.read(folder.path)
    _check_name(name, listed)
    if user in listed.bus_users():
        return own, False
    refuse_during_rotation(folder.path)
    try:
        text = cluster_file.read_bytes()
    except OSError as error:
        problem, cure = f"cannot be read: {error.strerror}", "give the cluster file with --config"
        raise HoldfastError(problem, place=str(cluster_file), cure=cure) from error
    _need_authority(folder)
    listing.reconcile(folder.path)
    delete_folder(own)
    make_folder(own)
    key = _new_key(folder, user)
    write(own / OPERATOR / USER_FILE, f"{user}\n")
    write(own / copies.COPY, text)
    if known := copies.seen(folder.path):
        write(own / copies.SEEN, "".join(f"{one}\n" for one in known))
    copies.note(own, text)
    listing.save(folder.path, listing.adding(operators.read(folder.path), name, user, key))
    return own, True


def remove(folder: KeyFolder, name: str, heir: str) -> str:
    """Retire all keys of a name. Raises HoldfastError, for bad names before anything is changed.

    The key folder needs a key itself. If that is one of them, it gets a new one in the name of
    `heir`, or of the only other operator, which is returned.
    """
    listed = operators.read(folder.path)
    if all(one.name != name for one in listed.operators):
        cure = f"one of: {', '.join(listed.names())}"
        raise HoldfastError("there is no such operator", place=name, cure=cure)
    heir = _heir(listed, name, heir)
    refuse_during_rotation(folder.path)
    if heir:
        _need_authority(folder)
    listing.reconcile(folder.path)
    listed = operators.read(folder.path)
    keys = [one.key for one in listed.operators if one.name == name]
    listed = listing.retiring(listed, *keys)
    if heir:
        if folder.setup == "deployed":  # before the new key is there, which no place may get
            home, places = Home(folder.path), list(folder.cluster.places())
            home.keep_settings(replace(home.settings(), operators=[], former_operators=places))
        listed = listing.with_key(listed, heir, OPERATOR, _new_key(folder, OPERATOR))
        if folder.tls:
            pin = pin_of((folder.path / OPERATOR / "client.pem").read_bytes())
            key_list.set_pins(folder.path, OPERATOR, "client", [pin])
    listing.save(folder.path, listed)
    delete_folder(folder.path / personal_user(name))
    key_list.withdraw(folder.path, keys)
    return heir


def signs_for_folder(listed: Operators, name: str) -> bool:
    """Whether the key folder's own key is one of this operator's, so that a removal replaces it."""
    return any(o.name == name and o.user == OPERATOR and not o.retired for o in listed.operators)


def _check_name(name: str, listed: Operators) -> None:
    if not _NAME.fullmatch(name):
        cure = "use up to 32 letters, digits, `_` and `-`, and begin with a letter or digit"
        raise HoldfastError("is not a name for an operator", place=repr(name), cure=cure)
    if name.lower() in _RESERVED or name.lower().startswith(f"{OPERATOR}-"):
        raise HoldfastError("is a reserved name", place=name, cure="use the person's name")
    for other in listed.names():
        if other != name and other.lower() == name.lower():
            raise HoldfastError(
                f"differs from {other} only in case", place=name, cure="use another"
            )


def _heir(listed: Operators, name: str, wanted: str) -> str:
    others = [one for one in listed.names() if one != name]
    if not others:
        cure = "add another one first: `holdfast operator add NAME`"
        raise HoldfastError("is the last operator", place=name, cure=cure)
    if wanted and wanted not in others:
        cure = f"one of: {', '.join(others)}"
        raise HoldfastError("is no other operator", place=f"--use {wanted}", cure=cure)
    if not signs_for_folder(listed, name):
        return ""
    if not wanted and len(others) > 1:
        raise HoldfastError(
            "is the operator as whom the folder of `holdfast init` signs",
            place=name,
            cure=f"name the one who keeps that folder with --use: {', '.join(others)}",
        )
    return wanted or others[0]


def _need_authority(folder: KeyFolder) -> None:
    if folder.tls:
        require_authority(folder.path)


def _new_key(folder: KeyFolder, user: str) -> str:
    """Give a bus user a new seed and certificate. Returns the public key."""
    seed = listing.folder_of(folder.path, user) / listing.SEED
    make_folder(seed.parent)
    if folder.tls:
        certificates.issue_client(folder.path, seed.parent, user)
    write(seed, listing.new_seed())
    return credentials.public_key(seed)
