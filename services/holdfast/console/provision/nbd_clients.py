"""Certificates for the NBD clients of replicated volumes, in the key folder.

Each function that changes the folder raises HoldfastError, and can be repeated.
"""

import re
from pathlib import Path

from holdfast.config.volumes import NBD_CLIENT
from holdfast.console.provision import certificates, key_list
from holdfast.console.provision.files import delete_folder
from holdfast.console.provision.unfinished import refuse_during_rotation
from holdfast.errors import HoldfastError
from holdfast.keys import pins

_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9_-]{0,31}")


def holder(name: str) -> str:
    """The name in a client's certificate, which is also that of its folder."""
    name = name.removeprefix(NBD_CLIENT)
    if not _NAME.fullmatch(name):
        cure = "use up to 32 letters, digits, `_` and `-`, and begin with a letter or digit"
        raise HoldfastError("is not a name for a client", place=repr(name), cure=cure)
    return NBD_CLIENT + name


def listed(keys: Path) -> list[str]:
    """The clients whose certificates count."""
    found = pins.read(keys)
    return sorted(one for one in (found.client if found else ()) if one.startswith(NBD_CLIENT))


def add(keys: Path, client: str) -> bool:
    """Make and list the certificate of a `holder`. False: it has one already."""
    if client in listed(keys):
        return False
    if not (keys / "ca/ca.key").exists():
        raise HoldfastError(
            "has no authority for certificates",
            place=str(keys),
            cure="restore the `ca` folder. A cluster without TLS serves NBD on loopback only, "
            "and asks for no certificate",
        )
    refuse_during_rotation(keys)
    certificates.issue_client(keys, keys / client, client)
    pin = pins.pin_of((keys / client / "client.pem").read_bytes())
    key_list.set_pins(keys, client, "client", [pin])
    return True


def remove(keys: Path, client: str) -> bool:
    """Revoke the certificate of a `holder` for good, and delete its folder. False: it has none."""
    known = client in listed(keys)
    if known:
        refuse_during_rotation(keys)
        key_list.set_pins(keys, client, "client", [])
    delete_folder(keys / client)
    return known
