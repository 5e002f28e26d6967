"""`python packaging/runtime.py [--out FOLDER] [--for PROCESSOR]...`

It builds the runtime archive: Python, Holdfast and all that they need, for any folder of any
supported system. docs/design/packaging.md describes it.
"""

import argparse
import gzip
import json
import os
import re
import shutil
import sys
import tarfile
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import compiler
import interpreter
import libraries
from interpreter import HOST, PLATFORMS, STDLIB
from libraries import SITE
from tools import CACHE, HERE, ROOT, cached, run

SHARED_LIBRARIES = {
    "bzip2": "libbz2.so.1.0",
    "libexpat": "libexpat.so.1",
    "libffi": "libffi.so.8",
    "libgcc": "libgcc_s.so.1",
    "liblzma": "liblzma.so.5",
    "libmpdec": "libmpdec.so.4",
    "libuuid": "libuuid.so.1",
    "libzlib": "libz.so.1",
    "openssl": "libcrypto.so.3 libssl.so.3",
    "zstd": "libzstd.so.1",
}
"""What the runtime takes from each package of python.lock, besides Python."""
UNUSED = (
    *("__pycache__", "site-packages", "ensurepip", "venv", "config-3.*", "*.orig", "test"),
    *("idlelib", "tkinter", "turtle*", "curses", "sqlite3", "_tkinter.*", "_curses*", "_sqlite3.*"),
    *("readline.*", "_test*", "_ctypes_test.*", "_xxtestfuzz.*", "xxlimited*", "xxsubtype.*"),
)
"""The parts of the standard library that are left out."""
OF_THE_SYSTEM = re.compile(r"lib(c|m|dl|rt|util|pthread|stdc\+\+)\.so\.\d|ld-linux.*")
"""glibc, and the library of C++, which apt and dnf need themselves."""
INVENTORY = "share/holdfast/runtime.tsv"
MTIME = 1580601600
"""The time of every file, so that the archive changes only with their content."""
# Both a shell script and a Python program, since `#!` cannot name a path relative to the file.
SCRIPT = """\
#!/bin/sh
''':'
script=$(command -p readlink -f -- "$0") || exit
exec "${{script%/*}}/python" -I "$script" "$@"
'''
import sys

from {module} import {function}

sys.exit({function}())
"""


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--out", type=Path, default=ROOT / "dist", metavar="FOLDER")
    parser.add_argument(
        "--for", dest="processors", action="append", choices=PLATFORMS, help="default: this one"
    )
    arguments = parser.parse_args()
    for processor in arguments.processors or [HOST]:
        sys.stdout.write(f"{build(processor, arguments.out)}\n")


def build(processor: str, out: Path) -> Path:
    """Write the archive: the cached layer, then Holdfast's. gzip reads the two as one stream."""
    if HOST not in PLATFORMS:
        sys.exit(f"the runtime cannot be built on {HOST}: use {' or '.join(PLATFORMS)}")
    project = libraries.read_project()
    steps = [Path(one.__file__ or "") for one in (compiler, interpreter, libraries)]
    inputs = [*steps, HERE / "runtime.py", interpreter.LOCK, ROOT / "constraints.txt"]
    base = cached(
        f"base-{processor}",
        [*inputs, *libraries.list_requirements()],
        lambda folder: _build_base(folder / "layer.gz", processor),
    )
    out.mkdir(parents=True, exist_ok=True)
    archive = out / f"holdfast-{project['version']}-{processor}.tar.gz"
    with tempfile.TemporaryDirectory(dir=out, prefix=".") as room:
        tree = Path(room, "tree").resolve()
        libraries.add_holdfast(tree, tree.parent)
        (tree / "bin").mkdir()
        for name, target in project["scripts"].items():
            module, function = target.split(":")
            (tree / "bin" / name).write_text(SCRIPT.format(module=module, function=function))
            (tree / "bin" / name).chmod(0o755)
        _compile_bytecode(tree)
        partial = Path(shutil.copyfile(base / "layer.gz", Path(room, "archive")))
        _append_layer(partial, tree, last=True)
        partial.replace(archive)
    return archive


