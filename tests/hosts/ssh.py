"""The keys with which a test and its operator log in to the hosts."""

import shutil
import subprocess
from pathlib import Path


def ssh_folder(folder: Path) -> Path:
    """Return the folder with the test's keys, and with an `ssh` that knows no others."""
    keys = folder / "ssh"
    if keys.exists():
        return keys
    keys.mkdir()
    for name in ("host", "user"):
        made = ["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", keys / name]
        subprocess.run(made, check=True, timeout=60)
    (keys / "known").write_text(f"* {(keys / 'host.pub').read_text()}")
    (keys / "config").write_text(
        f"IdentityFile {keys}/user\nIdentityAgent none\nUserKnownHostsFile {keys}/known\n"
        "KexAlgorithms curve25519-sha256\n"
    )
    (keys / "ssh").write_text(f'#!/bin/sh\nexec {shutil.which("ssh")} -F {keys}/config "$@"\n')
    (keys / "ssh").chmod(0o755)
    return keys
