"""The deb, the rpm and the apt repository, each on a system of its own."""

import filecmp
import subprocess
import sys

import pytest

from tests.support import builds, runtime
from tests.support.cache import run
from tests.system.apps import manual, software
from tests.system.packages.system import APT

pytestmark = [pytest.mark.apps, pytest.mark.timeout(2400)]

KEPT = "/etc/holdfast/secrets/key /var/lib/holdfast/volume /opt/holdfast-kinds/kind"
PLANT = f"for one in {KEPT}; do install -D -m 644 /etc/passwd $one; done"
GONE = f"ls {KEPT}; [ ! -e /usr/lib/holdfast ]; [ ! -e /opt/holdfast-releases ]"
STATES = r"dpkg-query --show --showformat '${Package} ${db:Status-Status}\n'"
JOINED = "/usr/local/lib/systemd/system/holdfast@.service"
REFUSAL = "is a place of a cluster"


def build(folder, *options):
    builder = (sys.executable, "packaging/builder.py", "--archive", runtime.archive())
    run(*builder, "--out", folder, *options)
    return folder


@pytest.fixture(scope="module")
def linted(tmp_path_factory):
    """Return a folder with the deb and the rpm, in which the linters have found nothing."""
    return build(tmp_path_factory.mktemp("packages"), "--lint")


@pytest.mark.parametrize("suite", ["bookworm", "trixie"])
def test_the_deb_is_installed_and_purged_without_a_network_or_python(new_system, deb, suite):
    system = new_system(suite)
    shell, file = system.run, system.share(deb)
    system.install(f"--download-only {file}")
    wishes = f"$(dpkg-deb --field {file} Recommends Suggests | cut -d: -f2 | tr -d ,)"
    shell(f"{APT} install --simulate {wishes}")
    shell(f"{APT} install {file}; ! command -v python3")
    assert shell("env -i /usr/bin/holdfast --version").strip() == builds.THIS
    assert "holdfast rescue" in system.run_as_user("holdfast manual disaster")
    assert "kinds/systemd" in shell("holdfast manual")

    shell("rm -r /opt/holdfast-releases/*")
    remedy = shell("holdfast --version", code=2).partition("run as root: ")[2]
    full = "mount -t tmpfs -o size=100m tmpfs /opt/holdfast-releases"
    assert "free space on that disk" in shell(f"{full}; {remedy}", code=1)
    shell(f"{remedy}holdfast --version")

    shell(f"{PLANT}; install -D /dev/null {JOINED}")
    before = shell(STATES)
    assert REFUSAL in shell(f"{APT} purge --autoremove holdfast", code=100)
    assert shell(STATES) == before
    shell(f"holdfast --version; rm {JOINED}; {APT} purge --autoremove holdfast; {GONE}")


def test_the_deb_has_a_manual_page_and_completions(new_system, deb):
    system = new_system()
    system.install(f"man-db zsh fish bash-completion {system.share(deb)}")
    assert "--move-data" in system.run("man holdfast")
    assert "switchover" in system.run("fish -c 'complete -C \"holdfast sw\"'")
    assert "_holdfast" in system.run("zsh -c 'autoload compinit; compinit; echo $_comps[holdfast]'")
    assert "switchover" in system.run(
        ". /usr/share/bash-completion/completions/holdfast; set +e; "
        "COMP_WORDS=(holdfast sw) COMP_CWORD=1; _holdfast; echo $COMPREPLY"
    )


@pytest.fixture
def publish(tmp_path):
    """Yield a function that adds a deb to a repository in a folder, signed with a new key."""
    (home := tmp_path / "gpg").mkdir(mode=0o700)
    signer, key = ("env", f"GNUPGHOME={home}"), "publisher@shop.test"
    run(*signer, "gpg", "--batch", "--passphrase=", "--quick-generate-key", key, "ed25519")
    tool = (sys.executable, "packaging/repository.py", "--key", key)
    yield lambda deb, folder: run(*signer, *tool, "--out", folder, deb)
    subprocess.run([*signer, "gpgconf", "--kill", "all"], check=True)


def test_the_repository_upgrades_1_1_0_and_its_python_stays(new_system, deb, publish):
    system = new_system()
    repository = system.shared / "apt"
    publish(software.deb_of_commit(builds.PREVIOUS_COMMIT), repository)
    # Only Holdfast's repository, whose URL is a folder here.
    steps = manual.block("packages.md", "signed-by").replace("URL", "file:/mnt/apt")
    system.run(
        f"cp /mnt/apt/holdfast.asc .; export DEBIAN_FRONTEND=noninteractive; "
        f'apt-get() {{ command apt-get -qq --no-install-recommends "$@"; }}; {steps}',
        network=True,
    )
    assert system.run("holdfast --version").strip() == builds.PREVIOUS
    previous = system.run("realpath /opt/holdfast-releases/packaged").strip()

    publish(deb, repository)
    update = f"{APT} --error-on=any update"
    signed = (repository / "InRelease").read_text()
    (repository / "InRelease").write_text(signed.replace("Label: Holdfast", "Label: Forged"))
    system.run(update, code=100, network=True)
    (repository / "InRelease").write_text(signed)
    system.run(f"{update}; {APT} install --autoremove holdfast", network=True)
    assert system.run("holdfast --version").strip() == builds.THIS

    autoremove = f"{APT} -o APT::AutoRemove::SuggestsImportant=false autoremove"
    assert system.run(f"{autoremove} >/dev/null; {previous}/holdfast --version").split() == [
        "1.1.0"
    ]
    system.run(f"rm -r $(dirname {previous}); dpkg-reconfigure holdfast; {autoremove}")
    system.run("holdfast --version; ! command -v python3")


def test_the_scripts_of_the_rpm_work_under_debian_s_rpm(new_system, linted):
    system = new_system("bookworm")
    shell, file = system.run, system.share(*linted.glob("*.rpm"))
    system.install("dnf rpm")
    assert "failed" not in shell(f"rpm --install --nodeps {file}")
    shell(f"{PLANT}; install -D /dev/null {JOINED}; rpm --reinstall --nodeps {file}")
    assert "protected packages: holdfast" in shell("dnf --releasever=9 -y remove holdfast", code=1)
    assert REFUSAL in shell("rpm --erase holdfast", code=1)
    shell(f"rpm --verify --nodeps holdfast; holdfast --version; rm {JOINED}")
    shell(f"rpm --erase holdfast; {GONE}")


def test_a_second_build_gives_the_same_packages(linted, tmp_path):
    names = [file.name for file in linted.iterdir()]
    assert len(names) == 2
    assert filecmp.cmpfiles(linted, build(tmp_path), names, shallow=False)[0] == names
