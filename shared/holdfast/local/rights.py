"""Reads and sets a file's owner, mode and ACLs. Accounts go by name, as hosts' ids differ."""

import contextlib
import errno
import grp
import os
import pwd
import stat
import struct
from pathlib import Path
from typing import Literal

import msgspec

from holdfast.local import image

Account = str | int
"""The name of a user or group, or its id if it has no name."""
Database = Literal["passwd", "group"]
Acl = tuple[tuple[int, Account, int], ...]
"""The tag, the account and the permissions of each entry, as acl(5) describes them."""

_ACCESS, _DEFAULT = "system.posix_acl_access", "system.posix_acl_default"
_VERSION, _ENTRY, _NOBODY = struct.pack("<I", 2), struct.Struct("<HHI"), 0xFFFFFFFF
_NAMED: dict[int, Database] = {0x02: "passwd", 0x08: "group"}
_NO_ACL = (errno.ENODATA, errno.EOPNOTSUPP)


class UnknownAccount(LookupError):
    """This host lacks an account, or has given a nameless id to somebody."""


class Rights(msgspec.Struct, frozen=True):
    """Who may use a file or folder. With an ACL, the group's bits of `mode` are its mask."""

    user: Account
    group: Account
    mode: int
    acl: Acl = ()
    default_acl: Acl = ()

    def accounts(self) -> list[tuple[Database, Account]]:
        """Return every account that these rights name."""
        entries = (*self.acl, *self.default_acl)
        named = [(_NAMED[tag], account) for tag, account, _ in entries if tag in _NAMED]
        return [("passwd", self.user), ("group", self.group), *named]

    def __str__(self) -> str:
        grants = [
            f"{prefix}{'user' if _NAMED[tag] == 'passwd' else 'group'}:{account}:{_letters(bits)}"
            for prefix, acl in (("", self.acl), ("default:", self.default_acl))
            for tag, account, bits in acl
            if tag in _NAMED
        ]
        return " ".join([f"{self.user}:{self.group}", f"{self.mode:04o}", *grants])


def read(file: str) -> Rights:
    """Return the rights of a file, a folder or a link itself. Raises OSError."""
    about = os.lstat(file)
    return Rights(
        _name("passwd", about.st_uid),
        _name("group", about.st_gid),
        stat.S_IMODE(about.st_mode),
        _read_acl(file, _ACCESS),
        _read_acl(file, _DEFAULT) if stat.S_ISDIR(about.st_mode) else (),
    )


def apply(file: str, rights: Rights) -> None:
    """Give a file exactly these rights, without inherited ACLs. Raises OSError, UnknownAccount."""
    os.lchown(file, id_of("passwd", rights.user), id_of("group", rights.group))
    if os.path.islink(file):
        return
    _write_acl(file, _ACCESS, rights.acl)
    if os.path.isdir(file):
        _write_acl(file, _DEFAULT, rights.default_acl)
    os.chmod(file, rights.mode)


def id_of(database: Database, account: Account) -> int:
    """Return the id that an account has on this host. Raises UnknownAccount."""
    kind = "user" if database == "passwd" else "group"
    if isinstance(account, int):
        if (name := _name(database, account)) != account:
            raise UnknownAccount(f"the nameless {kind} {account}, whose id {name} has here")
        return account
    try:
        if image.host_root():
            return _of_host(database)[account]
        return (pwd.getpwnam(account) if database == "passwd" else grp.getgrnam(account))[2]
    except KeyError:
        raise UnknownAccount(f"the {kind} {account}, which does not exist here") from None


def may_read(user: str, file: str) -> bool | None:
    """Return whether a user can open a file, or None if that cannot be tried.

    The whole process has the user's identity meanwhile, so this is not for a service.
    """
    if os.geteuid() or image.host_root():
        return None
    try:
        account = pwd.getpwnam(user)
    except KeyError:
        return None
    with contextlib.ExitStack() as undo:
        undo.callback(os.setgroups, os.getgroups())
        undo.callback(os.setegid, os.getegid())
        undo.callback(os.seteuid, 0)
        os.initgroups(user, account.pw_gid)
        os.setegid(account.pw_gid)
        os.seteuid(account.pw_uid)
        try:
            os.close(os.open(file, os.O_RDONLY))
        except OSError:
            return False
        return True


def _name(database: Database, number: int) -> Account:
    if image.host_root():
        return next((name for name, known in _of_host(database).items() if known == number), number)
    try:
        return (pwd.getpwuid(number) if database == "passwd" else grp.getgrgid(number))[0]
    except KeyError:
        return number


def _of_host(database: Database) -> dict[str, int]:
    """Return the host's accounts. In a container, the C library knows only the image's."""
    text = Path(f"{image.host_root()}/etc/{database}").read_text("utf-8", "replace")
    rows = (line.split(":") for line in text.splitlines())
    return {row[0]: int(row[2]) for row in rows if len(row) > 2 and row[2].isdecimal()}


def _read_acl(file: str, attribute: str) -> Acl:
    try:
        value = os.getxattr(file, attribute, follow_symlinks=False)
    except OSError as error:
        if error.errno in _NO_ACL:
            return ()
        raise
    entries = (
        (tag, _name(_NAMED[tag], number) if tag in _NAMED else "", bits)
        for tag, bits, number in _ENTRY.iter_unpack(value[len(_VERSION) :])
    )
    return tuple(sorted(entries, key=lambda entry: (entry[0], str(entry[1]))))


def _write_acl(file: str, attribute: str, acl: Acl) -> None:
    entries = sorted(
        (tag, id_of(_NAMED[tag], account) if tag in _NAMED else _NOBODY, bits)
        for tag, account, bits in acl
    )
    if entries:
        packed = (_ENTRY.pack(tag, bits, number) for tag, number, bits in entries)
        os.setxattr(file, attribute, _VERSION + b"".join(packed))
    elif _read_acl(file, attribute):
        os.removexattr(file, attribute)


def _letters(bits: int) -> str:
    return "".join(letter if bits & 4 >> at else "-" for at, letter in enumerate("rwx"))
