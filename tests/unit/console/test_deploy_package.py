"""Which release a machine gets, how it is unpacked, and which of the system's packages it needs.

The machine is this one: `ssh` runs its command here, and the releases are in a temporary folder.
"""

import ast
import io
import os
import shlex
import sys
import tarfile
import time
from dataclasses import replace
from importlib.metadata import version
from pathlib import Path

import pytest

from holdfast.console.deploy import archives, drivers, prerequisites, releases, remote, unpacking
from holdfast.console.deploy.__main__ import STEPS
from holdfast.console.deploy.archives import Source
from holdfast.console.deploy.bundle import parsed
from holdfast.console.deploy.drivers import Place, Systemd, side_by_side
from holdfast.console.deploy.remote import NoRelease, Remote
from holdfast.console.deploy.steps import Found
from holdfast.errors import HoldfastError
from holdfast.local import gatherer
from tests.support.documents import DOCS

OURS, HERE = version("holdfast"), os.uname().machine
WEB = parsed((DOCS / "examples/web.toml").read_text())
PYTHON = f'#!/bin/sh\nexec {shlex.quote(sys.executable)} "$@"\n'


@pytest.fixture(autouse=True)
def opt(tmp_path, monkeypatch):
    """The folder of the releases, which does not exist yet."""
    (tools := tmp_path / "tools").mkdir()
    for name, line in (
        ("ssh", 'for last; do :; done; exec sh -c "$last"'),
        ("systemd-run", "false"),
    ):
        (tools / name).write_text(f"#!/bin/sh\n{line}\n")
        (tools / name).chmod(0o755)
    monkeypatch.setenv("PATH", f"{tools}:{os.environ['PATH']}")
    monkeypatch.delenv(archives.VARIABLE, raising=False)
    monkeypatch.setattr(archives, "PACKAGED_ARCHIVES", tmp_path / "packaged")
    monkeypatch.setattr(unpacking, "LOCK", tmp_path / "lock")
    monkeypatch.setattr(releases, "PREVIOUS", tmp_path / "opt/previous")
    monkeypatch.setattr(releases, "UNITS", tmp_path / "units")
    for module in (drivers, releases, remote, unpacking):
        monkeypatch.setattr(module, "RELEASES", tmp_path / "opt")
    return tmp_path / "opt"


def pack(folder, release=OURS, processor=HERE, python=PYTHON):
    folder.mkdir(exist_ok=True)
    path = folder / f"holdfast-{release}-{processor}.tar.gz"
    with tarfile.open(path, "w:gz") as tar:
        entry = tarfile.TarInfo("bin/python")
        entry.size, entry.mode = len(python), 0o755
        tar.addfile(entry, io.BytesIO(python.encode()))
    return path


def machine(source, name="alpha"):
    return Remote(name, "127.0.0.1", "root", source=source)


async def provide(source, runs="", *, upgrade=False, host=True, to="", kept=None):
    found = Found(text=runs, environment=runs, running=[], version=runs, kept=kept or {})
    place = Place("alpha", machine(source), found)
    return Path(await Systemd(source, to).provide(place, upgrade=upgrade, host=host))


def names(folder):
    return sorted(path.name for path in folder.iterdir())


async def test_a_step_brings_its_release_and_a_later_command_needs_no_archive(tmp_path, opt):
    archive = pack(tmp_path / "new")
    for source in (Source(archive), Source()):
        async with machine(source).started(gatherer.PROGRAM) as runner:
            assert await runner.run(30, gatherer.clock) == pytest.approx(time.time(), abs=30)
        assert names(opt) == [archives.read(archive).archives[HERE].release]


async def test_a_named_archive_runs_the_steps_in_place_of_another_build(tmp_path):
    first = await machine(Source(pack(tmp_path / "first"))).python()
    assert await machine(Source(pack(tmp_path / "second", python=f"{PYTHON}#"))).python() != first


async def test_all_machines_that_lack_a_release_are_named(tmp_path, opt):
    old = await provide(Source(pack(tmp_path / "old", "1.1.0")))
    with pytest.raises(NoRelease) as error:
        await side_by_side(machine(Source(), name).python() for name in ("alpha", "beta"))
    assert (error.value.place, names(opt)) == ("alpha, beta", [old.name])


async def test_a_host_keeps_all_archives_and_installs_others_from_them(tmp_path, monkeypatch):
    own, other = pack(tmp_path / "new"), pack(tmp_path / "new", processor="other")
    release = await provide(Source(own.parent), host=False)
    assert names(release / "archives") == [own.name]
    assert await provide(Source(own.parent)) == release
    assert (release / "archives" / other.name).read_bytes() == other.read_bytes()
    monkeypatch.setattr(sys, "prefix", str(release))
    assert Source().default.archives.keys() == {HERE, "other"}


async def test_a_release_that_does_not_start_is_unpacked_again(tmp_path):
    archive = pack(tmp_path / "new")
    release = await provide(Source(archive))
    (release / "bin/python").unlink()
    assert await provide(Source(archive)) == release
    assert releases.starts(release)


@pytest.mark.parametrize("fault", ["arrived changed", "gzip", "cannot start", "cannot be read"])
async def test_a_failed_installation_leaves_nothing(tmp_path, opt, fault):
    python = "#!/bin/sh\necho cannot start; exit 1" if fault == "cannot start" else PYTHON
    archive = pack(tmp_path / "new", python=python)
    if fault == "gzip":
        archive.write_bytes(archive.read_bytes()[:-20])
    source = Source(archive)
    if fault == "arrived changed":
        pack(tmp_path / "new", python=f"{PYTHON}# another build")
    elif fault == "cannot be read":
        archive.unlink()
    with pytest.raises(HoldfastError, match=fault):
        await provide(source)
    assert not list(opt.glob("*"))


