"""`python packaging/builder.py [--out FOLDER] [--for PROCESSOR]... [--lint] [deb] [rpm]`

It builds the runtime archives, and the deb and the rpm around them, which
docs/design/packaging.md describes. Run it in the project's environment, as any user.
"""

import argparse
import gzip
import hashlib
import itertools
import os
import re
import shutil
import sys
import tarfile
import tempfile
import time
from collections.abc import Iterator
from email.utils import formatdate
from pathlib import Path

import runtime
from holdfast.console.deploy import archives, prerequisites, unpacking
from holdfast.console.deploy.machine import PACKAGED_ARCHIVES, RELEASES, UNITS
from holdfast.local import disk_reserve
from interpreter import HOST
from tools import HERE, ROOT, run

FORMATS = ("deb", "rpm")
ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}
"""Debian's name for each processor."""
COMPLETIONS = {
    "bash": "bash-completion/completions/holdfast",
    "fish": "fish/vendor_completions.d/holdfast.fish",
    "zsh": "zsh/vendor-completions/_holdfast",
}
Values = dict[str, str]
"""What stands for each @NAME@ in the templates."""


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("formats", nargs="*", choices=FORMATS, help="default: both")
    parser.add_argument("--out", type=Path, default=ROOT / "dist", metavar="FOLDER")
    parser.add_argument("--lint", action="store_true", help="also run lintian and rpmlint")
    source = parser.add_mutually_exclusive_group()
    source.add_argument("--archive", type=Path, help="package this one, and build none")
    source.add_argument(
        "--for",
        dest="processors",
        action="append",
        choices=ARCHITECTURES,
        help="default: this one; each package gets the archives of all that are named",
    )
    arguments = parser.parse_args()
    processors = list(dict.fromkeys(arguments.processors or [HOST]))
    given = [arguments.archive] if arguments.archive else []
    formats = list(dict.fromkeys(arguments.formats or FORMATS))
    require_programs(formats, arguments.lint)
    os.umask(0o022)
    out, values = arguments.out.resolve(), release_values()
    with tempfile.TemporaryDirectory() as room:
        common = Path(room, "common")
        folder = common / PACKAGED_ARCHIVES.relative_to("/")
        folder.mkdir(parents=True)
        out.mkdir(parents=True, exist_ok=True)
        for file in given or (runtime.build(processor, out) for processor in processors):
            shutil.copyfile(file, folder / file.name)
        add_help(common)
        contained = list(archives.read(folder).archives.values())
        for name, archive in itertools.product(formats, contained):
            tree = shutil.copytree(common, Path(room, "build", "tree"))
            add_scripts(tree, archive)
            target = {"VERSION": archive.version, "PROCESSOR": archive.processor}
            package = (build_rpm if name == "rpm" else build_deb)(tree, values | target, out)
            shutil.rmtree(tree.parent)
            if arguments.lint and archive is contained[-1]:  # the others are alike
                lint(package)
            sys.stdout.write(f"{package}\n")


def require_programs(formats: list[str], linters: bool) -> None:
    needed = {"git": "git"}
    if "rpm" in formats:
        needed |= {"rpmbuild": "rpm"} | ({"rpmlint": "rpmlint"} if linters else {})
    if "deb" in formats:
        needed |= {"dpkg-deb": "dpkg"} | ({"lintian": "lintian"} if linters else {})
    if missing := [package for program, package in needed.items() if not shutil.which(program)]:
        sys.exit(f"programs are missing: run `apt-get install {' '.join(missing)}`")


def release_values() -> Values:
    """The last commit gives the packages their maintainer and their time."""
    maintainer, seconds = run("git", "log", "-1", "--format=%aN <%aE>%n%ct").splitlines()
    epoch = int(os.environ.setdefault("SOURCE_DATE_EPOCH", seconds))
    return {
        "MAINTAINER": maintainer,
        "DATE": formatdate(epoch).replace("-0000", "+0000"),
        "DAY": time.strftime("%a %b %d %Y", time.gmtime(epoch)),
    }


def add_scripts(tree: Path, archive: archives.Archive) -> None:
    """Add the files that depend on the archive which this package's machine runs."""
    values = {
        "RELEASE": str(RELEASES / archive.release),
        "ARCHIVE": str(PACKAGED_ARCHIVES / archive.path.name),
        "UNPACK": unpacking.unpack_command(archive),
        "ROOM": str(unpacking.GROWTH * archive.size),
        "RESERVEPERCENT": str(disk_reserve.RESERVE_PERCENT),
        "MAXRESERVE": str(disk_reserve.MAX_RESERVE),
        "UNITS": str(UNITS),
    }
    write(tree / "usr/bin/holdfast", fill("launcher", values))
    write(tree / "usr/lib/holdfast/setup", fill("setup", values))
    with tarfile.open(archive.path) as files:
        inventory = files.extractfile(runtime.INVENTORY)
        assert inventory is not None
        write(tree / "usr/share/doc/holdfast/runtime.tsv", inventory.read().decode())


def add_help(tree: Path) -> None:
    share = tree / "usr/share"
    for shell, path in COMPLETIONS.items():
        write(share / path, run(sys.executable, "-m", "holdfast.console", "completion", shell))
    write(share / "man/man1/holdfast.1.gz", run(sys.executable, "-m", "docs.generate.man_page"))
    write(share / "doc/holdfast/changelog.gz", (ROOT / "CHANGELOG.md").read_text())


def dependencies(table: dict[str, list[str]]) -> Values:
    return {"DEPENDS": ", ".join(table["volumes"]), "FENCING": ", ".join(table["fencing"])}


def build_deb(tree: Path, values: Values, out: Path) -> Path:
    values = values | dependencies(prerequisites.APT)
    values["ARCHITECTURE"] = ARCHITECTURES[values["PROCESSOR"]]
    for template, path in {
        "copyright": "usr/share/doc/holdfast/copyright",
        "deb/changelog": "usr/share/doc/holdfast/changelog.Debian.gz",
        "deb/lintian-overrides": "usr/share/lintian/overrides/holdfast",
    }.items():
        write(tree / path, fill(template, values))
    files = {one.relative_to(tree): one.read_bytes() for one in files_of(tree)}
    values["SIZE"] = str(sum(len(content) // 1024 + 1 for content in files.values()))
    sums = (f"{hashlib.md5(content).hexdigest()}  {name}\n" for name, content in files.items())
    write(tree / "DEBIAN/md5sums", "".join(sums))
    for name in ("control", "postinst", "prerm"):
        write(tree / "DEBIAN" / name, fill(f"deb/{name}", values))
    package = out / f"holdfast_{values['VERSION']}-1_{values['ARCHITECTURE']}.deb"
    # The archives are compressed already.
    run("dpkg-deb", "--root-owner-group", "-Zgzip", "-z1", "--build", tree, package)
    return package


def build_rpm(tree: Path, values: Values, out: Path) -> Path:
    values = values | dependencies(prerequisites.DNF) | {"TREE": str(tree)}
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


if __name__ == "__main__":
    main()
