"""An ordinary user of a minimal Debian runs `holdfast demo` from the wheel, a git URL and the deb.

That system cannot see the checkout, and only apt has a network.
"""

import json
import platform
import shlex
import sys

import pytest

from tests.support.debian import SUITE
from tests.support.documents import ROOT
from tests.system.apps.test_package_files import APT, build, run
from tests.system.apps.test_package_files import system as system

pytestmark = pytest.mark.timeout(1200)


@pytest.fixture
def built(tmp_path):
    """The folder that the system has as /mnt."""
    folder = tmp_path / "built"
    folder.mkdir()
    return folder


@pytest.fixture
def shell(system):
    shell = system(SUITE)
    shell("useradd --create-home user")
    return shell


def as_user(script):
    return f"runuser --login user --command {shlex.quote(script)}"


def build_wheels(folder, *wanted):
    """Without constraints.txt, so that the dependencies are the versions that a user gets today."""
    pip = (sys.executable, "-m", "pip", "--python", "/usr/bin/python3")
    run(*pip, "wheel", "--wheel-dir", folder, *wanted)


def pip_install(shell, source):
    shell(as_user("python3 -m venv venv"))
    shell(as_user(f"venv/bin/pip install --no-index --find-links /mnt {source}"))


def check_demo(shell, command):
    output = shell(as_user(f"{command} demo --json"))
    assert json.loads(output.splitlines()[-1])["kept"], output
    # The demonstration can pass although a service that it does not need keeps crashing.
    shell("grep -rE -B20 '^(ModuleNotFound|Import)Error' /home/user/.demo/state", code=1)


def test_the_wheel(shell, built):
    build_wheels(built, ROOT)
    shell(f"{APT} install python3-venv", network=True)
    pip_install(shell, "/mnt/holdfast-*.whl")
    check_demo(shell, "venv/bin/holdfast")


def test_a_git_url(shell, built):
    """The URL gives the last commit, without uncommitted changes."""
    build_wheels(built, ROOT, "hatchling")
    next(built.glob("holdfast-*.whl")).unlink()
    run("git", "clone", "--bare", "--depth=1", ROOT.as_uri(), built / "holdfast.git")
    shell(f"{APT} install python3-venv git", network=True)
    shell(as_user("cp -r /mnt/holdfast.git ."))  # git refuses the repository of another user
    pip_install(shell, "git+file:///home/user/holdfast.git")
    check_demo(shell, "venv/bin/holdfast")


def test_the_deb(shell, built):
    build(built, f"deb{platform.freedesktop_os_release()['VERSION_ID']}")
    shell(f"{APT} install /mnt/*.deb", network=True)
    check_demo(shell, "holdfast")