@pytest.mark.parametrize(
    ("lack", "problem"),
    [
        ({"processor": "riscv64"}, "architecture riscv64"),
        ({"glibc": "2.28"}, "glibc 2.28"),
        ({"glibc": ""}, "no glibc"),
        ({"missing_tools": ["tar"]}, "lacks tar"),
        ({"room": 0}, "a release needs"),
    ],
)
async def test_an_unfit_machine_gets_nothing(tmp_path, opt, lack, problem):
    alpha = machine(Source(pack(tmp_path / "new")))
    alpha._system = replace(await alpha.survey(), **lack)
    with pytest.raises(HoldfastError, match=problem):
        await alpha.python()
    assert not opt.exists()


@pytest.mark.parametrize(("devices", "room"), [("7 7", 0), ("7 8 9", 40 << 20), ("7", 40 << 20)])
def test_the_reserve_of_a_disk_with_votes_is_no_room(devices, room):
    output = f"Welcome: all\nprocessor: aarch64 32\ndisk: 40 1000 {1 << 20}\ndevices: {devices}\n"
    system = unpacking.parse_survey(output)
    assert (system.room, system.processor) == (room, "32-bit aarch64")


@pytest.mark.parametrize(
    ("files", "problem"),
    [
        (["holdfast-1.1.0-py3-none-any.whl"], "wheels cannot be deployed"),
        ([], "0 versions"),
        (["holdfast-2-x86_64.tar.gz", "holdfast-3-x86_64.tar.gz"], "2 versions"),
        (["holdfast-2.0.0.tar.gz"], "is no archive"),
    ],
)
def test_only_the_archives_of_one_version_are_accepted(tmp_path, files, problem):
    for name in files:
        (tmp_path / name).write_bytes(b"\x1f\x8b")
    with pytest.raises(HoldfastError, match=problem) as error:
        Source(tmp_path)
    assert f"holdfast-{OURS}-PROCESSOR.tar.gz" in error.value.cure


def test_the_last_archive_is_used_again_only_if_it_is_unchanged(tmp_path, monkeypatch):
    archive, note = pack(tmp_path / "new"), tmp_path / "note"
    with monkeypatch.context() as patch:
        patch.setenv(archives.VARIABLE, str(archive))
        Source(None, note).remember()
    assert Source(None, note).default == archives.read(archive)
    pack(tmp_path / "new", python="another build")
    assert Source(None, note).default is None


async def test_only_an_upgrade_changes_a_version_and_it_goes_back_only_when_told(tmp_path, opt):
    pack(tmp_path / "packaged")
    assert await provide(Source(), "1.1.0") == Path("1.1.0")
    with pytest.raises(HoldfastError, match=f"runs 10.0.0, .* the older {OURS}"):
        await provide(Source(), "10.0.0", upgrade=True)
    with pytest.raises(HoldfastError, match=r"no release of 1\.1\.0"):
        await provide(Source(), OURS, upgrade=True, to="1.1.0")
    back = await provide(Source(), OURS, upgrade=True, to="1.1.0", kept={"1.1.0": "/old"})
    assert (back, opt.exists()) == (Path("/old"), False)
    assert (await provide(Source(tmp_path / "packaged"), "10.0.0", upgrade=True)).parent == opt


async def test_a_package_of_another_version_than_the_command_is_not_used(tmp_path):
    pack(tmp_path / "packaged", "0.0.1")
    with pytest.raises(HoldfastError, match="use /usr/bin/holdfast"):
        await provide(Source(), "1.1.0", upgrade=True)


def test_the_way_back_outlives_any_number_of_builds(opt):
    made = [opt / f"{number}-{age}" for age, number in enumerate(["1.1.0"] * 2 + ["2.0.0"] * 4)]
    for age, release in enumerate(made):
        (release / f"lib/python3.11/site-packages/holdfast-{release.name[:5]}.dist-info").mkdir(
            parents=True
        )
        (release / "bin").mkdir()
        (release / "bin/python").symlink_to("/bin/true")
        (release / "complete").touch()
        os.utime(release / "complete", (age, age))
    releases.note_change(str(made[0]), str(made[2]))
    releases.note_change(str(made[2]), str(made[5]))
    assert releases.by_version(str(made[4])) == {"1.1.0": str(made[0]), "2.0.0": str(made[4])}
    releases.prune()
    assert [release for release in made if release.exists()] == [made[0], *made[3:]]


def test_each_step_that_the_console_asks_for_is_listed():
    asked = {
        node.args[0].attr
        for path in Path(remote.__file__).parents[1].rglob("*.py")
        for node in ast.walk(ast.parse(path.read_text()))
        if isinstance(node, ast.Call) and node.args and isinstance(node.args[0], ast.Attribute)
        if "remote" in ast.unparse(node.func) and ast.unparse(node.func).endswith(".run")
    }
    assert {"start", "survey"} < asked <= {step.__name__ for step in STEPS}


def test_each_role_needs_its_own_packages():
    assert list(prerequisites.needs(WEB, "alpha")) == ["unpacking", "TLS", "volumes", "fencing"]
    assert list(prerequisites.needs(WEB, "witness")) == ["unpacking", "TLS", "fencing"]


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
