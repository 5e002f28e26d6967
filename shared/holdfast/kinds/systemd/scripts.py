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

from holdfast.kinds.systemd import shell_text
from holdfast.kinds.systemd.shell_text import WORD
from holdfast.local import file_trees, image
from holdfast.local.file_trees import is_below
from holdfast.local.mounts import within

MOST_BYTES, MOST_FILES = 1 << 18, 64
_LOCAL_PATH = "/usr/local/sbin:/usr/local/bin"
_SYSTEM_PATH = ("/usr/sbin", "/usr/bin", "/sbin", "/bin")
_SOFTWARE = (*_SYSTEM_PATH, "/usr/lib", "/usr/libexec", "/usr/share", "/lib", "/etc/init.d")
_WORTH_READING = re.compile(r"rsync|rclone|borg|restic|_dump|sqldump|db-dump|/(opt|root|srv)/")
"""The system's own scripts are long. They are read only with such a word, or a data folder."""
_LONGEST_STOCK = 1 << 16
"""Characters. A longer one is a whole program, such as rkhunter, and would take seconds."""
_COPIES = re.compile(
    r"rsync|rclone|tar|zip|7za?|borg|restic|kopia|duplicity|rdiff-backup|unison|lftp|s3cmd|aws"
    r"|rsnapshot|borgmatic|proxmox-backup-client|s?cp"
)
_WITH_TARGET = ("rsync", "rclone", "cp", "scp")
_ENGINES = {"docker", "docker-compose", "podman", "podman-compose"}
_SETTINGS = {"rsnapshot": "/etc/rsnapshot.conf", "borgmatic": "/etc/borgmatic/config.yaml"}
_LISTS = ("--files-from", "--config", "-T", "cat")
"""After these words comes a file from which a copying program gets its folders."""
_DUMPS = {
    "postgres|pgsql": re.compile(r"pg_(dump|dumpall|basebackup|backupcluster)"),
    "mysql|mariadb": re.compile(r"mysqldump|mariadb-(dump|backup)|mariabackup|xtrabackup"),
    "slapd|ldap": re.compile(r"slapcat"),
    "mongo": re.compile(r"mongodump"),
}
"""By a server's name, the programs that save its data. On a standby, they write an empty dump."""
_INTERPRETER = re.compile(r"(ba|da|k|z)?sh|(python|php|perl|ruby|node)[\d.]*")
_OWN_NAME = ("0", "BASH_SOURCE")
_FILTER = re.compile(r"--(exclude|exclude-from|exclude-file|include)[= ]+(\S+)")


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
    containers: Sequence[str] = ()
    """The names of its containers, or of their Compose projects."""


