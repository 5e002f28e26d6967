"""Gathers the files that the source sends: those that differ, and all that must come with them."""

import os
from collections.abc import Collection, Iterator, Sequence
from pathlib import PurePosixPath

import msgspec

from holdfast.errors import HoldfastError
from holdfast.local import certbot, file_trees, rights, written
from holdfast.recovery.sync import entries, key_pairs
from holdfast.recovery.sync.entries import Entries, Entry, Scope
from holdfast.structs import replace

MOST_ENTRIES, MOST_BYTES = 5000, 32 << 20


class Parcel(msgspec.Struct, frozen=True, kw_only=True):
    """What a target is to have."""

    entries: Entries = {}
    """By path, the files and links, and the folders around them."""
    mirrored: list[str] = []
    """The folders in which the target is to have nothing else."""
    working_links: list[str] = []
    """The links that lead to something on the source."""
    readers: dict[str, list[str]] = {}
    """By file, the services' users and the other named users who can read it on the source."""
    keyless: dict[str, bytes] = {}
    """By file, the public key of each certificate for which the source has no private key."""
    secret: list[str] = []
    """The files whose lines are not shown although they are no keys."""
    linked_folders: dict[str, str] = {}
    """By link, the folder that it leads to, unless that is mirrored."""

    def relocated(self) -> Parcel:
        """Return the parcel for a host whose links to folders may lead elsewhere.

        Such a link stays, because the parcel may have only a few files of its folder.
        """
        parcel = self
        for link, there in self.linked_folders.items():
            here = file_trees.follow(link).target
            if os.path.isdir(entries.on_disk(here)):
                parcel = parcel._moved(there, here, without=link)
        return parcel

    def _moved(self, old: str, new: str, *, without: str) -> Parcel:
        def move(path: str) -> str:
            return new + path.removeprefix(old) if file_trees.is_below(path, [old]) else path

        around = {*map(str, PurePosixPath(old).parents), without}
        others = [path for path in self.entries if path not in around]
        needed = {
            *others,
            *(str(up) for path in others for up in PurePosixPath(move(path)).parents),
        }
        needed.discard(without)
        return replace(
            self,
            entries={move(path): entry for path, entry in self.entries.items() if path in needed},
            working_links=[*map(move, self.working_links)],
            readers={move(path): users for path, users in self.readers.items()},
            secret=[*map(move, self.secret)],
        )


def gather(
    scope: Scope,
    files: Sequence[str],
    *,
    named: Collection[str] = (),
    spared: Collection[str] = (),
    users: Sequence[str] = (),
) -> Parcel:
    """Read the files, the ways of their links, their keys, and certbot's files for them.

    A file of `spared` comes along only as the other half of a key pair or as a part of a lineage.
    Raises OSError, HoldfastError.
    """
    keys = {path: key_pairs.keys_in(scope.content_of(path)) for path in scope.key_files()}
    pairs = key_pairs.pairs(keys)
    bundles = [{certificate, *fitting} for certificate, fitting in pairs.items() if fitting]
    paths, lineages = _complete(scope, files, bundles, spared)
    in_use = certbot.used_by(keys, scope.avoided)
    of_certbot = {path for name in in_use for path in certbot.shared_files(name, scope.avoided)}
    found, size = Entries(), 0
    for path in sorted(paths):
        entry = entries.read(path)
        size += len(entry.content) if entry else 0
        if len(found) >= MOST_ENTRIES or size > MOST_BYTES:
            problem = f"more than {MOST_ENTRIES} files or {MOST_BYTES >> 20} MiB would be copied"
            raise HoldfastError(problem, place=path, cure="name some of the files or folders")
        # The target may have hooks and accounts for certificates of its own.
        if entry or path in named or not certbot.is_shared(path):
            found[path] = entry
    present = {path: entry for path, entry in found.items() if entry}
    folders = {str(folder) for path in present for folder in PurePosixPath(path).parents} - {"/"}
    mirrored = [folder for name in lineages for folder in certbot.folders(name)]
    ends = {
        path: file_trees.follow(path, scope.avoided).target
        for path, entry in present.items()
        if entry.link
    }
    return Parcel(
        entries={folder: entries.read(folder) for folder in sorted(folders)} | found,
        mirrored=mirrored,
        linked_folders={
            link: end for link, end in ends.items() if end in folders and end not in mirrored
        },
        working_links=[link for link, end in ends.items() if _is_lasting(scope, end)],
        readers={path: _readers(path, entry, users) for path, entry in present.items()},
        keyless={path: keys[path].certified for path, fitting in pairs.items() if not fitting},
        secret=[path for path in of_certbot if not file_trees.is_below(path, [certbot.HOME])],
    )


def _complete(
    scope: Scope, files: Sequence[str], bundles: list[set[str]], spared: Collection[str]
) -> tuple[set[str], list[str]]:
    """Return all paths that belong to these files, and the lineages among them."""
    routes = {path: file_trees.route(path, scope.avoided) for bundle in bundles for path in bundle}
    kept = {entries.locate(path) for path in spared}
    paths, seen, lineages = set[str](), set[str](), list[str]()
    waiting = dict.fromkeys(filter(scope.may_copy, files), False)
    while waiting:
        path, is_needed = waiting.popitem()
        seen.add(path)
        steps = {*_steps(scope, path, () if is_needed else kept)}
        paths |= steps
        needed, wanted = set[str](), {path + ending for ending in written.COMPILED}
        ends = {step for step in steps if not os.path.isdir(entries.on_disk(step))}
        for bundle in bundles:
            if any(ends & {*routes[member]} for member in bundle):
                needed |= bundle
        for step in steps:
            name = certbot.lineage_of(step)
            live = file_trees.listed(certbot.folders(name)[0], scope.avoided) if name else []
            if live and step != certbot.settings(name) and name not in lineages:
                lineages.append(name)
                needed |= {*live, *file_trees.listed(certbot.folders(name)[1], scope.avoided)}
                wanted |= {certbot.settings(name), *certbot.shared_files(name, scope.avoided)}
        waiting |= {
            more: False for more in wanted - seen if file_trees.is_file(more, scope.avoided)
        }
        waiting |= dict.fromkeys(needed - seen, True)
    return paths, lineages


def _steps(scope: Scope, path: str, kept: Collection[str]) -> Iterator[str]:
    """Yield the links along a path and its end, up to a file that the target keeps."""
    for step in file_trees.route(path, scope.avoided):
        if step in kept:
            return
        if scope.may_copy(step):
            yield step


def _is_lasting(scope: Scope, path: str) -> bool:
    """Return whether a path exists, and does so wherever the group runs."""
    passing = file_trees.is_below(path, [*scope.avoided, *written.SYSTEM, written.LOGS])
    return not passing and os.path.lexists(entries.on_disk(path))


def _readers(path: str, entry: Entry, users: Sequence[str]) -> list[str]:
    named = [name for database, name in entry.rights.accounts() if database == "passwd"]
    others = {name for name in (*users, *named) if isinstance(name, str)} - {"root"}
    return [name for name in sorted(others) if entry.kind == "file" and rights.may_read(name, path)]
