"""What is published, each installed on its own: the debs, the rpm, the wheel and a git URL."""

import hashlib
import subprocess
import sys

import pytest

from tests.hosts import images
from tests.support.documents import ROOT

pytestmark = [pytest.mark.apps, pytest.mark.timeout(2400)]

APT = "DEBIAN_FRONTEND=noninteractive apt-get -qq --no-install-recommends"
KEPT = "/etc/holdfast/secrets/key /var/lib/holdfast/volume /var/lib/holdfast-bus/store"
STATES = r"dpkg-query --show --showformat '${Package} ${db:Status-Status}\n'"
JOINED = "/usr/local/lib/systemd/system/holdfast@.service"
REFUSAL = "is a place of a cluster"


def run(*argv, code=0, cwd=ROOT):
    done = subprocess.run(argv, cwd=cwd, input="", capture_output=True, text=True)
    assert done.returncode == code, f"{argv}\n{done.stdout}{done.stderr}"
    return done.stdout


def build(folder, *systems):
    run(sys.executable, "packaging/builder.py", "--out", folder, *systems)


@pytest.fixture(scope="module")
def built(tmp_path_factory):
    folder = tmp_path_factory.mktemp("packages")
    build(folder)
    return folder


@pytest.fixture
def system(tmp_path, built):
    """Copies a minimal Debian, and returns its shell, which has no network unless asked."""
    root, shared = tmp_path / "packaged", tmp_path / "shared"
    shared.mkdir()

    def shell(script, code=0, network=False):
        return run(
            *("systemd-nspawn", "--quiet", "--pipe", "--register=no", "--keep-unit", "--as-pid2"),
            *(f"--directory={root}", f"--bind-ro={built}:/mnt", f"--bind-ro={shared}"),
            *(() if network else ("--private-network",)),
            *("bash", "-ec", f"exec 2>&1; {script}"),
            code=code,
        )

    def make(suite):
        run("cp", "-a", images.minimal(suite=suite).with_name("root"), root)
        return shell

    yield make
    run("rm", "-rf", "--one-file-system", root)


def plant_data(shell):
    shell(f"for one in {KEPT}; do install -D /etc/hostname $one; done")


@pytest.mark.parametrize(("suite", "deb"), [("bookworm", "deb12"), ("trixie", "deb13")])
def test_a_deb_is_installed_upgraded_and_purged_without_a_network(system, suite, deb):
    shell = system(suite)
    shell(f"{APT} install man-db zsh fish bash-completion", network=True)
    shell(f"{APT} install --download-only /mnt/*{deb}*", network=True)
    wishes = f"$(dpkg-deb --field /mnt/*{deb}* Recommends Suggests | cut -d: -f2 | tr -d ,)"
    shell(f"{APT} install --simulate {wishes}")
    shell(f"{APT} install /mnt/*deb12*")
    shell(f"{APT} install --reinstall /mnt/*{deb}*")
    version = shell("env -i /usr/bin/holdfast --version").strip()
    assert shell("dpkg-query --show holdfast").split()[1] == f"{version}-1~{deb}"
    shell("setpriv --reuid=nobody holdfast --version")

    assert "--move-data" in shell("man holdfast")
    assert "holdfast rescue" in shell("setpriv --reuid=nobody holdfast manual disaster")
    assert "kinds/systemd" in shell("holdfast manual")
    assert "switchover" in shell("fish -c 'complete -C \"holdfast sw\"'")
    assert "_holdfast" in shell("zsh -c 'autoload compinit; compinit; echo $_comps[holdfast]'")
    assert "switchover" in shell(
        ". /usr/share/bash-completion/completions/holdfast; set +e; "
        "COMP_WORDS=(holdfast sw) COMP_CWORD=1; _holdfast; echo $COMPREPLY"
    )
    listed = "awk -F'\t' 'NR > 1 {print $4, $1}' /usr/share/doc/holdfast/wheels.tsv"
    found = shell("cd /usr/lib/holdfast/wheels; sha256sum *")
    assert sorted(shell(listed).split()) == sorted(found.split())

    shell("ln -sf /gone /opt/holdfast-releases/packaged/python")
    cure = shell("holdfast --version", code=2).partition("run as root: ")[2]
    shell(f"{cure}holdfast --version")

    plant_data(shell)
    shell(f"install -D /dev/null {JOINED}; {APT} purge --autoremove fish")  # it needs Python
    before = shell(STATES)
    assert REFUSAL in shell(f"{APT} purge --autoremove holdfast", code=100)
    assert REFUSAL in shell(f"{APT} remove python3", code=100)
    assert shell(STATES) == before
    shell(f"holdfast --version; rm {JOINED}")
    shell(f"{APT} purge --autoremove holdfast python3")
    shell(f"ls {KEPT}; [ ! -e /usr/lib/holdfast ]; [ ! -e /opt/holdfast-releases ]")


def test_the_scripts_of_the_rpm_work_under_debian_s_rpm(system, tmp_path):
    shell = system("bookworm")
    shell(f"{APT} install dnf rpm", network=True)
    python = tmp_path / "shared/python"
    run(
        *("micromamba", "create", "--yes", "--quiet", "--channel", "conda-forge"),
        *("--prefix", python, "python=3.12"),
    )
    shell(f"ln -s {python}/bin/python3.12 /usr/bin")
    assert "failed" not in shell("rpm --install --nodeps /mnt/*.rpm")
    assert "3.12" in shell("holdfast --version; /opt/holdfast-releases/packaged/python -V")
    plant_data(shell)
    shell(f"install -D /dev/null {JOINED}; rpm --reinstall --nodeps /mnt/*.rpm")
    assert "protected packages: holdfast" in shell("dnf --releasever=9 -y remove holdfast", code=1)
    assert REFUSAL in shell("rpm --erase holdfast", code=1)
    shell(f"rpm --verify --nodeps holdfast; holdfast --version; rm {JOINED}")
    shell("rpm --erase holdfast")
    shell(f"ls {KEPT}; [ ! -e /usr/lib/holdfast ]; [ ! -e /opt/holdfast-releases ]")


def test_a_second_build_gives_the_same_files(built, tmp_path):
    def digests(folder):
        return {one.name: hashlib.sha256(one.read_bytes()).digest() for one in folder.iterdir()}

    build(tmp_path)
    assert digests(tmp_path) == digests(built)
