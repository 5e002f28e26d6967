"""Computes the digests by which the nodes' files and folders are compared."""

import contextlib
import hashlib
import os
import re
import socket
from collections.abc import Iterable, Sequence
from pathlib import PurePosixPath

lazy from cryptography import x509

from holdfast.local import compared, file_trees, image, rights, written
from holdfast.wire.comparisons import HOSTS_OWN, Setting

_SHORT = 6
_COMMENT = re.compile(rb"\s*(#(?!include)|;|//|$)")
_SECRET = re.compile(
    rb"(?i)passw|(?<![_a-z])pass\b|(db|require|auth_?)pass|pwd|secret|token|salt|uuid|cookie"
    rb"|key\W*[=:]\s*[\"']?[^/\s\"']"
)
_RANDOM = re.compile(rb"\b(?=[A-Za-z]*\d)(?=\d*[A-Za-z])[A-Za-z\d]{12,}\b")
_ONE_WORD = re.compile(rb"\S{12,}\s*")
_FIRST_WORD = re.compile(rb"\W*([A-Za-z_.-]+)[\s=:\"']")


def of_file(path: str, real: str, content: bytes, hosts: Sequence[str] = ()) -> Setting:
    """Describe a file. `hosts` are the names and addresses of the nodes. Raises OSError."""
    lines = sum(int(_digest(line)[:8], 16) for line in content.splitlines())
    own_name = socket.gethostname()
    names = [own_name, own_name.partition(".")[0], *hosts]
    is_own = written.is_named_after(own_name, os.path.basename(path))
    common = b"" if is_own or not hosts else common_part(content, names)
    return Setting(
        _digest(content), lines, _of_rights(real), _digest(common)[:_SHORT] if common else HOSTS_OWN
    )


def of_folders(files: Iterable[str], avoided: Sequence[str]) -> dict[str, Setting]:
    """Describe the service's own folders around these files."""
    steps = {step for path in files for step in file_trees.route(path, avoided)}
    folders = {str(folder) for step in steps for folder in PurePosixPath(step).parents}
    found = {}
    for folder in sorted(filter(compared.is_own_folder, folders)):
        with contextlib.suppress(OSError):
            found[folder] = Setting("", rights=_of_rights(image.host_root() + folder))
    return found


def common_part(content: bytes, hosts: Sequence[str]) -> bytes:
    """Return a file without what separate installations make different: names and secrets. Pure."""
    if b"-----BEGIN CERTIFICATE" in content:
        return b"" if _is_made_for(content, hosts) else content
    if b"\0" in content or content.startswith(b"-----BEGIN") or _ONE_WORD.fullmatch(content):
        return b""  # a key, or a generated password
    names = "|".join(map(re.escape, sorted(hosts, key=len, reverse=True)))
    host = re.compile(rf"(?i)(?<![a-z\d])({names})(?![a-z\d])".encode())
    lines = (host.sub(b"HOST", line) for line in content.splitlines() if not _COMMENT.match(line))
    return b"\n".join(_without_secret(line.strip()) for line in lines)


def _without_secret(line: bytes) -> bytes:
    if not (_SECRET.search(line) or _RANDOM.search(line)):
        return line
    return word[1] if (word := _FIRST_WORD.match(line)) else b""


def _is_made_for(content: bytes, hosts: Sequence[str]) -> bool:
    """Return whether a certificate is one that a package has made out to a node."""
    try:
        subject = x509.load_pem_x509_certificate(content).subject.rfc4514_string()
    except ValueError:
        return False
    return any(
        re.search(rf"(?i)CN={re.escape(name)}([.,]|$)", subject) for name in (*hosts, "localhost")
    )


def _of_rights(real: str) -> str:
    return _digest(repr(rights.read(real)).encode())[:_SHORT]


def _digest(content: bytes) -> str:
    return hashlib.sha256(content).hexdigest()[:12]
