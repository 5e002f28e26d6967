"""The signed list of the services' public keys, for a console that has no copy of them.

The folder of `holdfast init` signs it with the key that signs the list of operators, so a console
can take it from any decider.
"""

from pathlib import Path

import msgspec

from holdfast.keys import pins
from holdfast.keys.confirmation import fits
from holdfast.keys.heads import ServiceKeys
from holdfast.keys.operators import OPERATOR, read_register


class KeyList(msgspec.Struct, frozen=True, kw_only=True):
    """The services' present keys by user of the bus, and the revoked keys."""

    register: dict[str, str]
    former: list[str]
    signature: str = ""


def collect(secrets: Path, listed: pins.Pins) -> KeyList:
    """Return the list of a secrets folder whose `pins.json` is `listed`. Raises HoldfastError."""
    register = read_register(secrets, optional=True)
    return KeyList(
        register={user: key for user, key in register.items() if not user.startswith(OPERATOR)},
        former=[key for key in listed.revoked if key.startswith("U")],  # the others are pins
        signature=listed.keys_signature or "",
    )


def statement(keys: KeyList) -> str:
    """Return the text that is signed."""
    fields = ["holdfast service keys 1", keys.register, keys.former]
    return msgspec.json.encode(fields, order="sorted").decode()


def accept(offered: KeyList, signer: str) -> ServiceKeys | None:
    """Return the offered keys if `signer` has signed them."""
    if not fits(statement(offered), key=signer, signature=offered.signature):
        return None
    return ServiceKeys(offered.register, frozenset(offered.former))
