"""Converts a stored key folder that `holdfast.keys.outdated` would refuse.

This is for folders whose cluster starts anew: that of a backup, a rebuild or `holdfast up`. The
lists keep their numbers, so a running place does not take them for newer ones.
"""

from collections.abc import Mapping
from pathlib import Path, PurePosixPath

import msgspec

from holdfast.console.provision.files import write
from holdfast.console.provision.key_list import KINDS, LISTS
from holdfast.keys import operators, pins
from holdfast.structs import replace

_READ = (*LISTS, *(f"{kind}.pem" for kind in KINDS))


def new_lists(files: Mapping[str, bytes]) -> dict[str, bytes]:
    """Return the files that a key folder needs instead of its own, by relative path.

    The result depends on `files` alone, so every place gets the same.
    """
    if operators.REGISTER not in files:
        return {}
    try:
        lists = {operators.FILE: _signed_only(files), pins.FILE: _pinned_only(files)}
    except msgspec.DecodeError, ValueError:
        return {}  # whoever uses the damaged file names it, with a remedy
    folders = {PurePosixPath(name).parent for name in files}
    return {
        str(folder / name): msgspec.json.format(msgspec.json.encode(listed), indent=2)
        for name, listed in lists.items()
        if listed is not None
        for folder in folders
        if str(folder / operators.REGISTER) in files or str(folder / name) in files
    }


def convert_folder(folder: Path) -> None:
    """Convert a key folder in place, if it needs that. Raises HoldfastError, OSError."""
    paths = [path for name in _READ for path in (*folder.glob(name), *folder.glob(f"*/{name}"))]
    lists = new_lists({str(path.relative_to(folder)): path.read_bytes() for path in paths})
    # The folder's own lists come last, so that an interrupted conversion is repeated.
    for name in sorted(lists, key=lambda name: "/" not in name):
        write(folder / name, lists[name], 0o644)


def _signed_only(files: Mapping[str, bytes]) -> operators.Operators | None:
    if operators.FILE in files:
        listed = msgspec.json.decode(files[operators.FILE], type=operators.Operators)
    else:
        register = msgspec.json.decode(files[operators.REGISTER], type=dict[str, str])
        listed = operators.from_register(register)
    # Without a signer, the next command that saves the list signs it again.
    return replace(listed, unsigned=False, signer="", signature="") if listed.unsigned else None


def _pinned_only(files: Mapping[str, bytes]) -> pins.Pins | None:
    listed = msgspec.json.decode(files.get(pins.FILE, b"{}"), type=pins.Pins)
    if pins.FILE in files and not listed.unlisted:
        return None
    for name, content in sorted(files.items()):
        holder, _, file = name.partition("/")
        kind = file.removesuffix(".pem")
        if kind in KINDS and (holder in listed.unlisted or pins.FILE not in files):
            held, pin = getattr(listed, kind).setdefault(holder, []), pins.pin_of(content)
            if pin not in (*held, *listed.revoked):
                held.append(pin)
    return replace(listed, unlisted=[], keys_signature=msgspec.UNSET)