@dataclass(kw_only=True)
class Shell:
    """The state of one job while its commands are read. The folders `avoided` may hang."""

    service: Service
    avoided: Sequence[str]
    directory: str
    variables: dict[str, str]
    _read: set[tuple[str, ...]] = field(default_factory=set)
    """Each file that was read, with its arguments."""
    _guards: int = 0
    _programs: dict[str, set[str]] = field(default_factory=dict)

    def uses(self, text: str, file: str, *, sourced: bool = False) -> Iterator[Use]:
        """Yield each use of the data that no check of the node's role protects."""
        assigned, guards = list[Use](), self._guards
        self.variables |= dict.fromkeys(_OWN_NAME, self._real(file))
        for written in shell_text.standby_commands(text, self._is_guard):
            command = shell_text.expand(written, self.variables)
            if shell_text.assign(command, self.variables).strip() or "$(" in command:
                yield from self._of_command(shell_text.spell_out(command), file)
            elif not sourced:  # a file of settings names the data for many jobs
                assigned += self._named(WORD.findall(command), file)
        # A program may read the variable. But variables usually stand above a guard.
        yield from assigned if self._guards == guards else ()

    def _is_guard(self, command: str) -> bool:
        """Return whether a command fails on a standby, because it asks for the service."""
        if not re.search(r"is-active|mountpoint|findmnt", command):
            return False
        words = {
            word.rstrip("/") for word in WORD.findall(shell_text.expand(command, self.variables))
        }
        units = {name for one in self.service.units for name in (one, one.removesuffix(".service"))}
        asks_mount = not {"mountpoint", "findmnt"}.isdisjoint(map(os.path.basename, words))
        wanted = units if "is-active" in words else self.service.folders if asks_mount else ()
        self._guards += (found := not words.isdisjoint(wanted))
        return found

    def _of_command(self, command: str, file: str) -> Iterator[Use]:
        filters, command = _FILTER.findall(command), _FILTER.sub("", command)
        words = WORD.findall(command)
        programs = [os.path.basename(word) for word in words]
        copier = next(filter(_COPIES.fullmatch, programs), "")
        excluded = [*self._excluded(filters)] if copier else []
        arguments = WORD.findall(re.split(r"\d?>", command)[0])
        operands = [index for index, word in enumerate(arguments) if word[0] != "-"]
        target = operands[-1] if operands and copier in _WITH_TARGET else len(arguments)
        yield from self._named(words[:target], file, copier, excluded)
        yield from self._named(words[target:], file)
        for folder in self.service.folders:
            if not WORD.fullmatch(folder) and folder in command.replace("\\", ""):
                yield Use(folder, file, bool(copier))
        if not _is_remote(words):
            yield from (Use(folder, file, copies=True) for folder in self._dumped(programs))
        if not _ENGINES.isdisjoint(programs):
            yield from (Use(one, file, copies=True) for one in self._in_containers(words, copier))
        for word, after in pairwise(words):
            if word in ("cd", "pushd"):
                self.directory = self._absolute(after)
        options = (*_LISTS, "-c") if copier in _SETTINGS else _LISTS
        lists = [after for word, after in pairwise(words) if word in options]
        for path in [*lists, _SETTINGS.get(copier, "")] if copier else ():
            listed = WORD.findall(re.sub(r"(?m)#.*|^exclude\s.*", "", self._text(path)))
            yield from self._named([one for one in listed if one[0] == "/"], path, copier, excluded)
        yield from self._of_scripts(words)

    def _excluded(self, filters: list[tuple[str, str]]) -> Iterator[str]:
        for option, value in filters:
            for word in WORD.findall(value) if option != "include" else ():
                if option == "exclude":
                    yield word
                else:  # in a list of rsync, a line with a plus includes its path
                    yield from re.findall(r"(?m)^(?:- )?([^\s#+]\S*)$", self._content(word))

    def _named(
        self, words: list[str], file: str, copier: str = "", excluded: Sequence[str] = ()
    ) -> Iterator[Use]:
        in_data, directory = is_below(self.directory, self.service.folders), self.directory
        for index, written in enumerate(map(_without_affixes, words)):
            if re.match(r"$|-|/?\$|[^/]*:", written):
                continue
            word = re.sub(r"\$\w*", "*", written)  # a computed name may be any
            # A job whose home is the data folder need not use that folder.
            evident = word[0] in "/*" or (word[0] == "." and (index or word != "."))
            if in_data and not evident and not (copier and index > 1):
                continue
            path = "/" + os.path.normpath(os.path.join(directory, word)).lstrip("/")
            changes_directory = index and words[index - 1] in ("-C", "--directory")
            if copier == "tar" and changes_directory:
                directory = path
            real = file_trees.follow(path, self.avoided).target if "/" in word else path
            for folder in self.service.folders:
                if within(real, folder) or _matches(path, folder, loosely=bool(copier)):
                    yield Use(folder, file, bool(copier))
                elif copier and not changes_directory and _includes(real, folder, excluded):
                    yield Use(folder, file, copies=True, among_others=True)

    def _dumped(self, programs: list[str]) -> Iterator[str]:
        for server, program in _DUMPS.items():
            if any(map(program.fullmatch, programs)):
                named = [folder for folder in self.service.folders if re.search(server, folder)]
                is_server = any(re.search(server, unit) for unit in self.service.units)
                yield from (named or self.service.folders if is_server else named)[:1]

    def _in_containers(self, words: list[str], copier: str) -> Iterator[str]:
        """Yield the folders that a command of a container engine mounts by name, or saves."""
        names = [word.partition(":")[0] for word in words]
        for folder in self.service.folders:
            if folder.endswith(tuple(f"/volumes/{name}/_data" for name in names)):
                yield folder
        own = [*self.service.containers, *(one.partition(".")[0] for one in self.service.units)]
        pattern = re.compile(rf"(^|/)({'|'.join(map(re.escape, own))})($|[-_/])")
        dumps = any(program.fullmatch(word) for program in _DUMPS.values() for word in words)
        saves = copier or dumps or "--volumes-from" in words
        if own and saves and any(map(pattern.search, [*names, self.directory])):
            yield from self.service.folders[:1]

    def _of_scripts(self, words: list[str]) -> Iterator[Use]:
        interpreted = runs_parts = False
        for index, word in enumerate(words):
            before = words[index - 1] if index else ""
            sourced = before == "source" or (before == "." and index <= 2)
            if runs_parts := runs_parts or before.endswith("run-parts"):
                # The folders of cron itself are jobs of their own.
                folder = self._absolute(word)
                listable = not is_below(folder, self.avoided) and "/" in word.strip("/")
                listable &= not folder.startswith("/etc/cron.")
                paths = file_trees.entries(folder, image.host_root() + folder) if listable else []
            else:
                paths = [*self._candidates(word, index, here=interpreted or sourced)]
            arguments = words[index + 1 : index + 10]
            for path in sorted({*paths} - {self.variables["0"]}):
                if text := self._text(path, arguments, script=not (interpreted or sourced)):
                    yield from self._of_script(text, path, arguments, sourced=sourced)
            if not word.startswith("-") or word == "-c":
                interpreted = bool(_INTERPRETER.fullmatch(os.path.basename(word)))

    def _of_script(
        self, text: str, path: str, arguments: list[str], *, sourced: bool
    ) -> Iterator[Use]:
        directory, variables = self.directory, self.variables
        self.variables = variables | dict.fromkeys("@*" if arguments else "", " ".join(arguments))
        self.variables |= {str(number): one for number, one in enumerate(arguments, 1)}
        yield from self.uses(text, path, sourced=sourced)
        if sourced:
            self.variables |= {name: variables[name] for name in _OWN_NAME}
        else:
            self.directory, self.variables = directory, variables

    def _candidates(self, word: str, index: int, *, here: bool) -> Iterator[str]:
        """Yield the files that a word may run. Programs such as `nice` may come before it."""
        if "/" in word or here:
            yield self._absolute(word)
        elif index < 8 and re.fullmatch(r"\w[\w.-]*", word):
            folders = f"{self.variables.get('PATH', '')}:{_LOCAL_PATH}".split(":")
            own = [one for one in folders if one.startswith("/") and one not in _SYSTEM_PATH]
            # The system's scripts are many, so only the job's own command is looked up there.
            for folder in dict.fromkeys([*own, *(() if self._read else _SYSTEM_PATH)]):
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

    def _real(self, path: str) -> str:
        return file_trees.follow(self._absolute(path), self.avoided).target

    def _content(self, path: str) -> str:
        real = self._real(path)
        return "" if is_below(real, self.avoided) else text_of(image.host_root() + real)

    def _text(self, path: str, arguments: Sequence[str] = (), *, script: bool = False) -> str:
        """Return a file's text, once for these arguments. A `script` must be executable."""
        real = self._real(path)
        call = (real, *([] if is_below(real, _SOFTWARE) else arguments))
        if call in self._read or len(self._read) >= MOST_FILES or is_below(real, self.avoided):
            return ""
        if script and not os.access(image.host_root() + real, os.X_OK):
            return ""
        if text := text_of(image.host_root() + real):
            self._read.add(call)
        if not is_below(real, _SOFTWARE):
            return text
        named = any(folder in text for folder in self.service.folders)
        return (
            text if len(text) <= _LONGEST_STOCK and (named or _WORTH_READING.search(text)) else ""
        )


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


def _includes(source: str, folder: str, excluded: Sequence[str]) -> bool:
    """Return whether a copy of `source` holds the folder, in spite of the patterns `excluded`."""
    above = bool(_pairs(source, folder)) and source.count("/") <= folder.count("/")
    # A leading slash stands for the root, or for the top of the copy.
    tops = ("", source.rstrip("/"), os.path.dirname(source).rstrip("/"))
    patterns = (
        f"{top}/{name}/*"
        for pattern in excluded
        if (name := pattern.removeprefix("./").strip("/*"))
        for top in (tops if pattern[0] == "/" else ["*"])
    )
    return above and not any(fnmatchcase(f"{folder}/", pattern) for pattern in patterns)
