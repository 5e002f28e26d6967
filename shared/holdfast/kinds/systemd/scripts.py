"""Estimates whether a command, and the scripts that it calls, use the data of a service.

Nothing is run. The text is read like a shell's, which also finds the paths in other languages.
"""

import contextlib
import os
import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from itertools import pairwise
from typing import NamedTuple

from holdfast.local import file_trees, image
from holdfast.local.file_trees import is_below
from holdfast.local.mounts import within

MOST_BYTES, MOST_FILES, LONGEST_LINE, LONGEST_VALUE = 1 << 18, 64, 8192, 1024
_LOCAL_PATH = "/usr/local/sbin:/usr/local/bin"
_SYSTEM_PATH = ("/usr/sbin", "/usr/bin", "/sbin", "/bin")
_SOFTWARE = (*_SYSTEM_PATH, "/usr/lib", "/usr/libexec", "/usr/share", "/lib", "/etc/init.d")
_WORTH_READING = re.compile(r"rsync|rclone|borg|restic|_dump|sqldump|db-dump|/(opt|root|srv)/")
"""The system's own scripts are long. They are read only with such a word, or a data folder."""
_COPIES = re.compile(
    r"rsync|rclone|tar|zip|7za?|borg|restic|kopia|duplicity|rdiff-backup|unison|lftp|s3cmd|aws"
    r"|rsnapshot|borgmatic|proxmox-backup-client"
)
_SETTINGS = {"rsnapshot": "/etc/rsnapshot.conf", "borgmatic": "/etc/borgmatic/config.yaml"}
_LISTS = ("--files-from", "--config", "-T", "-c")
"""The options with which a copying program reads its folders from a file."""
_DUMPS = {
    "postgres|pgsql": re.compile(r"pg_(dump|dumpall|basebackup|backupcluster)"),
    "mysql|mariadb": re.compile(r"mysqldump|mariadb-(dump|backup)|mariabackup|xtrabackup"),
    "slapd|ldap": re.compile(r"slapcat"),
    "mongo": re.compile(r"mongodump"),
}
"""By a server's name, the programs that save its data. On a standby, they write an empty dump."""
_INTERPRETER = re.compile(r"(ba|da|k|z)?sh|(python|php|perl|ruby|node)[\d.]*")
_SEPARATOR = re.compile(r"(&&|\|\||[;|])")
_WORD = re.compile(r"""[^\s\0&<>()`"',=\[\]{}\\]+""")
_VARIABLE = re.compile(r"\$(?:\{(\w+)(?::?[-=]([^{}]{0,400}))?\}|(\w+|[@*]))")
_ASSIGNMENT = re.compile(
    r"""\s*(?:(?:export|local|readonly) +)?(\w+)=("[^"]*"|'[^']*'|\([^()]*\)|\S*)"""
    r"|\s*for +(\w+) +in +(.*)"
)
_EXCLUDED = re.compile(r"""--exclude[= ]+(\S+)""")
_ENDS = re.compile(r"\|\|\s*(\{|exit|return)")
_STOPS_AT_ERRORS = re.compile(r"(?m)^(#!\S+|set) +-\w*e")


class Use(NamedTuple):
    """One place where a job uses a data folder."""

    folder: str
    file: str
    """The script or table that has the command."""
    copies: bool
    """The command makes a backup of it."""
    among_others: bool = False
    """It copies a folder further up, which holds other files too."""


@dataclass(frozen=True, kw_only=True)
class Service:
    """The units of a service, and its folders that are empty on a standby."""

    units: Sequence[str]
    folders: Sequence[str]


