"""What the documentation states as fact is what the code holds."""

import ast
import configparser
import re
import tomllib
from importlib.util import find_spec
from pathlib import Path
from typing import Any

import msgspec
import pytest
from docs.generate import commands
from docs.generate.configuration import PAGE, TAGS, reference
from docs.generate.meanings import MEANINGS

from holdfast.config.check import problems
from holdfast.config.decode import fit
from holdfast.config.model import ClusterFile
from holdfast.console.commands.manual import manual
from holdfast.events.severity import CRITICAL
from holdfast.notifier.core.notifications import NOTABLE
from holdfast.timing import PROFILES
from tests.support.documents import DOCS, PAGES, ROOT, anchors, blocks
from tests.system.network.page import page
from tests.system.network.runs import read

KINDS = ROOT / "shared/holdfast/kinds"
SYSTEMD = DOCS / "examples/systemd"
EXAMPLE = tomllib.loads((DOCS / "examples/cluster.toml").read_text("utf-8"))


def test_the_reference_of_the_cluster_file_is_fresh() -> None:
    assert (DOCS / PAGE).read_text("utf-8") == reference(), "run `make generate`"


def test_the_page_of_commands_is_fresh() -> None:
    assert _text("commands.md") == commands.page(), "run `make generate`"


def test_the_table_of_commands_has_one_line_for_each_command() -> None:
    table, *sections = commands.page().partition("## All commands\n")[2].split("\n\n### ")
    assert len(table.splitlines()[2:]) == len(sections)


def test_every_key_has_a_meaning_and_no_meaning_is_left_over() -> None:
    definitions = msgspec.json.schema(ClusterFile)["$defs"]
    keys = {
        name: set(definition["properties"]) - set(TAGS)
        for name, definition in definitions.items()
        if "properties" in definition
    }
    assert {name: set(texts) for name, texts in MEANINGS.items()} == keys


FRAGMENTS = [(page.name, text) for page in PAGES for text in blocks(page, "toml")]
FRAGMENTS += [
    (kind, text)
    for kind in ("process", "command")
    for text in blocks(KINDS / kind / "README.md", "toml")
]


@pytest.mark.parametrize(("page", "text"), [("examples/cluster.toml", ""), *FRAGMENTS])
def test_cluster_files_and_fragments_are_accepted(page: str, text: str) -> None:
    tree = _merged(EXAMPLE, tomllib.loads(text))
    fitted = fit(tree, ClusterFile)
    assert fitted.problems == []
    assert problems(msgspec.convert(fitted.value, ClusterFile)) == []


def _merged(below: dict[str, Any], above: dict[str, Any]) -> dict[str, Any]:
    both = {
        key: _merged(below[key], above[key])
        for key in below.keys() & above.keys()
        if isinstance(below[key], dict) and isinstance(above[key], dict)
    }
    return {**below, **above, **both}


def test_the_table_of_profiles_is_that_of_the_code() -> None:
    pages = _text("tuning.md") + _text("design/timing.md")
    rows = re.findall(r"^\| `?([\w ]+)`? \|(.+?)\|(.+?)\|(.+?)\|", pages, re.MULTILINE)
    table = {name: tuple(map(_number, cells)) for name, *cells in rows}
    profiles = [PROFILES[name] for name in ("fast", "standard", "tolerant")]
    for field in msgspec.structs.fields(PROFILES["fast"]):
        assert table.pop(field.name) == tuple(getattr(one, field.name) for one in profiles)
    stalls = tuple(one.stall for one in profiles)
    assert table.pop("stall limit") == pytest.approx(stalls)


def _number(cell: str) -> float | str:
    try:
        return float(cell)
    except ValueError:
        return cell


def test_names_in_the_failure_guide_exist_in_the_code() -> None:
    code = "\n".join(_sources())
    names = set(re.findall(r"`([a-z]+(?:_[a-z]+)+)`", _troubleshooting()))
    assert len(names) > 15
    assert not names - set(re.findall(r"\w+", code))


def test_messages_that_the_failure_guide_quotes_exist_in_the_code():
    prose = " ".join(re.sub(r"(?s)```.*?```|`.*?`", "", _troubleshooting()).split())
    quoted = {part for one in re.findall(r'"(.+?)"', prose) for part in one.split(" ... ")}
    assert len(quoted) > 15
    # A long message is written as adjacent string literals.
    code = re.sub(r'"\n\s*f?"', "", "\n".join(_sources()))
    assert not {part for part in quoted if part not in code}


def _troubleshooting() -> str:
    return _text("failures.md") + _text("failures-storage.md")


def test_pages_that_the_source_names_exist():
    named = set(re.findall(r"docs/([\w/-]+\.md)(?:#([\w-]+))?", "\n".join(_sources())))
    assert len(named) > 5
    assert not {page for page, _ in named if not (DOCS / page).exists()}
    assert not {(page, one) for page, one in named if one and one not in anchors(DOCS / page)}


