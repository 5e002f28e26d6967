"""Nothing older than the previous release may run beside this version."""

from importlib.metadata import version
from pathlib import Path

import pytest

from holdfast.console.deploy import previous
from holdfast.console.deploy.previous import Edit, Facts, LocalEdit, TooOld
from holdfast.console.deploy.previous_facts import find_edit
from tests.support import builds
from tests.unit.shared.config.test_applied import GAMMA, TELEMETRY, VOLUME, Place, fast

EDIT = Edit(file="/etc/holdfast/cluster.toml", configuration=7, changes=["cluster.profile = fast"])


def test_the_oldest_version_is_the_one_that_upgrades_are_tested_from():
    assert previous.OLDEST == builds.PREVIOUS


@pytest.mark.parametrize("old", ["0.1.0", "0.8.4", "1.0.0", "1.0.12"])
def test_every_machine_with_an_older_version_is_named(old):
    machines = {"a": Facts(version=old), "b": Facts(version="1.1.0"), "c": Facts(version=old)}
    with pytest.raises(TooOld) as refusal:
        previous.require_previous(machines)
    assert refusal.value.place == "a, c"
    assert old in refusal.value.problem
    assert previous.OLDEST in refusal.value.cure
    with pytest.raises(TooOld):
        previous.require_installable("holdfast:old", old)


@pytest.mark.parametrize("fit", ["1.1.0", "1.10.0", "10.0.0", "2.0.0rc1", version("holdfast"), ""])
def test_later_and_unknown_versions_pass(fit):
    previous.require_previous({"a": Facts(version=fit, processes=[("a data path", fit)]), "b": {}})
    previous.require_installable("holdfast:new", fit)


@pytest.mark.parametrize(
    ("process", "remedy"), [("a data path", "node drain a"), (previous.WORKLOADS, "--move")]
)
def test_a_process_that_has_outlived_an_upgrade_is_refused(process, remedy):
    with pytest.raises(TooOld) as refusal:
        previous.require_previous({"a": Facts(version="1.1.0", processes=[(process, "1.0.0")])})
    assert refusal.value.place == "a"
    assert remedy in refusal.value.cure


def test_a_bundle_with_the_units_of_an_older_version_is_refused():
    folder = Path(previous.__file__).parent
    units = {str(path.relative_to(folder)): "" for path in folder.glob("systemd/**/*")}
    previous.require_current_bundle("a.tar.gz", units)
    previous.require_current_bundle("a.tar.gz", {"compose.yaml": ""})
    older = {name: "" for name in units if not name.endswith("priority.conf")}
    with pytest.raises(TooOld):
        previous.require_current_bundle("a.tar.gz", older)


def test_an_edit_is_refused_only_where_it_has_an_effect():
    previous.require_no_edits({"a": Facts(version="2.0.0", edit=EDIT), "b": Facts(version="1.1.0")})
    with pytest.raises(LocalEdit) as refusal:
        previous.require_no_edits({"a": Facts(version="1.1.0", edit=EDIT)})
    assert EDIT["changes"][0] in refusal.value.problem
    assert "holdfast config show 7" in refusal.value.cure


def test_an_edit_is_found_with_its_values_until_it_is_applied(tmp_path):
    place = Place(tmp_path)
    place.keep(place.with_shop() + VOLUME + TELEMETRY)
    place.file.write_bytes(fast(place.with_shop()) + VOLUME.replace(b"8MiB", b"16MiB"))
    edit = find_edit(place.file, place.home.state)
    assert edit["configuration"] == 1
    assert edit["changes"] == [
        'cluster.profile = "fast" (applied: "standard")',
        'volumes.data.size = "16MiB" (applied: "8MiB")',
    ]
    place.keep(fast(place.with_shop()) + VOLUME.replace(b"8MiB", b"16MiB"), number=2)
    assert find_edit(place.file, place.home.state) is None


def test_an_old_file_a_new_layout_and_a_damaged_file_are_no_edits(tmp_path):
    place = Place(tmp_path)
    assert find_edit(place.file, place.home.state) is None
    place.keep(fast(place.with_shop()))
    for text in (place.own, place.own + GAMMA, place.with_shop(5), b"a typo"):
        place.file.write_bytes(text)
        assert find_edit(place.file, place.home.state) is None
