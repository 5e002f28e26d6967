"""Decides what a parcel changes on this host, and whether the result would be whole."""

import difflib
import os
from collections.abc import Iterator
from itertools import islice

from holdfast.checks.certificates import term_of
from holdfast.local import certbot, compared, file_trees, rights
from holdfast.recovery.sync import entries, key_pairs
from holdfast.recovery.sync.entries import Entries, Entry, Scope
from holdfast.recovery.sync.parcel import Parcel

MOST_LINES, LONGEST_TEXT = 40, 1 << 18


class Changes:
    """What makes this host's files equal to a parcel's. Raises OSError, HoldfastError."""

    def __init__(self, scope: Scope, parcel: Parcel) -> None:
        self._scope, self._parcel = scope, parcel
        surplus = (path for name in parcel.mirrored for path in file_trees.listed(name))
        self.new: Entries = {}
        self.old: Entries = {}
        for path, new in (dict.fromkeys(surplus) | parcel.entries).items():
            old = entries.read(path)
            if not entries.alike(new, old) and self._is_changed(path, new, old):
                self.new[path], self.old[path] = new, old
        self._located = {entries.locate(path): entry for path, entry in self.new.items()}
        self._key_files = scope.key_files()

    def _is_changed(self, path: str, new: Entry | None, old: Entry | None) -> bool:
        if new and new.kind == "folder":  # that of many services stays as it is
            is_own = compared.is_own_folder(path) and self._scope.may_copy(path)
            return old is None or old.kind == "file" or (old.kind == "folder" and is_own)
        if (new and new.kind == "special") or (old and old.kind == "folder" and new is None):
            return False
        return self._scope.may_copy(path) and self._scope.may_copy(entries.locate(path))

    def problems(self) -> Iterator[str]:
        """Yield each reason for which the changes must not be made, with its remedy."""
        for path, new in self.new.items():
            old = self.old[path]
            if old and new and old.kind != new.kind and {old.kind, new.kind} != {"file", "link"}:
                yield f"{path} is a {old.kind} here, and a {new.kind} on the source: move it away"
            for database, account in new.rights.accounts() if new else ():
                try:
                    rights.id_of(database, account)
                except rights.UnknownAccount as error:
                    yield f"{path} needs {error}: give both hosts that account"
            if path in self._parcel.working_links and not self._exists(target := self._end(path)):
                yield f"{path} would lead to {target}, which is missing: install or copy that first"
        yield from self._lost_keys()

    def _lost_keys(self) -> Iterator[str]:
        """Yield a sentence for each certificate that would be without its private key."""
        arriving = [path for path, entry in self.new.items() if entry and entry.kind != "folder"]
        before = {path: key_pairs.keys_in(self._scope.content_of(path)) for path in self._key_files}
        after = {path: key_pairs.keys_in(self._after(path)) for path in self._key_files}
        # Keys that the new configuration names count too, but not the earlier ones of an archive.
        after |= {
            path: key_pairs.keys_in(self._after(path))
            for path in arriving
            if not file_trees.is_below(path, [certbot.ARCHIVE])
        }
        had, certified = key_pairs.pairs(before), {keys.certified for keys in after.values()}
        for path, fitting in key_pairs.pairs(after).items():
            if fitting or not had.get(path):
                continue
            if self._parcel.keyless.get(path) != after[path].certified:
                yield (
                    f"no key would fit the certificate {path} any more: name it too, or take "
                    f"{had[path][0]} out of `local_data`"
                )
            elif before[path] != after[path] or after[had[path][0]].private - certified:
                yield f"no key fits the certificate {path} on the source: put its key there first"

    def newer(self) -> list[str]:
        """Return the certificates that would be replaced by ones that end earlier."""
        terms = (
            (path, term_of(self._scope.content_of(path)), term_of(self._after(path)))
            for path in self._key_files
            # An authority may well sign a new certificate with an older one of its own.
            if not (certbot.lineage_of(path) and path.endswith("/chain.pem"))
        )
        return [path for path, old, new in terms if old and new and old.ends > new.ends]

    def describe(self, *, content: bool) -> Iterator[str]:
        """Yield what is done to each file, and with `content` its changed lines, but no key's."""
        for path, new in self.new.items():
            old, after, before = self.old[path], self._after(path), self._scope.content_of(path)
            if new and old and (new.kind, new.content) == (old.kind, old.content):
                yield f"give {path} {new.rights} instead of {old.rights}"
                continue
            words = [f"{'remove' if new is None else 'add' if old is None else 'replace'} {path}"]
            if new and new.link:
                words.append(f"a link to {new.link}")
            elif new and old and new.rights != old.rights:
                words.append(f"with {new.rights} instead of {old.rights}")
            if (terms := [term_of(after), term_of(before)])[0]:
                ends = " instead of ".join(f"{term.ends:%F}" for term in terms if term)
                words.append(f"valid until {ends}")
            yield ", ".join(words)
            if content and not (compared.is_key_file(path) or path in self._parcel.secret):
                yield from _changed_lines(before, after)

    def _end(self, path: str) -> str:
        """Return where a path would lead after the changes."""

        def read_link(step: str) -> str:
            if step in self._located:
                return entry.link if (entry := self._located[step]) else ""
            return file_trees.read_link(step)

        return file_trees.route(path, self._scope.avoided, read_link)[-1]

    def _exists(self, path: str) -> bool:
        if path in self._located:
            return self._located[path] is not None
        avoided = file_trees.is_below(path, self._scope.avoided)
        return avoided or os.path.lexists(entries.on_disk(path))

    def _after(self, path: str) -> bytes:
        """Return the content that a path would lead to after the changes."""
        if (end := self._end(path)) in self._located:
            return entry.content if (entry := self._located[end]) else b""
        return self._scope.content_of(end)


def _changed_lines(before: bytes, after: bytes) -> Iterator[str]:
    both = before + after
    if b"PRIVATE KEY" in both or b"\0" in both or len(both) > LONGEST_TEXT:
        return
    old, new = (text.decode(errors="replace").splitlines() for text in (before, after))
    lines = list(islice(difflib.unified_diff(old, new, lineterm="", n=1), 2, None))
    yield from (f"    {line}" for line in lines[:MOST_LINES])
    if len(lines) > MOST_LINES:
        yield f"    and {len(lines) - MOST_LINES} more lines"
