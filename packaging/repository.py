"""`python packaging/repository.py --key KEY [--out FOLDER] DEB...`

It adds the debs to an apt repository in a folder, for any web server to serve, and signs it with
that key of the user's GnuPG. The debs that the folder already has stay available.
"""

import argparse
import filecmp
import shutil
import sys
import tempfile
from pathlib import Path

from tools import ROOT, run

PROGRAMS = {"apt-ftparchive": "apt-utils", "gpg": "gpg gpg-agent"}
FIELDS = {"Origin": "Holdfast", "Label": "Holdfast"}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("debs", nargs="+", type=Path, metavar="DEB")
    parser.add_argument("--key", required=True, help="the fingerprint of a secret key")
    parser.add_argument("--out", type=Path, default=ROOT / "dist/apt", metavar="FOLDER")
    arguments = parser.parse_args()
    if missing := [package for program, package in PROGRAMS.items() if not shutil.which(program)]:
        sys.exit(f"programs are missing: run `apt-get install {' '.join(missing)}`")
    run("gpg", "--list-secret-keys", "--", arguments.key)
    out = arguments.out.resolve()
    for deb in arguments.debs:
        if not deb.is_file():
            sys.exit(f"{deb} is missing: run `make packages`")
        if (out / deb.name).exists() and not filecmp.cmp(deb, out / deb.name, shallow=False):
            sys.exit(f"{out} has another {deb.name}: raise the version, or delete that file")
    out.mkdir(parents=True, exist_ok=True)
    for deb in arguments.debs:
        shutil.copyfile(deb, out / deb.name)
    write_index(out, arguments.key)
    sys.stdout.write(f"{out}\n")


def write_index(out: Path, key: str) -> None:
    """Replace the list of packages and its signature, but only once the signing has succeeded."""
    with tempfile.TemporaryDirectory() as name:
        room = Path(name)
        (room / "Packages").write_text(run("apt-ftparchive", "packages", ".", folder=out))
        options = (f"-oAPT::FTPArchive::Release::{field}={text}" for field, text in FIELDS.items())
        (room / "Release").write_text(run("apt-ftparchive", *options, "release", room))
        sign = ("gpg", "--local-user", key, "--digest-algo=SHA512", "--clearsign")
        run(*sign, "--output", room / "InRelease", room / "Release")
        (room / "holdfast.asc").write_text(run("gpg", "--export", "--armor", "--", key))
        for file in ("holdfast.asc", "Packages", "InRelease"):
            shutil.copyfile(room / file, out / file)


if __name__ == "__main__":
    main()
