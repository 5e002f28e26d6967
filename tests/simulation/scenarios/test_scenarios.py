"""Every rule has a scenario, and every scenario gives its expected timeline."""

from pathlib import Path

import pytest

from holdfast.rules import Rule
from tests.simulation.scenarios.scenario import FOLDER, ScenarioError, names
from tests.simulation.scenarios.timeline import run
from tests.support.rest import resting

__all__ = ["resting"]


@pytest.mark.usefixtures("resting")
@pytest.mark.parametrize("name", sorted({*names(), *map(str, Rule)}))
def test_the_scenario_shows_its_rule_and_gives_the_expected_timeline(name: str) -> None:
    """A folder is named `<rule>`, or `<rule>-<variant>`."""
    assert name in names(), f"the rule has no scenario: write {FOLDER / name / 'scenario'}"
    timeline = run(FOLDER / name / "scenario")
    assert not timeline.overlaps, f"a group ran on two hosts:\n{timeline}"
    rule = name.partition("-")[0]
    assert rule in {row.rule for row in timeline.rows}, f"{rule} is never applied:\n{timeline}"
    if diff := timeline.diff(FOLDER / name / "expected"):
        cure = f"If this is intended, run `python -m tests.simulation.scenarios --update {name}`"
        pytest.fail(f"The timeline has changed:\n{diff}{cure}", pytrace=False)


def test_a_changed_decision_shows_as_a_diff(tmp_path: Path) -> None:
    path, expected = tmp_path / "scenario", tmp_path / "expected"
    path.write_text("0 begin\n1 end\n")
    expected.write_text(str(run(path)))
    assert run(path).diff(expected) == ""
    path.write_text('groups.web.nodes = ["beta"]\n0 begin\n1 end\n')
    decisions = [line for line in run(path).diff(expected).splitlines() if "start_stopped" in line]
    assert [(line[0], "beta" in line) for line in decisions] == [("-", False), ("+", True)]


@pytest.mark.parametrize(
    ("text", "line", "message"),
    [
        ("# a comment\n\n5 power-of alpha\n9 end", 3, "power-off NODE"),
        ("5 power-off\n9 end", 1, "power-off NODE"),
        ("5 power-off gamma\n9 end", 1, "`gamma` is no node; there are: alpha, beta"),
        ("5 operator stop db\n9 end", 1, "`db` is no group"),
        ('5 booting alpha "open\n9 end', 1, "No closing quotation"),
        ("power-off alpha\n9 end", 1, "`power-off` is no time"),
        ("99999 end", 1, "is no time"),
        ("5 power-off alpha\n4 end", 2, "sort them by time"),
        ("5 power-off alpha", 1, "the last line must be"),
        ("", 1, "the last line must be"),
        ("5 end\n6 power-off alpha", 2, "nothing may follow `end`"),
        ("5 begin\ngroups.db = {}\n9 end", 2, "a setting follows a timed line"),
        ("groups.db = {}\ngroups.db.lod = 4\n9 end", 2, "unknown field `lod`"),
        ("groups = 4\n9 end", 1, "Expected `object`"),
        ("cluster.fencing = lease-only\n9 end", 1, "in TOML"),
        ('groups.web.requires = ["db"]\n9 end', 1, "groups.web.requires"),
        ('cluster.profile = "fast"\n9 end', 1, "only the timing of"),
        ("5 operator apply nodes.delta = {}\n9 end", 1, "cannot add a place"),
        ("0 operator stop web\n9 end", 1, "no decider leads"),
        ("0 web crashes on alpha\n9 end", 1, "web is not active on alpha"),
    ],
)
def test_a_bad_line_is_reported_with_its_file_and_number(
    tmp_path: Path, text: str, line: int, message: str
) -> None:
    path = tmp_path / "scenario"
    path.write_text(text)
    with pytest.raises(ScenarioError) as raised:
        run(path)
    assert str(raised.value).startswith(f"{path}:{line}: ")
    assert message in str(raised.value)