@dataclass(kw_only=True)
class Shell:
    """The state of one job while its commands are read. The folders `avoided` may hang."""

    service: Service
    avoided: Sequence[str]
    directory: str
    variables: dict[str, str]
    read: set[str] = field(default_factory=set)
    """The files that were read."""
    _programs: dict[str, set[str]] = field(default_factory=dict)

    def uses(self, text: str, file: str, *, sourced: bool = False) -> Iterator[Use]:
        """Yield each use of the data that no check of the node's role protects."""
        lines = (line[:LONGEST_LINE] for line in text.replace("\\\n", " ").split("\n"))
        for line in lines:
            pieces = _SEPARATOR.split(re.split(r"(?:^|\s)#", line)[0])
            guarded = False
            for index in range(0, len(pieces), 2):
                command, rest = self._expanded(pieces[index]), "".join(pieces[index + 1 :])
                if self._is_guard(words := _WORD.findall(command)):
                    alone = not rest and _STOPS_AT_ERRORS.search(text)
                    if alone or words[0] in ("if", "!") or _ENDS.match(rest):
                        return
                    if re.match(r"""&&\s*([({]|\S*sh +-\w*c +["'])""", rest):
                        break
                    guarded = rest.startswith("&&")
                elif not guarded:
                    unassigned = self._assign(command)
                    # A file of settings names the data for many jobs, of which few use it.
                    yield from self._of_command(unassigned if sourced else command, file)
                guarded &= not rest.startswith((";", "||"))

    def _is_guard(self, words: list[str]) -> bool:
        units = {name for one in self.service.units for name in (one, one.removesuffix(".service"))}
        if "is-active" in words:
            return not units.isdisjoint(words)
        asks = {"mountpoint", "findmnt"} & set(map(os.path.basename, words))
        return bool(asks) and any(word.rstrip("/") in self.service.folders for word in words)

    def _expanded(self, command: str) -> str:
        def value(found: re.Match[str]) -> str:
            return self.variables.get(found[1] or found[3], found[2] or found[0])

        command = re.sub(r"(?<![\w/~])~(?![\w-])", "$HOME", command)
        command = re.sub(r"\[[@*]\]\}", "}", command)  # all elements of an array
        return re.sub(r"""["'](?=/)(?<=[\w/]["'])""", "", _VARIABLE.sub(value, command))

    def _assign(self, command: str) -> str:
        """Keep the variables at the beginning of a command, and return the rest of it."""
        while found := _ASSIGNMENT.match(command):
            value = found[2] if found[1] else found[4]
            self.variables[found[1] or found[3]] = value.strip("\"'()")[:LONGEST_VALUE]
            command = command[found.end() :]
        return command

    def _of_command(self, command: str, file: str) -> Iterator[Use]:
        excluded = [word for one in _EXCLUDED.findall(command) for word in _WORD.findall(one)]
        words = _WORD.findall(re.sub(r"--(ex|in)clude[= ]+\S+", "", command))
        programs = [os.path.basename(word) for word in words]
        copier = next(filter(_COPIES.fullmatch, programs), "")
        yield from self._named(words, file, copier, excluded)
        for folder in self.service.folders:
            if not _WORD.fullmatch(folder) and folder in command.replace("\\", ""):
                yield Use(folder, file, bool(copier))
        if not _is_remote(words):
            yield from (Use(folder, file, copies=True) for folder in self._dumped(programs))
        if "cd" in words[:-1]:
            self.directory = self._absolute(words[words.index("cd") + 1])
        lists = [after for word, after in pairwise(words) if word in _LISTS]
        for path in [*lists, _SETTINGS.get(copier, "")] if copier else ():
            listed = _WORD.findall(re.sub(r"(?m)#.*|^exclude\s.*", "", self._text(path)))
            paths = [word for word in listed if word.startswith("/")]
            yield from self._named([*paths, ""], path, copier, excluded)
        yield from self._of_scripts(words)

    def _named(
        self, words: list[str], file: str, copier: str, excluded: list[str]
    ) -> Iterator[Use]:
        in_data, directory = is_below(self.directory, self.service.folders), self.directory
        for index, word in enumerate(map(_without_affixes, words)):
            if not word or word[0] in "-$" or ":" in word.partition("/")[0]:
                continue
            # A job whose home is the data folder need not use that folder.
            evident = word[0] in "/*" or (word[0] == "." and (index or word != "."))
            if in_data and not evident and not (copier and index > 1):
                continue
            target = copier in ("rsync", "rclone") and index == len(words) - 1
            path = "/" + os.path.normpath(os.path.join(directory, word)).lstrip("/")
            if copier == "tar" and index and words[index - 1] in ("-C", "--directory"):
                target, directory = True, path
            real = file_trees.follow(path, self.avoided).target if "/" in word else path
            for folder in self.service.folders:
                if within(real, folder) or _matches(path, folder, loosely=bool(copier)):
                    yield Use(folder, file, bool(copier))
                elif copier and not target and _includes(real, folder, excluded):
                    yield Use(folder, file, copies=True, among_others=True)

    def _dumped(self, programs: list[str]) -> Iterator[str]:
        for server, program in _DUMPS.items():
            if any(map(program.fullmatch, programs)):
                named = [folder for folder in self.service.folders if re.search(server, folder)]
                is_server = any(re.search(server, unit) for unit in self.service.units)
                yield from (named or self.service.folders if is_server else named)[:1]

    def _of_scripts(self, words: list[str]) -> Iterator[Use]:
        interpreted = False
        for index, word in enumerate(words):
            before = words[index - 1] if index else ""
            sourced = before == "source" or (before == "." and index <= 2)
            if "run-parts" in map(os.path.basename, words[:index]):
                # The folders of cron itself are jobs of their own.
                folder = self._absolute(word)
                listable = not is_below(folder, self.avoided) and "/" in word.strip("/")
                listable &= not folder.startswith("/etc/cron.")
                paths = file_trees.entries(folder, image.host_root() + folder) if listable else []
            else:
                paths = [*self._candidates(word, index, here=interpreted or sourced)]
            for path in sorted(paths):
                if text := self._text(path, script=not (interpreted or sourced)):
                    arguments = words[index + 1 : index + 10]
                    self.variables |= {str(n): one for n, one in enumerate(arguments, 1)}
                    self.variables |= dict.fromkeys("@*", " ".join(arguments))
                    directory = self.directory
                    yield from self.uses(text, path, sourced=sourced)
                    self.directory = directory
            if not word.startswith("-") or word == "-c":
                interpreted = bool(_INTERPRETER.fullmatch(os.path.basename(word)))

    def _candidates(self, word: str, index: int, *, here: bool) -> Iterator[str]:
        """Yield the files that a word may run. Programs such as `nice` may come before it."""
        if "/" in word or here:
            yield self._absolute(word)
        elif index < 8 and re.fullmatch(r"\w[\w.-]*", word):
            folders = f"{self.variables.get('PATH', '')}:{_LOCAL_PATH}".split(":")
            own = [one for one in folders if one.startswith("/") and one not in _SYSTEM_PATH]
            # The system's scripts are many, so only the job's own command is looked up there.
            for folder in dict.fromkeys([*own, *(() if self.read else _SYSTEM_PATH)]):
                if word in self._programs_in(folder):
                    yield f"{folder}/{word}"

    def _programs_in(self, folder: str) -> set[str]:
        if folder not in self._programs:
            self._programs[folder] = set()
            with contextlib.suppress(OSError, ValueError):
                if not is_below(file_trees.follow(folder, self.avoided).target, self.avoided):
                    self._programs[folder] = set(os.listdir(image.host_root() + folder))
        return self._programs[folder]

    def _absolute(self, word: str) -> str:
        return "/" + os.path.normpath(os.path.join(self.directory, word)).lstrip("/")

    def _text(self, path: str, *, script: bool = False) -> str:
        """Return a file's text, once. With `script`, only that of a file that can be run."""
        real = file_trees.follow(self._absolute(path), self.avoided).target
        if real in self.read or len(self.read) >= MOST_FILES or is_below(real, self.avoided):
            return ""
        if script and not os.access(image.host_root() + real, os.X_OK):
            return ""
        if text := text_of(image.host_root() + real):
            self.read.add(real)
        named = any(folder in text for folder in self.service.folders)
        return text if named or not is_below(real, _SOFTWARE) or _WORTH_READING.search(text) else ""


