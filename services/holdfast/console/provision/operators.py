"""Changes the list of operators in the folder of `holdfast init`. No place is contacted here."""

import secrets
from datetime import UTC, datetime
from pathlib import Path

import msgspec
import nkeys  # type: ignore[import-untyped]

from holdfast.console.provision.files import write, write_changed
from holdfast.keys import operators, signed_list
from holdfast.keys.confirmation import signed_with
from holdfast.keys.operators import FILE, OPERATOR, REGISTER, SHARED, Operator, Operators
from holdfast.structs import replace

SIGNER = "operators.nk"
"""The key that signs the list. It stays in this folder."""
SEED = f"{OPERATOR}/{OPERATOR}.nk"


def folder_of(out: Path, user: str) -> Path:
    """The folder that a user gives with `--state`; its keys are in the subfolder `operator`."""
    return out if user == OPERATOR else out / user


def new_seed() -> bytes:
    """The content of a new `.nk` file."""
    return bytes(nkeys.encode_seed(secrets.token_bytes(32), nkeys.PREFIX_BYTE_USER))


def now() -> str:
    """The wall time as the list has it."""
    return datetime.now(UTC).isoformat(timespec="seconds")


def reconcile(out: Path, *, fresh: bool = False) -> None:
    """Make the list from the register, or follow a key that was replaced there.

    `fresh`: the cluster is new, so the list is missing for that reason alone.
    Raises HoldfastError.
    """
    listed = operators.read(out)
    if fresh and not listed.serial:
        listed = replace(listed, unsigned=False)
    present = operators.from_register(operators.read_register(out))
    for one in present.operators:
        if listed.find(one.key) is not None:
            continue
        if one.retired:
            listed = replace(listed, operators=[*listed.operators, one])
        else:
            names = [
                old.name for old in listed.operators if old.user == OPERATOR and not old.retired
            ]
            listed = with_key(listed, names[0] if names else SHARED, OPERATOR, one.key)
    save(out, listed)


def with_key(listed: Operators, name: str, user: str, key: str) -> Operators:
    """The list in which `key` is that of a bus user, whose other keys are retired. Pure."""
    others = [old for owner, old in listed.bus_keys() if owner == user and old != key]
    return adding(retiring(listed, *others), name, user, key)


def adding(listed: Operators, name: str, user: str, key: str) -> Operators:
    """The list with a further key of a bus user. A key that it knows stays as it is. Pure."""
    if listed.find(key) is not None:
        return listed
    added = Operator(name=name, key=key, user=user, added_at=now())
    return replace(listed, operators=[*listed.operators, added])


def retiring(listed: Operators, *keys: str) -> Operators:
    """The list with these keys retired. `config.retired.settle` must follow. Pure."""
    entries = [replace(one, retired=True) if one.key in keys else one for one in listed.operators]
    return replace(listed, operators=entries)


def save(out: Path, listed: Operators) -> None:
    """Sign and write the list if it has changed, and bring its copies in `out` along.

    Raises HoldfastError.
    """
    if not (out / SIGNER).exists():
        write(out / SIGNER, new_seed())
    signer = signed_list.public_key(out / SIGNER)
    entries = [_endorsed(out, one, signer) for one in listed.operators]
    listed, before = replace(listed, operators=entries, signer=signer), operators.read(out)
    if listed != before:
        listed = replace(listed, serial=before.serial + 1)
        _, signature = signed_with(out / SIGNER, lambda _: signed_list.signed(listed))
        listed = replace(listed, signature=signature)
    content = msgspec.json.format(msgspec.json.encode(listed), indent=2)
    register = msgspec.json.encode(
        _with_operator(operators.read_register(out), listed), order="sorted"
    )
    places = [path.parent for path in out.glob(f"*/{REGISTER}")]
    people = [folder_of(out, user) for user in listed.bus_users() if user != OPERATOR]
    for where in (out, *places, *filter(Path.is_dir, people)):
        write_changed(where / FILE, content, 0o644)
    for where in (out, *places):
        write_changed(where / REGISTER, msgspec.json.format(register, indent=2), 0o644)


def _endorsed(out: Path, one: Operator, signer: str) -> Operator:
    """A key can endorse the list's signer only while its seed is still here."""
    seed = folder_of(out, one.user) / SEED
    if one.retired or not seed.exists():
        return one
    key, signature = signed_with(seed, lambda _: signed_list.endorsed(signer))
    return replace(one, endorsement=signature) if key == one.key else one


def _with_operator(register: dict[str, str], listed: Operators) -> dict[str, str]:
    """Return the register with an active key of this folder, and without other operators' keys."""
    lines = {name: key for name, key in register.items() if not name.startswith(f"{OPERATOR}-")}
    if not listed.active(lines.get(OPERATOR, "")) and OPERATOR in listed.bus_users():
        lines[OPERATOR] = listed.bus_users()[OPERATOR]
    return lines