def _build_base(layer: Path, processor: str) -> None:
    """Build everything but Holdfast. orjson takes longest, so it is compiled meanwhile."""
    with tempfile.TemporaryDirectory() as room, ThreadPoolExecutor() as pool:
        compiling = pool.submit(compiler.build_orjson, processor)
        tree = Path(room, "tree")
        rows = _add_python(tree, interpreter.fetch(processor))
        rows += libraries.add_dependencies(tree, processor, Path(room, "wheels"))
        _compile_bytecode(tree)
        orjson = compiling.result()
        shutil.copytree(orjson / "site-packages", tree / SITE, dirs_exist_ok=True)
        _compile_bytecode(tree, f"{SITE}/orjson")
        rows += [libraries.describe(*orjson.glob("*.tar.gz"), *orjson.glob("*/*.dist-info"))]
        rows = ["name\tversion\tlicence\tSHA-256", *sorted(rows, key=str.lower), ""]
        (tree / INVENTORY).write_text("\n".join(rows))
        # Not the wheels: strip can damage a library that patchelf has changed.
        built = [tree / "bin/python", *tree.glob("lib/*.so*"), *tree.glob(f"{STDLIB}/*/*.so")]
        run(compiler.find_tool("strip", processor), "--strip-unneeded", *built)
        _check_programs(tree, processor)
        _append_layer(layer, tree, last=False)


def _add_python(tree: Path, python: Path) -> list[str]:
    """Copy what Holdfast needs of Python, and return a row of the inventory for each package."""
    shutil.copytree(python / STDLIB, tree / STDLIB, ignore=shutil.ignore_patterns(*UNUSED))
    (tree / "bin").mkdir()
    # No `python3`: fence agents get this folder first on their path, and need the system's.
    shutil.copy(python / "bin/python", tree / "bin/python")
    for name in " ".join(SHARED_LIBRARIES.values()).split():
        shutil.copy(python / "lib" / name, tree / "lib")
    # As in any virtual environment, Python then ignores the packages in a user's home folder.
    (tree / "pyvenv.cfg").write_text("include-system-site-packages = false\n")
    rows = []
    for path in python.glob("conda-meta/*.json"):
        record = json.loads(path.read_text())
        if (name := record["name"]) in {"python", *SHARED_LIBRARIES}:
            rows.append("\t".join(record[key] for key in ("name", "version", "license", "sha256")))
            notices = python / ("share/licenses" if name == "libgcc" else f"licenses/{name}")
            shutil.copytree(notices, tree / "share/holdfast/licenses" / name)
    return rows


def _compile_bytecode(tree: Path, folder: str = "lib") -> None:
    """Write bytecode that Python checks by the source's hash, since a copy may get other times."""
    options = ("-q", "--invalidation-mode=checked-hash", "-s", tree)
    run(interpreter.fetch() / "bin/python", "-BI", "-m", "compileall", *options, tree / folder)


def _check_programs(tree: Path, processor: str) -> None:
    """Refuse a program that needs more than an old glibc, or that names a path of the build."""
    files = [one for one in tree.rglob("*") if one.is_file()]
    bundled, readelf = {one.name for one in files}, compiler.find_tool("readelf", processor)
    for path in files:
        content, name = path.read_bytes(), path.relative_to(tree)
        if any(os.fsencode(one) in content for one in (CACHE, tree)):
            sys.exit(f"{name} names a folder of this build")
        if not content.startswith(b"\x7fELF"):
            continue
        headers = run(readelf, "--wide", "--dynamic", "--version-info", path, LC_ALL="C")
        needed = set(re.findall(r"\(NEEDED\).*\[(.*)\]", headers)) - bundled
        minors = map(int, re.findall(r"Name: GLIBC_2\.(\d+)", headers))
        searched = ":".join(re.findall(r"\(R(?:UN)?PATH\).*\[(.*)\]", headers)).split(":")
        problems = [
            *(f"needs {one}" for one in needed if not OF_THE_SYSTEM.fullmatch(one)),
            *(f"needs glibc 2.{one}" for one in minors if one > libraries.GLIBC_MINOR),
            *(f"looks for libraries in {one}" for one in searched if one and one[0] != "$"),
        ]
        if problems:
            sys.exit(f"{name} {problems[0]}, which the runtime cannot rely on")


def _append_layer(archive: Path, tree: Path, *, last: bool) -> None:
    with archive.open("ab") as file, gzip.GzipFile("", "wb", 6, file, mtime=0) as stream:
        for path in sorted(tree.rglob("*")):
            entry = tarfile.TarInfo(str(path.relative_to(tree)))
            content = b"" if path.is_dir() else path.read_bytes()
            entry.type = tarfile.DIRTYPE if path.is_dir() else tarfile.REGTYPE
            entry.mode = 0o755 if path.stat().st_mode & 0o100 else 0o644
            entry.size, entry.mtime = len(content), MTIME
            padding = bytes(-len(content) % tarfile.BLOCKSIZE)
            stream.write(entry.tobuf(tarfile.GNU_FORMAT) + content + padding)
        if last:
            stream.write(bytes(2 * tarfile.BLOCKSIZE))


if __name__ == "__main__":
    main()
