"""Decides which of the files that a service reads must be alike on all nodes."""

import contextlib
import os
import re
from collections.abc import Iterable, Iterator, Sequence
from itertools import islice

from holdfast.local import file_trees, image, written
from holdfast.local.file_trees import is_below

MOST_BYTES, MOST_NAMES, MOST_KEY_FILES = 1 << 20, 5000, 32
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
_KEY_FILE = re.compile(r".*\.(pem|crt|cer|cert|key|crl|p12|pfx|jks|keystore)")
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


def keys_named_in(files: Iterable[tuple[str, str]], avoided: Sequence[str]) -> list[str]:
    """Return the certificates and keys that these configuration files name. May wait for a disk.

    `files` are pairs of a path, and a path that opens it. A service may have read its certificate
    before it was watched, so its configuration is searched too.
    """
    words = (
        os.path.normpath(os.path.join(os.path.dirname(path), word))
        for path, real in files
        if not (written.is_left_over(path) or is_key_file(path))
        for word in words_of(real)
        if "/" in word.strip("/") or _KEY_FILE.fullmatch(word)
    )
    named = [path for path in islice(dict.fromkeys(words), MOST_NAMES) if _may_hold_keys(path)]
    found = (
        path
        for path, real in islice(file_trees.files(named, avoided), MOST_NAMES)
        if is_compared(path) and is_compared(real.removeprefix(image.host_root()))
    )
    return list(islice(filter(is_key_file, found), MOST_KEY_FILES))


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
