"""`python packaging/builder.py [--out FOLDER] [--for PROCESSOR]... [--lint] [SYSTEM...]`

It builds the debs and the rpm, which docs/design/packaging.md describes. Run it in the project's
environment, as any user.
"""

import argparse
import email
import gzip
import hashlib
import inspect
import itertools
import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
import zipfile
from collections.abc import Iterator
from email.utils import formatdate
from importlib import metadata
from pathlib import Path

from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from holdfast.console.deploy import packaged, prerequisites, remote

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent
SYSTEMS = ("deb12", "deb13", "el9")
PYTHONS = ("3.11", "3.12", "3.13", "3.14", "3.15")
PROCESSORS = {"x86_64": "amd64", "aarch64": "arm64"}
"""Each with Debian's name for it. Each package has the wheels for all: clusters may mix them."""
EXTRAS = ("host", "web", "snmp", "apprise")
WITHOUT_WHEEL = ("nkeys==",)
"""Published as source alone. They must be pure Python."""
UNNAMED = {"pysnmp": "BSD-2-Clause"}
"""Licences that a wheel has as a file, but does not name in its metadata."""
# RHEL 9 has the oldest glibc, 2.34. The first that fits is taken.
PLATFORMS = (*(f"manylinux_2_{minor}" for minor in range(34, 4, -1)), "manylinux2014")
LAST_RESORTS = {"3.15": ("manylinux_2_39",)}
"""Further platforms for a version of Python. orjson has no older one for 3.15."""
COMPLETIONS = {
    "bash": "bash-completion/completions/holdfast",
    "fish": "fish/vendor_completions.d/holdfast.fish",
    "zsh": "zsh/vendor-completions/_holdfast",
}
CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "holdfast-packages")
WITHIN = 900
Values = dict[str, str]
"""What stands for each @NAME@ in the templates."""


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("systems", nargs="*", metavar="SYSTEM", help=f"of {', '.join(SYSTEMS)}")
    parser.add_argument("--out", type=Path, default=ROOT / "dist", metavar="FOLDER")
    parser.add_argument("--lint", action="store_true", help="also run lintian and rpmlint")
    parser.add_argument(
        "--for", dest="processors", action="append", choices=PROCESSORS, help="default: this one"
    )
    arguments = parser.parse_args()
    processors = arguments.processors or [os.uname().machine]
    if processors[0] not in PROCESSORS:
        parser.error(f"there is no package for {processors[0]}; choose one with --for")
    systems = list(dict.fromkeys(arguments.systems or SYSTEMS))
    if unknown := set(systems) - set(SYSTEMS):
        parser.error(f"there is no package for {min(unknown)}; choose from {', '.join(SYSTEMS)}")
    require_programs(systems, arguments.lint)
    os.umask(0o022)
    arguments.out.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory() as room:
        common = Path(room, "common")
        add_wheels(common)
        add_installer(common)
        add_help(common)
        values = release_values()
        for system, processor in itertools.product(systems, dict.fromkeys(processors)):
            tree = shutil.copytree(common, Path(room, f"{system}-{processor}", "tree"))
            target = {"PROCESSOR": processor, "ARCHITECTURE": PROCESSORS[processor]}
            build = build_rpm if system == "el9" else build_deb
            package = build(tree, values | target | {"SYSTEM": system}, arguments.out.resolve())
            shutil.rmtree(tree.parent)
            if arguments.lint and processor == processors[0]:  # the others have the same files
                lint(package)
            sys.stdout.write(f"{package}\n")


def require_programs(systems: list[str], linters: bool) -> None:
    needed = {"git": "git"}
    if "el9" in systems:
        needed |= {"rpmbuild": "rpm"} | ({"rpmlint": "rpmlint"} if linters else {})
    if systems != ["el9"]:
        needed |= {"dpkg-deb": "dpkg"} | ({"lintian": "lintian"} if linters else {})
    if missing := [package for program, package in needed.items() if not shutil.which(program)]:
        sys.exit(f"programs are missing: run `apt-get install {' '.join(missing)}`")


def release_values() -> Values:
    """The last commit gives the packages their maintainer and their time."""
    maintainer, seconds = run("git", "log", "-1", "--format=%aN <%aE>%n%ct").splitlines()
    epoch = int(os.environ.setdefault("SOURCE_DATE_EPOCH", seconds))
    return {
        "VERSION": metadata.version("holdfast"),
        "MAINTAINER": maintainer,
        "DATE": formatdate(epoch).replace("-0000", "+0000"),
        "DAY": time.strftime("%a %b %d %Y", time.gmtime(epoch)),
    }


