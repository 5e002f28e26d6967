"""Reads at which ports nginx and HAProxy speak HTTP. At others they pass any bytes on.

What is not understood counts as unknown.
"""

import contextlib
import glob
import os
import re
from collections.abc import Callable, Iterable, Iterator
from itertools import islice, pairwise
from pathlib import Path

MOST_FILES, MOST_BYTES, MOST_LINKS = 1000, 1 << 20, 8
_NGINX_WORD = re.compile(
    r"""#[^\n]*|"(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*'|[{};]|(?:\\.|\$\{\w*\}|[^\s{;])+""", re.DOTALL
)
_PORTS = re.compile(r"(?:^|:)([0-9]{1,5})(?:-([0-9]{1,5}))?$")
_HAPROXY_SECTIONS = ("defaults", "frontend", "listen")
_HAPROXY_OTHERS = ("global", "backend", "peers", "log-forward", "ring", "resolvers", "mailers")


def http_ports(program: str, pid: int) -> set[int]:
    """Return the HTTP ports in a proxy's configuration; none for another program."""
    with contextlib.suppress(OSError, ValueError, RecursionError):
        if program == "nginx":
            return _of_running_nginx(pid)
        if program == "haproxy":
            return _of_running_haproxy(pid)
    return set()


def of_nginx(text: str, included: Callable[[str], Iterable[str]]) -> set[int]:
    """Return the ports of `http` blocks. `included` gives the texts that a pattern names. Pure."""
    blocks, http, others = list[str](), set[int](), set[int]()

    def read(text: str) -> None:
        words = list[str]()
        for word in _NGINX_WORD.findall(text):
            if word not in ("{", "}", ";"):
                words += [] if word.startswith("#") else [word.strip("\"'")]
                continue
            match word, words:
                case "{", _:
                    blocks.append(words[0] if words else "")
                case "}", _:
                    del blocks[-1:]
                case ";", ["include", pattern]:
                    for more in included(pattern):
                        read(more)
                case ";", ["listen", address, *_]:
                    (http if blocks == ["http", "server"] else others).update(_ports(address))
            words = []

    read(text)
    return set() if blocks else http - others


def of_haproxy(text: str) -> set[int]:
    """Return the ports of the proxies with `mode http`. Pure."""
    default, proxy = {"mode": "tcp"}, dict[str, str]()
    bound = list[tuple[str, dict[str, str]]]()
    for line in text.splitlines():
        match line.partition("#")[0].split():
            case [".if", *_]:
                return set()
            case [section, *names] if section in _HAPROXY_SECTIONS:
                inherits = section != "defaults" and "from" not in names
                proxy = dict(default) if inherits else {}
                default = proxy if section == "defaults" else default
            case [section, *_] if section in _HAPROXY_OTHERS:
                proxy = {}
            case ["mode", mode]:
                proxy["mode"] = mode
            case ["bind", addresses, *_]:
                bound += [(address, proxy) for address in addresses.split(",")]
    ports = [(port, owner.get("mode")) for address, owner in bound for port in _ports(address)]
    return {port for port, _ in ports} - {port for port, mode in ports if mode != "http"}


def _ports(address: str) -> range:
    found = _PORTS.search(address)
    return range(int(found[1]), int(found[2] or found[1]) + 1) if found else range(0)


def _of_running_nginx(pid: int) -> set[int]:
    # The master's title has its arguments, and a worker's has none.
    if b"master process" not in Path(f"/proc/{pid}/cmdline").read_bytes():
        pid = int(Path(f"/proc/{pid}/stat").read_bytes().rpartition(b") ")[2].split()[1])
    options = dict(pairwise(_arguments(pid)))
    packaged = os.readlink(f"/proc/{pid}/exe").startswith("/usr/sbin/nginx") and "-p" not in options
    main = os.path.join(
        options.get("-p", ""), options.get("-c", "/etc/nginx/nginx.conf" * packaged)
    )
    if options.get("master") != "process" or not os.path.isabs(main):
        return set()
    budget = iter(range(MOST_FILES))

    def included(pattern: str) -> Iterator[str]:
        for text in _texts(pid, os.path.join(os.path.dirname(main), pattern)):
            if next(budget, None) is None:
                raise ValueError("the configuration includes too many files")
            yield text

    return of_nginx("".join(included(main)), included)


def _of_running_haproxy(pid: int) -> set[int]:
    given = [path for option, path in pairwise(_arguments(pid)) if option == "-f"]
    paths = [os.path.join(os.readlink(f"/proc/{pid}/cwd"), path) for path in given]
    patterns = (pattern for path in paths for pattern in (path, f"{path}/*.cfg"))
    return of_haproxy("\n".join(text for pattern in patterns for text in _texts(pid, pattern)))


def _arguments(pid: int) -> list[str]:
    return os.fsdecode(Path(f"/proc/{pid}/cmdline").read_bytes()).replace("\0", " ").split()


def _texts(pid: int, pattern: str) -> Iterator[str]:
    """Yield the text of each file that a pattern names for a process, also in a container."""
    root = f"/proc/{pid}/root"
    for found in sorted(islice(glob.iglob(root + pattern), MOST_FILES)):
        file = found
        for _ in range(MOST_LINKS):  # the kernel would follow an absolute link from our own root
            if os.path.islink(file):
                target = os.readlink(file)
                file = (root if os.path.isabs(target) else f"{os.path.dirname(file)}/") + target
        if os.path.isfile(file):
            with open(file, encoding="utf-8", errors="replace") as opened:
                yield opened.read(MOST_BYTES)
