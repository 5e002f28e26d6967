"""Decides which of the files that a service reads must be alike on all nodes."""

import contextlib
import os
import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from itertools import islice

from holdfast.local import file_trees, image, written
from holdfast.local.file_trees import is_below

MOST_BYTES, MOST_NAMES, MOST_KEY_FILES, MOST_BASES = 1 << 20, 5000, 200, 8
KEY_STORES = ("/etc/ssl", "/etc/pki", "/etc/letsencrypt")
"""These hold the certificates of many services, beside the host's own."""
_SHARED_FOLDERS = re.compile(r"/etc/(ssl|pki(/tls)?)(/(certs|private))?")
_OWN_KEYS = re.compile(
    r"/etc/ssl/\w+/ssl-cert-snakeoil\.\w+|/etc/pki/(tls/\w+/localhost\.\w+|(entitlement|consumer)/.*)"
)
"""The distributions make these for each host."""
_TRUST_STORE = re.compile(
    r"/etc/ssl/certs/([0-9a-f]{8}\.r?\d+|ca-certificates\.crt|java/.*)|/etc/pki/(ca-trust|nssdb)/.*"
)
"""Each host generates these from its packages."""
_PRIVATE = re.compile(r".*/\.(ssh|gnupg)(/.*)?")
_PACKAGED = re.compile(r"/(boot|s?bin|lib\w*|snap|usr(?!/local/))(/.*)?")
_LIBRARIES = re.compile(r".*(/(node_modules|[\w.]+-packages|vendor)/.*|\.pyc)")
_KEY_FILE = re.compile(
    r".*\.(pem|crt|cer|cert|key|crl|p12|pfx|jks|keystore)(\.(rsa|ecdsa|issuer))?"
)
_KEY_FOLDER = re.compile(r"/(certs?|ssl|tls|private|keys?|live)$")
_PEM, _PEM_WITHIN = re.compile(rb"(?m)^-----BEGIN (CERTIFICATE|[A-Z ]*PRIVATE KEY)-----"), 1 << 14
_WORD = re.compile(r"[\w@+./-]+")


def is_compared(path: str) -> bool:
    """Return whether the nodes are compared in a file that a service reads. Pure.

    A package is compared by its version. Logs, caches and the host's identity differ anyway.
    """
    plain = len(path) <= written.LONGEST_SETTING and path.isascii() and path.isprintable()
    if not (plain and path.startswith("/") and path == os.path.normpath(path)):
        return False
    if is_below(path, KEY_STORES):
        return not (_OWN_KEYS.fullmatch(path) or _TRUST_STORE.fullmatch(path))
    if is_below(path, ["/etc"]):
        return written.is_configuration(path)
    if any(pattern.fullmatch(path) for pattern in (_PRIVATE, _PACKAGED, _LIBRARIES)):
        return False
    elsewhere = is_below(path, (*written.SYSTEM, written.LOGS)) or written.of_holdfast(path)
    return not elsewhere and written.nature_of(path, lambda: b"\n") == "data"


def is_setting(path: str) -> bool:
    """Return whether a file is named like configuration or a key. Those come first. Pure."""
    return written.is_configuration(path) or is_key_file(path)


def is_key_file(path: str) -> bool:
    """Return whether a file is named like a certificate, a key or a revocation list. Pure."""
    return bool(_KEY_FILE.fullmatch(path)) or is_below(path, KEY_STORES)


def around(file: str) -> str:
    """Return what is compared for a file: its program's folder in /etc, or the file alone. Pure."""
    return written.configuration_around(file) if written.is_configuration(file) else file


def is_own_folder(folder: str) -> bool:
    """Return whether a folder's rights are compared. Those of a shared one are not. Pure."""
    shared = _SHARED_FOLDERS.fullmatch(folder) or written.is_folder_of_many(folder)
    return is_below(folder, ["/etc"]) and is_compared(folder) and not shared


def keys_named_in(files: Iterable[tuple[str, str]], avoided: Sequence[str]) -> list[str]:
    """Return the certificates and keys that these configuration files name. May wait for a disk.

    `files` are pairs of a path, and a path that opens it. A service may have read its certificate
    before it was watched, so its configuration is searched too.
    """
    words = {
        path: dict.fromkeys(words_of(real))
        for path, real in files
        if not (written.is_left_over(path) or is_key_file(path))
    }
    paths = list(islice(dict.fromkeys(_paths_in(words)), MOST_NAMES))
    without_ending = any("ssl-load-extra-del-ext" in found for found in words.values())
    named = [path for path in paths if _may_hold_keys(path)]
    named += [beside for path in named for beside in _loaded_with(path, without_ending)]
    found = filter(is_key_file, _compared_among(named, avoided))
    others = [path for path in paths if is_compared(path) and file_trees.is_file(path, avoided)]
    by_content = (path for path in _compared_among(others, avoided) if holds_pem(path, avoided))
    return list(islice(dict.fromkeys([*found, *by_content]), MOST_KEY_FILES))


def holds_pem(path: str, avoided: Sequence[str]) -> bool:
    """Return whether a regular file has a certificate or a private key, whatever its name."""
    real = image.host_root() + file_trees.follow(path, avoided).target
    return bool(_PEM.search(content_of(real, _PEM_WITHIN)))


def _paths_in(words: Mapping[str, Iterable[str]]) -> Iterator[str]:
    """Yield what the words of each file may mean as paths.

    A key's name may also be relative to the program's folder, or to one like HAProxy's `crt-base`.
    """
    absolute = {word.rstrip("/") for found in words.values() for word in found if word[0] == "/"}
    bases = sorted(filter(_KEY_FOLDER.search, absolute))[:MOST_BASES]
    for path, found in words.items():
        for word in found:
            is_key = _KEY_FILE.fullmatch(word)
            if is_key or "/" in word.strip("/"):
                for base in [os.path.dirname(path), *([around(path), *bases] if is_key else [])]:
                    yield os.path.normpath(os.path.join(base, word))


def _loaded_with(certificate: str, without_ending: bool) -> Iterator[str]:
    """Yield the files that HAProxy loads beside the certificate that its configuration names."""
    for name in (certificate, f"{certificate}.rsa", f"{certificate}.ecdsa"):
        yield from (name, f"{name}.key", f"{name}.issuer")
    if without_ending:
        yield f"{os.path.splitext(certificate)[0]}.key"


def _compared_among(paths: Collection[str], avoided: Sequence[str]) -> Iterator[str]:
    for path, real in islice(file_trees.files(paths, avoided), MOST_NAMES):
        if is_compared(path) and is_compared(real.removeprefix(image.host_root())):
            yield path


def content_of(file: str, most: int = MOST_BYTES) -> bytes:
    """Return the beginning of a regular file; nothing on an error."""
    with contextlib.suppress(OSError), open(file, "rb") as opened:
        return opened.read(most)
    return b""


def _may_hold_keys(path: str) -> bool:
    return not _SHARED_FOLDERS.fullmatch(path) and (
        is_key_file(path) or bool(re.search(r"/(certs?|ssl|tls)$", path))
    )


def words_of(file: str) -> Iterator[str]:
    """Yield the words of a text file, except those in comment lines. Yields none on an error."""
    with contextlib.suppress(OSError), open(file, encoding="utf-8", errors="replace") as opened:
        for line in opened.read(MOST_BYTES).splitlines():
            if not line.lstrip().startswith(("#", ";", "//")):
                yield from _WORD.findall(line)
