"""Which environment a place gets from a package, and which of the system's packages."""

import hashlib
import os
import shlex
import sys
import tracemalloc
import zipfile
from importlib.metadata import version

import pytest

from holdfast.console.deploy import drivers, prerequisites, releases, wheels
from holdfast.console.deploy.bundle import parsed
from holdfast.console.deploy.drivers import Place, Systemd
from holdfast.console.deploy.machine import RELEASES, Failed
from holdfast.console.deploy.remote import Remote
from holdfast.console.deploy.steps import Found
from holdfast.errors import HoldfastError
from tests.support.documents import DOCS

OURS = version("holdfast")
COMPILED = {one: f"msgspec-1-cp{one}-cp{one}-manylinux_x86_64.whl" for one in ("311", "313")}
STABLE = "psutil-7-cp36-abi3-manylinux_x86_64.whl"
WEB = parsed((DOCS / "examples/web.toml").read_text())


@pytest.fixture
def packaged(tmp_path, monkeypatch):
    """The wheels of a package that is installed on this machine."""
    zipfile.ZipFile(tmp_path / f"holdfast-{OURS}-py3-none-any.whl", "w").close()
    for name in (*COMPILED.values(), STABLE):
        (tmp_path / name).write_text(name)
    for module in (drivers, prerequisites):
        monkeypatch.setattr(module, "PACKAGED_WHEELS", tmp_path)
    return tmp_path


class Steps:
    def __init__(self):
        self.installed = None

    async def run(self, step, *arguments):
        assert step is releases.require_python

    async def send(self, paths, *_arguments, **_options):
        self.installed = {path.name for path in paths}


async def provided(driver, runs, python, *, state="", upgrade=False, processor="x86_64", host=True):
    """The environment's name, and the wheels that were sent."""
    path = [str(RELEASES / runs)] if runs else []
    found = Found(
        text="a file" if runs else "",
        environment="" if state == "broken" or not runs else path[0],
        running=[],
        releases=[runs] if runs and state != "broken" else [],
        broken=path if state == "broken" else [],
        other_python=path if state == "other_python" else [],
        python=python,
        processor=processor,
    )
    place = Place("alpha", Steps(), found)
    await driver.require(place, upgrade=upgrade)
    environment = await driver.provide(place, upgrade=upgrade, host=host)
    return environment.removeprefix(f"{RELEASES}/"), place.remote.installed


async def test_a_blank_place_gets_the_wheels_for_its_own_python(packaged):
    name, sent = await provided(Systemd(None), "", "3.13")
    assert name == wheels.read(packaged)["release"] + "-host"
    assert sent == {f"holdfast-{OURS}-py3-none-any.whl", COMPILED["313"], STABLE}


async def test_a_witness_gets_the_wheels_for_its_processor_and_a_host_those_for_all(packaged):
    arm = "msgspec-1-cp313-cp313-manylinux2014_aarch64.manylinux_2_17_aarch64.whl"
    (packaged / arm).write_text(arm)
    _, sent = await provided(Systemd(None), "", "3.13", processor="aarch64", host=False)
    assert sent == {f"holdfast-{OURS}-py3-none-any.whl", arm}
    _, sent = await provided(Systemd(None), "", "3.13")
    assert {arm, COMPILED["313"]} < sent


@pytest.mark.parametrize(
    ("processor", "cure"), [("aarch64", "deb or rpm"), ("32-bit x86_64", "64-bit system")]
)
async def test_wheels_for_another_processor_are_refused(packaged, processor, cure):
    with pytest.raises(HoldfastError, match=f"{processor}, and the wheels are for x86_64") as error:
        await provided(Systemd(None), "", "3.13", processor=processor)
    assert cure in error.value.cure


@pytest.mark.parametrize("state", ["broken", "other_python"])
async def test_a_new_python_gets_an_environment_beside_the_old_one(packaged, state):
    release = wheels.read(packaged)["release"]
    name, sent = await provided(Systemd(None), f"{release}-host", "3.13", state=state)
    assert (name, COMPILED["313"] in sent) == (f"{release}-py3.13-host", True)


@pytest.mark.parametrize(
    ("runs", "python"),
    [("0.1.0-abc-host", "3.13"), (f"{OURS}-abc-host", "3.12")],
    ids=["another version", "no wheels for that Python"],
)
async def test_deploy_leaves_an_environment_that_it_cannot_make_again(packaged, runs, python):
    assert await provided(Systemd(None), runs, python, state="other_python") == (runs, None)


async def test_upgrade_goes_back_only_to_wheels_that_are_named(packaged):
    with pytest.raises(HoldfastError, match=f"runs 10.0.0, .* the older {OURS}"):
        await provided(Systemd(None), "10.0.0-abc-host", "3.11", upgrade=True)
    name, _ = await provided(Systemd(packaged), "10.0.0-abc-host", "3.11", upgrade=True)
    assert name.startswith(OURS)


