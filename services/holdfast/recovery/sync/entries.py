"""Describes files and links of this host, so that they can be made again elsewhere or later."""

import os
import stat
from collections.abc import Sequence
from itertools import islice
from typing import Literal

import msgspec

from holdfast.errors import HoldfastError
from holdfast.local import certbot, compared, file_trees, image, rights, written
from holdfast.local.file_trees import is_below
from holdfast.local.rights import Rights

LARGEST, MOST_FILES = 16 << 20, 1000
_UNITS = "/etc/systemd/system"


class Entry(msgspec.Struct, frozen=True):
    """A file, a link or a folder. Where there is none, None stands in its place."""

    kind: Literal["file", "link", "folder", "special"]
    rights: Rights
    content: bytes = b""
    """Of a link, what it holds."""
    modified: int = 0
    """Nanoseconds since 1970."""

    @property
    def link(self) -> str:
        """What a link holds; empty for another kind."""
        return os.fsdecode(self.content) if self.kind == "link" else ""


Entries = dict[str, Entry | None]


class Scope(msgspec.Struct, frozen=True, kw_only=True):
    """Where a group's files are on this host."""

    configuration: Sequence[str]
    """The files and folders that configure its services."""
    avoided: Sequence[str] = ()
    """Volumes and file servers, which are not even read."""
    own: Sequence[str] = ()
    """The paths of `local_data`."""

    def may_copy(self, path: str) -> bool:
        """Return whether a path may be copied. Packages' files and a host's identity may not."""
        is_plain = path == os.path.normpath(path) and path.isprintable()
        if not is_plain or is_below(path, [*self.avoided, *self.own]):
            return False
        return compared.is_compared(path) or is_below(path, [_UNITS, certbot.HOME])

    def key_files(self) -> list[str]:
        """Return the certificates and keys of the services, and certbot's originals of them."""
        files = list(islice(file_trees.files(self.configuration, self.avoided), MOST_FILES))
        found = compared.keys_named_in(files, self.avoided)
        found += [
            path
            for path, _ in files
            if compared.is_key_file(path) or compared.holds_pem(path, self.avoided)
            if not written.is_left_over(path)
        ]
        for lineage in certbot.used_by(found, self.avoided):
            found += file_trees.listed(certbot.folders(lineage)[0], self.avoided)
        return list(dict.fromkeys(found))

    def content_of(self, path: str) -> bytes:
        """Return the content of the file that a path leads to; nothing if it leads to none."""
        if not file_trees.is_file(path, self.avoided):
            return b""
        return compared.content_of(image.host_root() + file_trees.follow(path).target)


def locate(path: str) -> str:
    """Return a path without links among its folders."""
    folder, name = os.path.split(path)
    return os.path.join(file_trees.follow(folder).target, name)


def on_disk(path: str) -> str:
    """Return the path by which this process reaches a file or a link of the host."""
    return image.host_root() + locate(path)


def read(path: str) -> Entry | None:
    """Describe what is at a path. Raises OSError, HoldfastError."""
    file = on_disk(path)
    try:
        about = os.lstat(file)
    except FileNotFoundError, NotADirectoryError:
        return None
    if stat.S_ISLNK(about.st_mode):
        return Entry("link", rights.read(file), os.fsencode(os.readlink(file)))
    if not stat.S_ISREG(about.st_mode):
        return Entry("folder" if stat.S_ISDIR(about.st_mode) else "special", rights.read(file))
    if about.st_size > LARGEST:
        cure = "copy it by hand, and run the command again"
        raise HoldfastError(f"it is larger than {LARGEST >> 20} MiB", place=path, cure=cure)
    with open(os.open(file, os.O_RDONLY | os.O_NOFOLLOW), "rb") as opened:
        return Entry("file", rights.read(file), opened.read(LARGEST), about.st_mtime_ns)


def alike(one: Entry | None, other: Entry | None) -> bool:
    """Return whether two entries differ in nothing but their time. Pure."""
    if one is None or other is None:
        return one is other
    return (one.kind, one.rights, one.content) == (other.kind, other.rights, other.content)