def text_of(file: str) -> str:
    """Return the beginning of a text file, and nothing for any other path."""
    with contextlib.suppress(OSError, ValueError):
        if os.path.isfile(file) and os.path.getsize(file):  # one of /proc has none, and may block
            with open(file, "rb") as opened:
                if b"\0" not in (start := opened.read(256)):
                    return (start + opened.read(MOST_BYTES)).decode(errors="replace")
    return ""


def _without_affixes(word: str) -> str:
    """Return the path in a word such as `-C/srv`, `sqlite:///srv/db` or `/srv:/in/a/container`."""
    word = re.sub(r"^(-\w|\w+://)(?=/)", "", word)
    return word.partition(":")[0] if word.startswith("/") else word


def _is_remote(words: list[str]) -> bool:
    """Return whether a client is sent to another host, or to the address of the group."""
    options = dict(pairwise(words))
    host = options.get("-h") or options.get("--host") or "localhost"
    return "ssh" in words or not host.startswith(("localhost", "127.", "::1", "/", "$"))


def _pairs(pattern: str, folder: str) -> list[tuple[str, str]]:
    """Return the folder's names beside the pattern's, if all of those match."""
    pairs = list(zip(folder.split("/"), pattern.rstrip("/").split("/"), strict=False))
    return pairs if all(fnmatchcase(name, wanted) for name, wanted in pairs) else []


def _matches(pattern: str, folder: str, *, loosely: bool) -> bool:
    """Return whether wildcards lead into the folder. Only `loosely`, a bare `*` may be its name."""
    pairs = _pairs(pattern, folder) if "*" in pattern else []
    whole = len(pairs) == len(folder.split("/"))
    return whole and (pairs[-1][1] != "*" or (loosely and pattern.count("/") >= len(pairs)))


def _includes(source: str, folder: str, excluded: list[str]) -> bool:
    """Return whether a copy of `source` holds the folder, in spite of the patterns `excluded`."""
    above = bool(_pairs(source, folder)) and source.count("/") <= folder.count("/")
    names = filter(None, (pattern.strip("./*") for pattern in excluded))
    return above and not any(fnmatchcase(f"{folder}/", f"*/{name}/*") for name in names)
