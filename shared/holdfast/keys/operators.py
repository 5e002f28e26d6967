"""The list of operators: whose keys count, under which name, and what a retired key has signed.

The list is `operators.json` in a secrets folder. It is read at each use, so a change needs no
restart. A key folder that 0.1.0 stored has only `public_keys.json`, and is read from that.
"""

from pathlib import Path

import msgspec

from holdfast.errors import HoldfastError
from holdfast.parsing import text

FILE = "operators.json"
REGISTER = "public_keys.json"
"""In every place's secrets folder: the public keys of all users of the bus, by name."""
OTHER = "+other"
"""Ends the name of a user's second key in the register, during `keys rotate`."""
OPERATOR = "operator"
"""The bus user of the key in the folder of `holdfast init`, and the subfolder with that key."""
SHARED = "shared"
"""The name of that key until it is given to a person."""
USER_FILE = "user"
"""Beside a personal key: the name of its bus user."""


class OperatorsUnreadable(HoldfastError):
    """Nobody's signature can be verified with this folder."""


class Operator(msgspec.Struct, frozen=True, kw_only=True):
    """One key. A person has several after a rotation, or if the folder of `init` is theirs."""

    name: str
    key: str
    """The public nkey."""
    user: str = OPERATOR
    """The bus user: `operator`, or `operator@NAME` for a personal folder."""
    added_at: str = ""
    retired: bool = False
    retired_at: str = ""
    """Wall time; empty until `configurations` is known."""
    configurations: dict[int, str] | None = None
    """Of a retired key: the digests of the configurations that still count, by number. A number
    alone would admit another text. None: the cluster has not been asked yet, and all count."""
    endorsement: str = ""
    """This key's signature of `Operators.signer`, by which its holder recognises a later list."""

    @property
    def personal(self) -> bool:
        """Whether it is neither the shared key nor a former one, named `operator-...`."""
        return self.name != SHARED and not self.name.startswith(f"{OPERATOR}-")


class Operators(msgspec.Struct, frozen=True, kw_only=True):
    """The content of `operators.json`."""

    serial: int = 0
    """Rises with each change. 0: there is no such file."""
    operators: list[Operator] = []
    unsigned: bool = False
    """Stored by a cluster that still accepted unsigned requests. See `holdfast.keys.outdated`."""
    signer: str = ""
    """The public key with which the folder of `holdfast init` signs this list."""
    signature: str = ""

    def find(self, key: str) -> Operator | None:
        """The entry of a public key, active or retired."""
        return next((one for one in self.operators if one.key == key), None)

    def active(self, key: str) -> Operator | None:
        """The entry of a public key that may sign now."""
        found = self.find(key)
        return None if found is None or found.retired else found

    def bus_users(self) -> dict[str, str]:
        """The bus users, each with its newest key."""
        return dict(self.bus_keys())

    def bus_keys(self) -> list[tuple[str, str]]:
        """Bus user and public key of all that may enter the bus. A rotation gives a user two."""
        return [(one.user, one.key) for one in self.operators if not one.retired]

    def names(self) -> list[str]:
        """The names that have an active key."""
        return list(dict.fromkeys(one.name for one in self.operators if not one.retired))

    def name_for(self, key: str, stated: str) -> str:
        """The name under which a request signed with `key` is recorded.

        With the shared key, the login that its holder states comes first, as a hint.
        """
        found = self.find(key)
        if found is not None and found.personal:
            return found.name
        mark = " (shared key)"
        return (stated.removesuffix(mark) or OPERATOR)[: 100 - len(mark)] + mark

    def may_state(self, key: str, stated: str) -> bool:
        """Whether `key` may sign a text that names its author: a person's name is theirs alone."""
        found = self.find(key)
        if found is not None and found.personal:
            return stated == found.name
        return not any(one.name == stated for one in self.operators if one.personal)

    def admits(self, key: str, number: int, digest: str) -> bool:
        """Whether a configuration counts that `key` has signed."""
        found = self.find(key)
        if found is None:
            return False
        return found.configurations is None or found.configurations.get(number) == digest


def personal_user(name: str) -> str:
    """The bus user of a person's own folder, and the name in its certificate."""
    return f"{OPERATOR}@{name}"


def own_user(secrets: Path) -> str:
    """The bus user of the key in `<secrets>/operator`. Raises HoldfastError."""
    path = secrets / OPERATOR / USER_FILE
    try:
        return text.key_in(path).decode()
    except FileNotFoundError, NotADirectoryError, PermissionError:
        return OPERATOR  # a folder that cannot be entered is reported with its key
    except (OSError, UnicodeDecodeError) as error:
        cure = "copy your folder of `holdfast operator add` again"
        raise HoldfastError(f"cannot be read: {error}", place=str(path), cure=cure) from error


def read(secrets: Path) -> Operators:
    """The operators that a secrets folder names now. Raises OperatorsUnreadable.

    A damaged list is an error: falling back to the register would bring retired keys back.
    """
    listed = _decoded(secrets / FILE, Operators, optional=True)
    return from_register(read_register(secrets)) if listed is None else listed


def read_register(secrets: Path, *, optional: bool = False) -> dict[str, str]:
    """Public keys by user of the bus; empty if the file is `optional` and missing.

    Raises OperatorsUnreadable.
    """
    return _decoded(secrets / REGISTER, dict[str, str], optional=optional) or {}


def user_of(entry: str) -> str:
    """The user of the bus to which a name in the register belongs."""
    return entry.partition("+")[0]


def _decoded[T](path: Path, kind: type[T], *, optional: bool) -> T | None:
    try:
        return msgspec.json.decode(text.key_in(path), type=kind)
    except (OSError, msgspec.DecodeError, text.TextError) as error:
        if optional and isinstance(error, FileNotFoundError):
            return None
        raise OperatorsUnreadable(
            f"the operators' keys cannot be read: {error}",
            place=str(path),
            cure="copy it from the folder of `holdfast init`; `holdfast deploy` does so for places",
        ) from error


def from_register(register: dict[str, str]) -> Operators:
    """What the register alone means: `operator` is the shared key, `operator-...` a former one."""
    shared = register.get(OPERATOR)
    former = [
        Operator(name=name, key=key, retired=True)
        for name, key in register.items()
        if name.startswith(f"{OPERATOR}-") and key != shared
    ]
    present = [Operator(name=SHARED, key=shared)] if shared else []
    return Operators(operators=[*present, *former], unsigned=True)
