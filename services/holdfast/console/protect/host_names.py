"""Finds out whether a service names its data after the host, and whether it can keep that name."""

import contextlib
import mmap
import os
import re
import socket
import struct
from collections.abc import Iterable, Sequence
from dataclasses import replace
from itertools import islice

import psutil

from holdfast import structs
from holdfast.console.protect import processes
from holdfast.console.protect.draft import Found
from holdfast.kinds.systemd import host_name
from holdfast.kinds.systemd.section import SystemdResource
from holdfast.local import written

DEPTH, MOST_ENTRIES = 4, 50_000
_AT_SECURE = 23
_GO = b"\xff Go buildinf:"


def kept(found: Found, folders: Sequence[str]) -> tuple[Found, list[str]]:
    """The service with `host_name` if its data needs that, and why that would not work."""
    pids = [pid for one in found.members for pid in one.pids]
    name = _given(pids) or socket.gethostname()
    if found.contained or not (path := _named_after(name, folders)):
        return found, []
    if not any(map(_asks_the_library, pids)) or any(map(_ignores_preloads, pids)):
        return found, [
            f"{path} is named after this host, and the program cannot be given that name on another"
            f" node: write the name {name} into its settings on every node, then add"
            " `--any-host-name`"
        ]

    def named(unit: Found) -> Found:
        if not unit.pids or not isinstance(unit.service, SystemdResource):
            return unit
        return replace(unit, service=structs.replace(unit.service, host_name=name))

    companions = [named(one) for one in found.companions]
    return replace(named(found), companions=companions, named_after_host=path), []


def _named_after(host: str, folders: Sequence[str]) -> str:
    for folder in folders:
        deepest = folder.count("/") + DEPTH

        def enter(path: str, _: os.stat_result, deepest: int = deepest) -> bool:
            return path.count("/") < deepest

        for path in [
            folder,
            *(one for one, _ in islice(written.walk(enter, folder), MOST_ENTRIES)),
        ]:
            if written.is_named_after(host, os.path.basename(path)):
                return path
    return ""


def _given(pids: Iterable[int]) -> str:
    """The name that an earlier group has left the service with."""
    for pid in pids:
        with contextlib.suppress(psutil.Error):
            if name := psutil.Process(pid).environ().get(host_name.VARIABLE):
                return str(name)
    return ""


def _asks_the_library(pid: int) -> bool:
    """Static programs and those written in Go ask the kernel for the name themselves."""
    with contextlib.suppress(OSError, ValueError):
        program = f"/proc/{pid}/exe"
        libraries = list(filter(os.path.isfile, processes.libraries([pid])))
        others = [one for one in libraries if not re.search(r"/libc[.-]", one)]
        if libraries and not _contains(program, _GO):
            return any(_contains(one, b"gethostname\0") for one in (program, *others))
    return False


def _ignores_preloads(pid: int) -> bool:
    """Return whether the loader runs a program in secure mode, as with file capabilities."""
    with contextlib.suppress(OSError, struct.error), open(f"/proc/{pid}/auxv", "rb") as vector:
        return bool(dict(struct.iter_unpack("LL", vector.read())).get(_AT_SECURE))
    return False


def _contains(file: str, text: bytes) -> bool:
    with open(file, "rb") as opened, mmap.mmap(opened.fileno(), 0, prot=mmap.PROT_READ) as content:
        return content.find(text) >= 0
