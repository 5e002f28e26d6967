"""The tested set is what pyproject.toml allows, and names nothing but versions."""

import re
import tomllib

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from tests.support.documents import ROOT

PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
OPTIONAL = PROJECT["optional-dependencies"]
EXTRAS = [one for extra in OPTIONAL.values() for one in extra if not one.startswith("holdfast[")]
REQUIRED = [*PROJECT["dependencies"], *EXTRAS]
TESTED = (ROOT / "constraints.txt").read_text().splitlines()
VERSIONS = {canonicalize_name(line.split("==")[0]): line.split("==")[1] for line in TESTED}


def test_the_tested_set_is_names_and_versions_and_nothing_else() -> None:
    assert [line for line in TESTED if not re.fullmatch(r"[\w.-]+==[\w.]+", line)] == []


@pytest.mark.parametrize("required", REQUIRED)
def test_what_is_required_has_a_tested_version_within_its_bounds(required: str) -> None:
    requirement = Requirement(required)
    tested = VERSIONS[canonicalize_name(requirement.name)]
    assert requirement.specifier.contains(tested), "run `make constraints`"


@pytest.mark.parametrize("required", PROJECT["dependencies"])
def test_what_holdfast_runs_on_is_bounded_on_both_sides(required: str) -> None:
    operators = {each.operator for each in Requirement(required).specifier}
    assert operators == {">=", "<"}
