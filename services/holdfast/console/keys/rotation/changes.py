"""What each step of a rotation changes in the key folder. No place is contacted here.

A step can be repeated from any point. After it, any place may be given the folder's state, also by
another command. Every function raises HoldfastError.
"""

import secrets
from collections.abc import Collection
from pathlib import Path

from holdfast.console.keys.rotation import record
from holdfast.console.keys.rotation.plan import Phase, Rotation, Step, tokens_in_use
from holdfast.console.keys.rotation.record import BOTH_AUTHORITIES, keys_of
from holdfast.console.provision import key_list, nbd_clients
from holdfast.console.provision import operators as operator_list
from holdfast.console.provision.credentials import READER, public_key, seed_file
from holdfast.console.provision.files import folder, write
from holdfast.console.provision.unfinished import ROTATION
from holdfast.errors import HoldfastError
from holdfast.keys import operators, route_tokens, signed_list
from holdfast.keys.confirmation import signed_with
from holdfast.keys.operators import OPERATOR, OTHER, USER_FILE
from holdfast.keys.pins import SYSTEM_TOKEN, pin_of
from holdfast.structs import replace


class Changes:
    """Whoever was removed meanwhile gets no key back: people, and the places in `absent`."""

    def __init__(self, out: Path, rotation: Rotation, absent: Collection[str] = ()) -> None:
        self._out, self._new, self._rotation = out, out / ROTATION, rotation
        self._scope = rotation.scope
        self._places = [one for one in rotation.places if one not in absent]
        active = operators.read(out).bus_users()
        self._operators = [one for one in rotation.operators() if one in active]
        gone = {*absent, *rotation.people()} - {READER, *active, *nbd_clients.listed(out)}
        self._holders = [one for one in self._scope.holders if one not in gone]
        self._old_keys = {
            user: key
            for user, key in rotation.old_keys.items()
            if key_list.place_of(user) not in gone
        }

    def make(self, step: Step) -> None:
        """Bring the key folder to the state that this step distributes."""
        match step.phase:
            case Phase.TRUST:
                self._trust()
            case Phase.HAND_OUT:
                for holder in self._holders:
                    if holder not in self._places:
                        self._use_keys(holder)
            case Phase.USE:
                self._use(step.place)
            case Phase.DROP:
                self._drop()
            case Phase.RETIRE:
                self._replace_signer()
        key_list.record(self._out)

    def _trust(self) -> None:
        second = {user + OTHER: self._new_key(user) for user in self._old_keys}
        key_list.write_register(self._out, key_list.read_register(self._out) | second)
        listed = operators.read(self._out)
        for user in self._operators:
            name = next(
                one.name for one in listed.operators if one.user == user and not one.retired
            )
            listed = operator_list.adding(listed, name, user, self._new_key(user))
        operator_list.save(self._out, listed)
        for holder, kind, pin in self._new_pins():
            known = getattr(key_list.stored(self._out), kind).get(holder, [])
            key_list.set_pins(self._out, holder, kind, [*known, pin])
        if self._scope.authority:
            self._trust_authorities(self._new / BOTH_AUTHORITIES)

    def _use(self, place: str) -> None:
        if place in self._holders:
            self._use_keys(place)
        if self._scope.token:
            old, new = route_tokens.read(self._out).own, route_tokens.read(self._new).own
            tokens = tokens_in_use(self._rotation, place, old=old, new=new)
            write(self._out / place / route_tokens.FILE, tokens.text())

    def _use_keys(self, holder: str) -> None:
        register = key_list.read_register(self._out)
        for user, old in self._old_keys.items():
            if (key_list.place_of(user) or user) == holder:
                register |= {user: self._new_key(user), user + OTHER: old}
        key_list.write_register(self._out, register)
        folder(self._out / holder)
        where = folder(keys_of(self._out, holder))
        for new in sorted((self._new / holder).iterdir()):
            trusts_both = new.name == "ca.pem" and self._scope.authority
            _copy(self._new / BOTH_AUTHORITIES if trusts_both else new, where / new.name)
        if holder in self._operators:
            if holder != OPERATOR:
                write(where / USER_FILE, f"{holder}\n", 0o644)
            operator_list.save(self._out, operators.read(self._out))

    def _drop(self) -> None:
        second = {user + OTHER for user in self._old_keys}
        register = key_list.read_register(self._out)
        key_list.write_register(self._out, {u: k for u, k in register.items() if u not in second})
        listed = operators.read(self._out)
        old = [
            key
            for user, key in listed.bus_keys()
            if user in self._operators and key != self._new_key(user)
        ]
        operator_list.save(self._out, operator_list.retiring(listed, *old))
        for holder, kind, pin in self._new_pins():
            key_list.set_pins(self._out, holder, kind, [pin])
        key_list.withdraw(self._out, self._old_keys.values())
        if self._scope.authority:
            for name in ("ca.key", "ca.pem"):
                _copy(self._new / "ca" / name, folder(self._out / "ca") / name)
            self._trust_authorities(self._new / "ca/ca.pem")
        if self._scope.token:
            for where in (self._out, *(self._out / place for place in self._places)):
                _copy(self._new / route_tokens.FILE, where / route_tokens.FILE)
            prepared = self._rotation.prepared
            first = prepared is None or prepared.phase is not Phase.DROP
            if first and (self._out / SYSTEM_TOKEN).exists():
                write(self._out / SYSTEM_TOKEN, secrets.token_hex(32))

    def _replace_signer(self) -> None:
        """The key that signs the list of operators can change only when all of theirs do."""
        if not (self._new / record.SIGNER).exists():
            return
        statement = signed_list.endorsed(public_key(self._new / record.SIGNER))
        endorsements = dict(
            signed_with(self._new_seed(user), lambda _: statement) for user in self._operators
        )
        listed = operators.read(self._out)
        entries = [
            replace(one, endorsement=endorsements.get(one.key, one.endorsement))
            for one in listed.operators
        ]
        _copy(self._new / record.SIGNER, self._out / operator_list.SIGNER)
        operator_list.save(self._out, replace(listed, operators=entries))

    def _trust_authorities(self, source: Path) -> None:
        for where in (keys_of(self._out, holder) for holder in self._holders):
            if where.is_dir():
                _copy(source, where / "ca.pem")

    def _new_seed(self, user: str) -> Path:
        personal = user in self._operators
        return self._new / user / f"{OPERATOR}.nk" if personal else seed_file(self._new, user)

    def _new_key(self, user: str) -> str:
        return public_key(self._new_seed(user))

    def _new_pins(self) -> list[tuple[str, str, str]]:
        """Holder, kind and pin of each new certificate."""
        return [
            (holder, kind, pin_of(_read(path)))
            for holder in self._holders
            for kind in key_list.KINDS
            if (path := self._new / holder / f"{kind}.pem").exists()
        ]


def _copy(source: Path, target: Path) -> None:
    content = _read(source)
    if not target.exists() or _read(target) != content:
        write(target, content, 0o644 if target.suffix == ".pem" else 0o600)


def _read(path: Path) -> bytes:
    try:
        return path.read_bytes()
    except OSError as error:
        cure = "restore it from a copy of this folder"
        raise HoldfastError(
            f"cannot be read: {error.strerror}", place=str(path), cure=cure
        ) from error