def add_wheels(tree: Path) -> None:
    folder = tree / "usr/lib/holdfast/wheels"
    # Without the times of the downloads: only later ones are set back to the commit's time.
    shutil.copytree(downloads(), folder, copy_function=shutil.copyfile)
    build_wheels(folder, ROOT)
    lines = ["wheel\tversion\tlicence\tSHA-256", *map(describe, sorted(folder.iterdir()))]
    write(tree / "usr/share/doc/holdfast/wheels.tsv", "\n".join([*lines, ""]))


def build_wheels(folder: Path, *sources: str | Path) -> None:
    """With hatchling's fixed time, so that a release's name does not change with every commit."""
    pip = ("env", "SOURCE_DATE_EPOCH=1580601600", sys.executable, "-m", "pip")
    run(*pip, "wheel", "--quiet", "--no-deps", "--no-cache-dir", "--wheel-dir", folder, *sources)


def downloads() -> Path:
    """Return a folder of the cache with the wheels of all dependencies, for all targets."""
    wanted = {target: pins(*target) for target in itertools.product(PYTHONS, PROCESSORS)}
    inputs = repr((wanted, PLATFORMS, LAST_RESORTS)).encode()
    folder = CACHE / hashlib.sha256(inputs).hexdigest()[:12]
    if not folder.exists():
        CACHE.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=CACHE) as room:
            sources = {one for one in min(wanted.items())[1] if one.startswith(WITHOUT_WHEEL)}
            build_wheels(Path(room, "wheels"), *sources)
            for (python, processor), pinned in wanted.items():
                platforms = (*PLATFORMS, *LAST_RESORTS.get(python, ()))
                run(
                    *(sys.executable, "-m", "pip", "download", "--quiet", "--no-deps"),
                    *(f"--platform={one}_{processor}" for one in platforms),
                    *(f"--python-version={python}", "--only-binary=:all:", f"--dest={room}/wheels"),
                    *(one for one in pinned if one not in sources),
                )
            if not folder.exists():  # another build may have been faster
                Path(room, "wheels").rename(folder)
    return folder


def pins(python: str, processor: str) -> list[str]:
    """What Holdfast needs under that Python. pip would answer for the Python that runs it."""
    lines = (ROOT / "constraints.txt").read_text().split()
    tested = {canonicalize_name(Requirement(line).name): line for line in lines}
    target = {"python_version": python, "python_full_version": f"{python}.0"}
    target["platform_machine"] = processor
    pending = [("holdfast", extra) for extra in EXTRAS]
    found: set[str] = set()
    while pending:
        parent, extra = pending.pop()
        for one in map(Requirement, metadata.requires(parent) or []):
            if one.marker is None or one.marker.evaluate(target | {"extra": extra}):
                if (name := canonicalize_name(one.name)) not in tested:
                    sys.exit(f"{parent} needs {name} in Python {python}: add it to constraints.txt")
                found.add(tested[name])
                pending += [(name, extra) for extra in one.extras or [""]]
    return sorted(found)


def describe(wheel: Path) -> str:
    with zipfile.ZipFile(wheel) as files:
        [name] = (one for one in files.namelist() if re.fullmatch(r"[^/]+-info/METADATA", one))
        fields = email.message_from_bytes(files.read(name))
    classes = [one for one in fields.get_all("Classifier", []) if one.startswith("License ::")]
    named = fields["License-Expression"] or fields["License"] or (classes or [""])[0]
    licence = named.partition("\n")[0].rpartition(" :: ")[2] or UNNAMED.get(fields["Name"])
    if not licence:
        sys.exit(f"{wheel.name} names no licence: read its files, and add it to UNNAMED")
    digest = hashlib.sha256(wheel.read_bytes()).hexdigest()
    return "\t".join((wheel.name, fields["Version"], licence, digest))


def add_installer(tree: Path) -> None:
    """Without any `__init__.py`: those import what the system's Python does not have."""
    folder = tree / "usr/lib/holdfast/installer"
    for module in (*remote.MODULES, packaged):
        write(folder / f"{module.__name__.replace('.', '/')}.py", inspect.getsource(module))
    write(folder / "__main__.py", f"from {packaged.__name__} import main\n\nmain()\n")