def test_each_page_and_section_that_a_message_names_opens(capsys) -> None:
    form = r'(?:[`"]([A-Z][^`"\n]+)[`"] in )?`holdfast manual ([^`]+)`'
    named = set(re.findall(form, _strings(containing="holdfast manual")))
    assert len(named) > 20
    assert len({heading for heading, _ in named}) > 5
    for heading, name in named:
        manual(name)
        assert f"# {heading}" in capsys.readouterr().out, (heading, name)


def test_no_message_names_a_file_of_the_checkout() -> None:
    for source in filter(lambda source: "docs/" in source, _sources()):
        nodes = list(ast.walk(ast.parse(source)))
        docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
        of_schemas = {node.value for node in nodes if getattr(node, "arg", "") == "description"}
        for node in set(nodes) - docstrings - of_schemas:
            if isinstance(node, ast.Constant):
                assert not re.search(r"docs/[\w/-]+\.md", str(node.value)), node.value


def _sources() -> list[str]:
    return [
        path.read_text("utf-8")
        for part in ("services", "shared")
        for path in (ROOT / part).rglob("*.py")
    ]


def _strings(*, containing: str) -> str:
    """The string literals of the matching sources. Parsing joins those that span several lines."""
    return "\n".join(
        node.value
        for source in _sources()
        if containing in source
        for node in ast.walk(ast.parse(source))
        if isinstance(node, ast.Constant) and isinstance(node.value, str)
    )


def test_each_version_begins_with_what_an_operator_must_do() -> None:
    changelog = (ROOT / "CHANGELOG.md").read_text("utf-8")
    assert set(re.findall(r"^## .*\n+(.*)", changelog, re.MULTILINE)) == {"### Before you upgrade"}


def test_the_changelog_begins_with_the_version_of_the_package() -> None:
    version = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["project"]["version"]
    changelog = (ROOT / "CHANGELOG.md").read_text("utf-8")
    assert re.findall(r"^## (\S+)", changelog, re.MULTILINE)[0] == version


def test_every_invariant_that_the_code_cites_is_stated() -> None:
    cited = {
        number
        for part in ("services", "shared", "tests/simulation")
        for path in (ROOT / part).rglob("*.py")
        for number in re.findall(r"\bI\d{1,2}\b", path.read_text("utf-8"))
    }
    assert len(cited) >= 10
    assert cited <= set(re.findall(r"^## (I\d+):", _text("design/invariants.md"), re.MULTILINE))


def test_every_kind_has_a_page_that_the_list_of_resources_links_to() -> None:
    for section in KINDS.glob("*/section.py"):
        assert section.with_name("README.md").exists()
        assert f"kinds/{section.parent.name}/README.md" in _text("resources.md")


def test_the_units_start_services_that_exist_and_spare_the_workloads() -> None:
    service = _unit("holdfast@.service")["Service"]
    program = service["ExecStart"].rpartition(" ")[2]
    for name in re.findall(r"holdfast@([a-z_]+)", _text("install.md")):
        assert find_spec(program.replace("%i", name)), name
    assert service["RestartPreventExitStatus"] == "2"
    beats = (service["Type"], service["WatchdogSec"], service["WatchdogSignal"])
    assert beats == ("notify", f"{PROFILES['standard'].frozen_after:.0f}s", "SIGKILL")
    workloads = _unit("holdfast@recovery.service.d/workloads.conf")["Service"]
    assert workloads["KillMode"] == "process"
    names = re.findall(r"^(HOLDFAST_\w+)=", (SYSTEMD / "place.env").read_text(), re.MULTILINE)
    assert names == [f"HOLDFAST_{name}" for name in ("CONFIG", "PLACE", "STATE", "SECRETS")]


def _unit(name: str) -> configparser.ConfigParser:
    parser = configparser.ConfigParser(interpolation=None, strict=False)
    parser.optionxform = str  # type: ignore[assignment, method-assign]
    parser.read(SYSTEMD / name)
    return parser


def _text(page: str) -> str:
    return Path(DOCS / page).read_text("utf-8")


def test_the_network_soaks_page_says_what_its_runs_say() -> None:
    assert _text("evidence/network-soak.md") == page(read(DOCS / "evidence/network-soak.json"))


def test_the_manual_lists_the_default_notifications() -> None:
    listed = (DOCS / "notifications.md").read_text().partition("## Events")[2]
    assert [name for name in sorted(NOTABLE | CRITICAL) if f"`{name}`" not in listed] == []


def test_whatever_the_trust_model_denies_names_a_test_that_uses_tls():
    tables = re.findall(r"cannot \| test \|\n\|---\|---\|\n((?:\|.*\n)+)", _text("design/trust.md"))
    assert len(tables) == 6
    for row in "".join(tables).splitlines():
        files = re.findall(r"\(\.\./\.\./(tests/\S+\.py)\)", row)
        assert files, row
        assert all("tls=True" in (ROOT / one).read_text() for one in files), row
