"""Finds the files that certbot needs to renew a certificate. Every function may wait for a disk.

certbot calls a certificate with all its versions a lineage.
"""

import os
import re
from collections.abc import Iterable, Sequence
from itertools import islice

from holdfast.local import compared, file_trees
from holdfast.local.file_trees import is_below

HOME = "/etc/letsencrypt"
ARCHIVE = f"{HOME}/archive"
MOST_LINEAGES, MOST_SHARED = 200, 64
_MEMBER = re.compile(rf"{HOME}/(?:(?:live|archive)/([^/]+)/[^/]+|renewal/([^/]+)\.conf)")
_OF_ALL = (f"{HOME}/cli.ini", f"{HOME}/renewal-hooks")
_PLUGIN = re.compile(rb"(?m)^(?:authenticator|installer) *= *(\w+)")
_UNITS = {b"nginx": ["nginx.service"], b"apache": ["apache2.service", "httpd.service"]}


def lineage_of(path: str) -> str:
    """Return the name of the lineage to which a file belongs; empty if there is none. Pure."""
    return (found[1] or found[2]) if (found := _MEMBER.fullmatch(path)) else ""


def is_shared(path: str) -> bool:
    """Return whether other lineages may need a file of certbot's folder. Pure."""
    return is_below(path, [*_OF_ALL, f"{HOME}/accounts"])


def folders(lineage: str) -> tuple[str, str]:
    """Return the folder of a lineage's links, and that of its versions. Pure."""
    return f"{HOME}/live/{lineage}", f"{ARCHIVE}/{lineage}"


def settings(lineage: str) -> str:
    """Return the file that says how a lineage is renewed. Pure."""
    return f"{HOME}/renewal/{lineage}.conf"


def started_units() -> set[str]:
    """Return the units whose servers a renewal starts, outside systemd, where they are stopped."""
    files = islice(file_trees.files([f"{HOME}/renewal"]), MOST_LINEAGES)
    plugins = (one for _, real in files for one in _PLUGIN.findall(compared.content_of(real)))
    return {unit for plugin in plugins for unit in _UNITS.get(plugin, ())}


def used_by(key_files: Iterable[str], avoided: Sequence[str]) -> list[str]:
    """Return the lineages whose certificates these files are, link to, or have a copy of."""
    files = dict(file_trees.files([*key_files], avoided))
    found = {lineage_of(step) for path in files for step in file_trees.route(path, avoided)}
    contents = [compared.content_of(real) for real in files.values()]
    live = [f"{folder}/cert.pem" for folder in file_trees.listed(f"{HOME}/live", avoided)]
    for path, real in file_trees.files(live[:MOST_LINEAGES], avoided):
        certificate = compared.content_of(real).strip()
        if certificate and any(certificate in content for content in contents):
            found.add(lineage_of(path))
    return sorted(found - {""})


def shared_files(lineage: str, avoided: Sequence[str]) -> list[str]:
    """Return a lineage's account, the hooks, and the credentials and scripts that it names."""
    sources = file_trees.files([settings(lineage), f"{HOME}/cli.ini"], avoided)
    words = {word for _, real in sources for word in compared.words_of(real)}
    accounts = (
        path
        for path, _ in file_trees.files([f"{HOME}/accounts"], avoided)
        if os.path.basename(os.path.dirname(path)) in words
    )
    named = (
        word
        for word in sorted(words)
        if compared.is_compared(word) and not lineage_of(word) and file_trees.is_file(word, avoided)
    )
    of_all = (path for path, _ in file_trees.files(_OF_ALL, avoided))
    return list(islice(dict.fromkeys([*accounts, *named, *of_all]), MOST_SHARED))


def compared_files(key_files: Iterable[str], avoided: Sequence[str]) -> list[str]:
    """Return the files in which hosts must be alike if each is to renew these certificates."""
    found = []
    for lineage in used_by(key_files, avoided):
        live = file_trees.listed(folders(lineage)[0], avoided)
        found += [*(path for path in live if path.endswith(".pem")), settings(lineage)]
        found += shared_files(lineage, avoided)
    return list(dict.fromkeys(found))
