"""Changes `pins.json` in the key folder, and copies the lists to its places' folders.

Every function raises HoldfastError, and can be repeated.
"""

import hashlib
from collections.abc import Callable, Collection, Iterable, Mapping
from pathlib import Path

import msgspec

from holdfast.bus.members import ROUTE_TOKEN
from holdfast.console.provision.files import write_changed
from holdfast.console.provision.operators import SIGNER
from holdfast.console.provision.permissions import PEOPLE
from holdfast.errors import HoldfastError
from holdfast.keys import operators, pins, service_keys
from holdfast.keys.confirmation import signed_with
from holdfast.keys.operators import REGISTER
from holdfast.keys.pins import SYSTEM_TOKEN, Pins, pin_of
from holdfast.parsing import text
from holdfast.structs import replace

LISTS = (REGISTER, operators.FILE, pins.FILE)
"""What every place gets a copy of. None of them holds a secret."""
KINDS = ("server", "client")
_COUNTED = (REGISTER, operators.FILE, ROUTE_TOKEN, SYSTEM_TOKEN, "ca/ca.pem")


def read_register(folder: Path) -> dict[str, str]:
    """Public keys by user of the bus; empty if the folder has no register."""
    try:
        return operators.read_register(folder, optional=True)
    except operators.OperatorsUnreadable as error:  # this folder may have the only copy
        raise HoldfastError(
            f"not a readable register of public keys: {error.__cause__}",
            place=error.place,
            cure="restore it, or delete it if every seed is still beside it",
        ) from error


def write_register(folder: Path, register: Mapping[str, str]) -> None:
    """Replace the folder's register."""
    write_changed(folder / REGISTER, _formatted(register), 0o644)


def place_of(user: str) -> str:
    """The place of an entry of the register, such as `monitor@alpha+other`; empty for a person."""
    service, _, place = operators.user_of(user).partition("@")
    return "" if service == operators.OPERATOR else place


def places_in(folder: Path) -> list[str]:
    """The places that have keys in the register."""
    return sorted(set(map(place_of, read_register(folder))) - {""})


def shut_out(folder: Path) -> list[str]:
    """The places that were revoked or removed."""
    listed = pins.read(folder)
    return listed.shut_out if listed else []


def begin(folder: Path) -> None:
    """List the certificates of a folder that is new, or had none: no others can be in use."""
    record(folder, replace(stored(folder), unlisted=[]))


def record(folder: Path, listed: Pins | None = None) -> None:
    """Bring the list up to date with the folder's files, and the copies with the lists.

    A certificate that lies in its holder's folder is added, unless its key was revoked. `listed`
    takes the place of the stored list. A folder without a list gets none.
    """
    listed = listed or pins.read(folder)
    places = [one for one in places_in(folder) if listed is None or one not in listed.shut_out]
    if listed is not None:
        people = {*PEOPLE, *operators.read(folder).bus_users()}
        listed = _counted(folder, _with_certificates(folder, listed, places, people))
        listed = _signed(folder, listed)
        write_changed(folder / pins.FILE, _formatted(listed), 0o644)
        # So that the console refuses the nats-server of a revoked place.
        _copy(folder, operators.OPERATOR, pins.FILE, 0o644)
    for place in places:
        _copy(folder, place, SYSTEM_TOKEN, 0o600)
        for name in LISTS:
            _copy(folder, place, name, 0o644)


def set_pins(folder: Path, holder: str, kind: str, wanted: Iterable[str]) -> None:
    """Let exactly these pins count as a holder's `server` or `client` certificate.

    Those that counted before are revoked for good.
    """
    listed = stored(folder)
    own, wanted = getattr(listed, kind), list(dict.fromkeys(wanted))
    dropped = set(own.get(holder, [])) - set(wanted)
    listed = replace(listed, **{kind: own | {holder: wanted}})
    record(folder, without(listed, dropped))


def withdraw(folder: Path, keys: Collection[str]) -> None:
    """Revoke pins and public nkeys for good: no older copy of the folder brings them back."""
    record(folder, without(stored(folder), keys))


def change(folder: Path, edit: Callable[[Pins], Pins]) -> None:
    """Store what `edit` makes of the list."""
    record(folder, edit(stored(folder)))


def stored(folder: Path) -> Pins:
    """Return the folder's list, or an empty one."""
    return pins.read(folder) or Pins()


def _with_certificates(folder: Path, listed: Pins, places: list[str], people: set[str]) -> Pins:
    for holder in [*places, *sorted(people), *sorted(one.name for one in folder.glob("nbd@*"))]:
        for kind in KINDS:
            for where in (folder / holder, folder / holder / operators.OPERATOR):
                path = where / f"{kind}.pem"
                if path.is_file() and (where.name == holder or holder in people):
                    listed = _with(listed, holder, kind, _pin(path.read_bytes(), str(path)))
    personal = [one for one in listed.client if one.startswith(f"{operators.OPERATOR}@")]
    former = [one for one in personal if one not in people]
    return without(listed, {pin for one in former for pin in listed.of(one)})


def _with(listed: Pins, holder: str, kind: str, pin: str) -> Pins:
    own = getattr(listed, kind)
    if pin in listed.revoked or pin in own.get(holder, []):
        return listed
    return replace(listed, **{kind: own | {holder: [*own.get(holder, []), pin]}})


def without(listed: Pins, keys: Collection[str]) -> Pins:
    """The list in which these pins and public nkeys are revoked. Pure."""

    def left(held: dict[str, list[str]]) -> dict[str, list[str]]:
        kept = {holder: [one for one in own if one not in keys] for holder, own in held.items()}
        return {holder: own for holder, own in kept.items() if own}

    revoked = sorted({*listed.revoked, *keys})
    return replace(listed, server=left(listed.server), client=left(listed.client), revoked=revoked)


def _counted(folder: Path, listed: Pins) -> Pins:
    """The list with the next revision, if anything has changed."""
    counted = replace(listed, revision=0, digest="", keys_signature=msgspec.UNSET)
    state = hashlib.sha256(_formatted(counted))
    for path in (folder / name for name in _COUNTED):
        state.update(text.key_in(path) if path.exists() else b"")
    if state.hexdigest() == listed.digest:
        return listed
    return replace(listed, revision=listed.revision + 1, digest=state.hexdigest())


def _signed(folder: Path, listed: Pins) -> Pins:
    """Return the list with the signature by which a person's console accepts the services' keys."""
    if not (folder / SIGNER).exists():
        return listed
    statement = service_keys.statement(service_keys.collect(folder, listed))
    return replace(listed, keys_signature=signed_with(folder / SIGNER, lambda _: statement)[1])


def _pin(certificate: bytes, place: str) -> str:
    try:
        return pin_of(certificate)
    except ValueError as error:
        cure = "restore it from your copy; or delete it, and run `holdfast init --renew`"
        raise HoldfastError("is not a certificate", place=place, cure=cure) from error


def _copy(folder: Path, holder: str, name: str, mode: int) -> None:
    if (folder / holder).is_dir() and (folder / name).exists():
        write_changed(folder / holder / name, (folder / name).read_bytes(), mode)


def _formatted(value: object) -> bytes:
    return msgspec.json.format(msgspec.json.encode(value, order="sorted"), indent=2)
