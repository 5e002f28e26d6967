"""What a suite needs of the machine: root, Debian packages and other programs."""

import os
import shutil
import subprocess
from pathlib import Path

from tests.suites.table import Suite

INSTALL_WITHIN = 1800
_NO_DATABASE = Path("/etc/postgresql-common/createcluster.d/holdfast.conf")


def missing_packages(names: list[str]) -> list[str]:
    """A program of the package's name counts too. Without dpkg, only the tests' skips can tell."""
    if not names or not shutil.which("dpkg-query"):
        return []
    query = ["dpkg-query", "--show", "--showformat=${Package} ${db:Status-Status}\n"]
    states = set(subprocess.check_output(query, text=True, timeout=60).splitlines())
    return [name for name in names if f"{name} installed" not in states and not shutil.which(name)]


def lacking(suite: Suite) -> str:
    """What this machine lacks for the suite, with the cure; "" if nothing."""
    needs = ["root"] if suite.root and os.geteuid() != 0 else []
    needs += [f"{name} on the PATH" for name in suite.programs if not shutil.which(name)]
    if packages := missing_packages(suite.packages):
        needs.append(f"`apt-get install {' '.join(packages)}`, which INSTALL=1 runs")
    return f"needs {' and '.join(needs)}" if needs else ""


def _install_packages(suite: Suite) -> None:
    """Raises SubprocessError or OSError."""
    packages = missing_packages(suite.packages)
    if not packages:
        return
    _run("apt-get -qq update")
    if "postgresql" in packages:  # its package would make a database and start it
        _NO_DATABASE.parent.mkdir(parents=True, exist_ok=True)
        _NO_DATABASE.write_text("create_main_cluster = false\n")
    _run(f"apt-get -qq install -y --no-install-recommends {' '.join(packages)} >/dev/null")


def install(suite: Suite) -> None:
    """Install the suite's packages and run its `setup`. Raises SubprocessError or OSError."""
    _install_packages(suite)
    for command in suite.setup:
        _run(command)


def _run(command: str) -> None:
    subprocess.run(
        ["bash", "-c", command],
        env=os.environ | {"DEBIAN_FRONTEND": "noninteractive"},
        stdin=subprocess.DEVNULL,
        timeout=INSTALL_WITHIN,
        check=True,
    )