async def test_a_package_of_another_version_than_the_command_is_not_used(packaged):
    next(packaged.glob("holdfast-*")).rename(packaged / "holdfast-0.0.1-py3-none-any.whl")
    with pytest.raises(HoldfastError, match="use /usr/bin/holdfast"):
        await provided(Systemd(None), "0.0.1-abc-host", "3.11", upgrade=True)


def test_each_role_needs_its_own_packages():
    assert list(prerequisites.needs(WEB, "alpha")) == ["python", "volumes", "fencing"]
    assert list(prerequisites.needs(WEB, "witness")) == ["python", "fencing"]


async def test_a_package_that_cannot_be_had_stops_no_other(tmp_path, monkeypatch, capsys):
    """With a dnf of the test's own: RHEL is not to be had. The tests of `make apps` run apt."""
    programs = {
        # The script's own PATH would find this machine's programs.
        "ssh": '/bin/sed 1d | /bin/sh -c "exec /bin/sh"',
        "dnf": f'echo "$*" >>{tmp_path}/asked; case "$*" in *fence*) echo No match; exit 1; esac',
    }
    for name, line in programs.items():
        (tmp_path / name).write_text(f"#!/bin/sh\n{line}\n")
        (tmp_path / name).chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr(prerequisites, "ETC", tmp_path)
    remote = Remote("alpha", "127.0.0.1", "root")
    await prerequisites.install(remote, WEB)
    asked = [line.split()[-1] for line in (tmp_path / "asked").read_text().splitlines()]
    assert asked[-3:] == ["rsync", "fence-agents-ipmilan", "fence-agents-all"]
    assert "alpha: fence-agents-all not installed: No match" in "".join(capsys.readouterr())

    (tmp_path / "asked").unlink()
    (tmp_path / "cluster.toml").touch()
    await prerequisites.install(remote, WEB)
    assert not (tmp_path / "asked").exists(), "a place of a cluster gets no packages"


RECEIVER = """
import hashlib, json, sys
from holdfast.console.deploy.machine import received_file
sys.stdin.readline()
package = json.loads(sys.stdin.readline())[2][0]
digests = [hashlib.sha256(received_file()).hexdigest() for _ in package["wheels"]]
print(json.dumps({"result": digests}))
"""


def fake_ssh(folder, monkeypatch, program):
    (folder / "ssh").write_text(f"#!/bin/sh\nexec {shlex.join([sys.executable, '-c', program])}\n")
    (folder / "ssh").chmod(0o755)
    monkeypatch.setenv("PATH", str(folder))


async def sent(package):
    remote = Remote("alpha", "127.0.0.1", "root")
    return await remote.send(wheels.files(package), releases.install, package, "new", host=True)


async def test_a_package_is_sent_without_being_kept_in_memory(packaged, monkeypatch):
    size = 1 << 20
    for number in range(40):
        (packaged / f"library{number}-1-py3-none-any.whl").write_bytes(os.urandom(size + number))
    fake_ssh(packaged, monkeypatch, RECEIVER)
    tracemalloc.start()
    try:
        received = await sent(wheels.read(packaged))
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    contents = (file.read_bytes() for file in sorted(packaged.glob("*.whl")))
    assert received == [hashlib.sha256(content).hexdigest() for content in contents]
    assert peak < 5 * size


async def test_a_step_that_reads_no_wheel_is_heard(packaged, monkeypatch):
    (packaged / STABLE).write_bytes(bytes(4 << 20))
    fake_ssh(packaged, monkeypatch, """print('{"failed": ["no room", "make some"]}')""")
    with pytest.raises(HoldfastError, match="no room"):
        await sent(wheels.read(packaged))


async def test_a_wheel_that_is_deleted_during_a_rollout_is_named(packaged, monkeypatch):
    fake_ssh(packaged, monkeypatch, RECEIVER)
    package = wheels.read(packaged)
    (packaged / STABLE).unlink()
    with pytest.raises(HoldfastError, match=f"{STABLE}: cannot be read"):
        await sent(package)


def test_an_inactive_python_of_pyenv_is_passed_over(tmp_path, monkeypatch):
    shim = tmp_path / "python3.99"
    shim.write_text("#!/bin/sh\necho 'pyenv: python3.99: command not found' >&2; exit 127\n")
    shim.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    assert releases.require_python(["isal-1-cp399-cp399-manylinux_x86_64.whl"]) == sys.executable


def test_a_wheel_that_changes_during_a_rollout_is_not_installed(packaged, monkeypatch):
    monkeypatch.setattr(releases, "RELEASES", packaged / "releases")
    package = wheels.read(packaged)
    (packaged / STABLE).write_text("another build")
    with pytest.raises(Failed, match=f"{STABLE} has changed"):
        releases.install(package, "new", host=True)
    assert not (releases.RELEASES / "new/complete").exists()


@pytest.mark.parametrize("systemd_run", ["", "#!/bin/sh\nexit 1\n"], ids=["missing", "refusing"])
def test_an_installation_that_gets_no_scope_is_still_niced(tmp_path, monkeypatch, systemd_run):
    if systemd_run:
        (tmp_path / "systemd-run").write_text(systemd_run)
        (tmp_path / "systemd-run").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    assert releases._low_priority() == ("nice",)
