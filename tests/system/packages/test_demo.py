"""An ordinary user runs `holdfast demo` from the wheel, a git URL and the deb."""

import json
import sys

import pytest

from tests.support import runtime
from tests.support.cache import run
from tests.support.documents import ROOT

pytestmark = [pytest.mark.apps, pytest.mark.timeout(1200), pytest.mark.part(2)]


def pip_install(system, source, *build_tools):
    """Install without constraints.txt, so with the versions that a user gets today."""
    run(sys.executable, "-m", "pip", "wheel", "--wheel-dir", system.shared, ROOT, *build_tools)
    run("cp", "-r", runtime.bare_python(), system.root / "opt/python")
    system.run("/opt/python/bin/python3 -m compileall -q -x /test/ /opt/python/lib")
    system.run_as_user("/opt/python/bin/python3 -m venv venv")
    system.run_as_user(f"venv/bin/pip install --no-index --find-links /mnt {source}")


def check_demo(system, command):
    output = system.run_as_user(f"{command} demo --json")
    assert json.loads(output.splitlines()[-1])["kept"], output
    # The demonstration can pass although a service that it does not need keeps crashing.
    system.run("grep -rE -B20 '^(ModuleNotFound|Import)Error' /home/user/.demo/state", code=1)


def test_the_wheel(new_system):
    system = new_system()
    pip_install(system, "/mnt/holdfast-*.whl")
    check_demo(system, "venv/bin/holdfast")


def test_a_git_url(new_system):
    """The URL gives the last commit, without uncommitted changes."""
    system = new_system()
    run("git", "clone", "--bare", "--depth=1", ROOT.as_uri(), system.shared / "holdfast.git")
    system.install("git")
    system.run_as_user("cp -r /mnt/holdfast.git .")  # git refuses the repository of another user
    pip_install(system, "git+file:///home/user/holdfast.git", "hatchling")
    check_demo(system, "venv/bin/holdfast")


def test_the_deb(new_system, deb):
    system = new_system()
    system.install(system.share(deb))
    check_demo(system, "holdfast")