def add_help(tree: Path) -> None:
    share = tree / "usr/share"
    for shell, path in COMPLETIONS.items():
        write(share / path, run(sys.executable, "-m", "holdfast.console", "completion", shell))
    write(share / "man/man1/holdfast.1.gz", run(sys.executable, "-m", "docs.generate.man_page"))
    write(share / "doc/holdfast/changelog.gz", (ROOT / "CHANGELOG.md").read_text())


def dependencies(table: dict[str, list[str]], python: str) -> Values:
    return {
        "PYTHON": python,
        "DEPENDS": ", ".join([*table["python"], *table["volumes"]]),
        "FENCING": ", ".join(table["fencing"]),
    }


def build_deb(tree: Path, values: Values, out: Path) -> Path:
    values = values | dependencies(prerequisites.APT, "/usr/bin/python3")
    for template, path in {
        "launcher": "usr/bin/holdfast",
        "copyright": "usr/share/doc/holdfast/copyright",
        "deb/changelog": "usr/share/doc/holdfast/changelog.Debian.gz",
        "deb/lintian-overrides": "usr/share/lintian/overrides/holdfast",
    }.items():
        write(tree / path, fill(template, values))
    files = {one.relative_to(tree): one.read_bytes() for one in files_of(tree)}
    values["SIZE"] = str(sum(len(content) // 1024 + 1 for content in files.values()))
    sums = (f"{hashlib.md5(content).hexdigest()}  {name}\n" for name, content in files.items())
    write(tree / "DEBIAN/md5sums", "".join(sums))
    for name in ("control", "postinst", "prerm", "triggers"):
        write(tree / "DEBIAN" / name, fill(f"deb/{name}", values))
    file = f"holdfast_{values['VERSION']}-1~{values['SYSTEM']}_{values['ARCHITECTURE']}.deb"
    package = out / file
    # Wheels are compressed already.
    run("dpkg-deb", "--root-owner-group", "-Zgzip", "-z1", "--build", tree, package)
    return package


def build_rpm(tree: Path, values: Values, out: Path) -> Path:
    values = values | dependencies(prerequisites.DNF, "/usr/bin/python3.12") | {"TREE": str(tree)}
    write(tree / "usr/bin/holdfast", fill("launcher", values))
    write(tree / "usr/share/licenses/holdfast/copyright", fill("copyright", values))
    write(tree / "usr/share/licenses/holdfast/LICENSE", (ROOT / "LICENSE").read_text())
    (tree / "usr/share/zsh/vendor-completions").rename(tree / "usr/share/zsh/site-functions")
    top = tree.with_name("rpmbuild")
    write(top / "holdfast.spec", fill("rpm/holdfast.spec", values))
    target = f"--target={values['PROCESSOR']}"
    run("rpmbuild", "-bb", target, f"--define=_topdir {top}", top / "holdfast.spec")
    [built] = top.glob("RPMS/*/*.rpm")
    return Path(shutil.copy(built, out))


def lint(package: Path) -> None:
    if package.suffix == ".deb":
        run("lintian", "--display-info", "--fail-on=error,warning,info", package)
    else:
        run("rpmlint", "--strict", "--config", HERE / "rpm/rpmlint.toml", package)


def files_of(tree: Path) -> Iterator[Path]:
    return (one for one in sorted(tree.rglob("*")) if one.is_file())


def fill(template: str, values: Values) -> str:
    return re.sub(r"@([A-Z]+)@", lambda name: values[name[1]], (HERE / template).read_text())


def write(path: Path, text: str) -> None:
    """Write a file. It is compressed if its name says so, and executable if it is a script."""
    path.parent.mkdir(parents=True, exist_ok=True)
    content = text.encode()
    if path.suffix == ".gz":
        content = gzip.compress(content, compresslevel=9, mtime=0)  # Debian's policy demands 9
    path.write_bytes(content)
    path.chmod(0o755 if text.startswith("#!") else 0o644)


def run(*argv: str | Path) -> str:
    done = subprocess.run(
        argv, cwd=ROOT, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=WITHIN
    )
    if done.returncode:
        sys.exit(f"`{' '.join(map(str, argv[:6]))}` failed:\n{done.stdout}{done.stderr}")
    return done.stdout


if __name__ == "__main__":
    main()
