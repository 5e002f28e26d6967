"""The arm64 deb on Debian for arm64, and there the unit tests of raw system calls.

QEMU translates each call for this machine's kernel. That tries the numbers and the layouts which
Holdfast uses on arm64, except for calls that QEMU lacks.
"""

import sys
from collections.abc import Callable, Iterator

import pytest

from holdfast.console.deploy.prerequisites import APT
from tests.support import runtime
from tests.support.cache import cached, run
from tests.support.debian import SUITE
from tests.support.documents import ROOT
from tests.system.apps import software

pytestmark = [pytest.mark.apps, pytest.mark.timeout(3000), pytest.mark.part(2)]
PACKAGES = ",".join([*APT["volumes"], "ca-certificates", "openssh-client", "procps"])
TOOLS = ("pytest", "pytest-asyncio", "pytest-timeout", "hypothesis", "pyroute2")
ENVIRONMENT = "/opt/holdfast-releases/packaged"
SYSTEM_CALLS = (
    "recovery/test_disk_reserve.py",
    "recovery/test_processes.py",
    "recovery/test_watchdog.py",
    "recovery/test_written_data.py",
    "shared/test_block_holders.py",
    "shared/test_pidfds.py",
    "shared/test_workload_logs.py",
    "storage_replication/test_blocks.py",
)
BEYOND_QEMU = {
    "storage_replication/test_blocks.py::test_what_rotted_under_the_cache": "it lacks preadv2",
}
"""Tests that cannot pass under the emulator, each with the reason."""
_ENTER = """
for one in proc sys dev; do mount --rbind "/$one" "$0/$one"; done
mount --bind -o ro "$1" "$0/mnt"
exec chroot "$0" env -i PATH=/usr/sbin:/usr/bin LANG=C.UTF-8 sh -ec "$2"
"""


@pytest.fixture(scope="module")
def shell(tmp_path_factory, emulator) -> Iterator[Callable[[str], str]]:
    """Runs a script without a network on a Debian with the package. The checkout is in /mnt."""
    with cached("arm64", SUITE, PACKAGES) as (folder, missing):
        if missing:
            options = ("--quiet", "--arch=arm64", "--variant=apt", f"--include={PACKAGES}")
            run("unshare", "--mount", "mmdebstrap", *options, SUITE, folder / "root")
    root = tmp_path_factory.mktemp("arm64") / "root"
    run("cp", "-a", folder / "root", root)
    deb = software.deb(root, runtime.archive("aarch64"))

    def inside(script: str) -> str:
        return run("unshare", "--mount", "--net", "sh", "-ec", _ENTER, root, ROOT, script)

    try:
        inside(f"apt-get install -y --no-install-recommends /{deb.name}")
        run(
            *(sys.executable, "-m", "pip", "install", "--quiet", "--no-compile"),
            *("--platform=manylinux_2_28_aarch64", "--platform=manylinux2014_aarch64"),
            *("--only-binary=:all:", f"--target={root}/tools"),
            *("--constraint", "constraints.txt", *TOOLS),
        )
        yield inside
    finally:
        run("rm", "-rf", "--one-file-system", root)


def test_the_deb_is_installed_and_its_programs_run(shell):
    assert shell("dpkg-query --show --showformat '${Architecture}' holdfast") == "arm64"
    shell(f"holdfast config check /mnt/docs/examples/web.toml; {ENVIRONMENT}/nats-server --version")


def test_raw_system_calls(shell):
    left_out = " ".join(f"--deselect 'tests/unit/{one}'" for one in BEYOND_QEMU)
    files = " ".join(f"tests/unit/{one}" for one in SYSTEM_CALLS)
    said = shell(
        f"cd /mnt; HYPOTHESIS_STORAGE_DIRECTORY=/tmp PYTHONPATH=/tools "
        f"$(realpath {ENVIRONMENT})/python -m pytest -q --tb=short -p no:cacheprovider "
        f"{left_out} {files}"
    )
    sys.stdout.write(said)
