"""This version understands the phrases of 1.0.0, and still says those that 1.0.0 looks for."""

import ast
import importlib
import re
import subprocess
import tomllib
from collections.abc import Iterator
from pathlib import Path
from types import ModuleType
from xml.etree import ElementTree

import pytest
from msgspec import UNSET

from holdfast.codes import NO_PHRASE, Code
from holdfast.console.restore import plan
from holdfast.failover_decider.core.messages import GroupAsked
from holdfast.failover_decider.status.reply import status
from holdfast.kinds.vm import comparison
from holdfast.wire import GroupRequest
from tests.support.decider_world import World, cluster

ROOT = Path(__file__).parents[2]
COMMIT = "239e8530"
RELEASED = tomllib.loads((Path(__file__).parent / COMMIT / "phrases.toml").read_text())
TESTS = {
    "starts": str.startswith,
    "ends": str.endswith,
    "equals": str.__eq__,
    "contains": str.__contains__,
    "matches": lambda text, phrase: re.search(phrase, text),
}
SENDERS = {
    Code.NO_MEMORY: "lease.voter",
    Code.VOTERS_AGREED: "lease.reconfiguration",
    Code.LEASE_PASSED: "recovery.core.resume",
    Code.NEW_BOOT: "recovery.core.resume",
    Code.NOT_REPEATABLE: "recovery.core.rehearsals",
    Code.REHEARSAL_FAILED: "recovery.shell.readiness.poller",
    Code.SERVICE_FAILED: "service",
    Code.KEYS_ROTATE: "console.keys.rotation.run",
    Code.GROWN: "kinds.filesystem.growing",
    Code.DATA_PATH_FAILS: "storage_replication.shell.replicated.supervisor",
    Code.GUEST_STATE_STAYS: "recovery.shell.readiness.guests",
    Code.UNIT_DATA_STAYS: "kinds.adoptable",
}
"""The module that writes the text of each code that is not made by a call of `Coded`."""
PHRASED = [code for code in Code if code.phrase.pattern != NO_PHRASE]
each_code = pytest.mark.parametrize("code", PHRASED)


def understood(code: Code, text: str) -> bool:
    """Return whether 1.0.0, and this version without the code, take the text to say this."""
    row = RELEASED[code]
    by_release = any(TESTS[row["test"]](text, phrase) for phrase in row["phrases"])
    return by_release and code.applies(UNSET, text)


def rendered(node: ast.AST, module: ModuleType) -> str:
    """Return the text of a string in the source, with `x` for each value that is no constant."""
    match node:
        case ast.Constant(value=str(text)):
            return text
        case ast.JoinedStr():
            return "".join(rendered(part, module) for part in node.values)
        case ast.FormattedValue():
            return rendered(node.value, module)
        case ast.Name() if node.id.isupper():
            return str(getattr(module, node.id))
    return "x"


def texts(node: ast.AST, module: ModuleType) -> Iterator[str]:
    """Yield each whole string below the node, but no docstring."""
    if isinstance(node, ast.Constant | ast.JoinedStr):
        yield rendered(node, module)
    elif not (isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant)):
        for child in ast.iter_child_nodes(node):
            yield from texts(child, module)


def parsed(name: str) -> tuple[ast.Module, ModuleType]:
    module = importlib.import_module(f"holdfast.{name}")
    return ast.parse(Path(module.__file__ or "").read_text()), module


def coded_texts(name: str) -> Iterator[tuple[Code, str]]:
    """Yield the code and the text of each call of `Coded` in a module."""
    tree, module = parsed(name)
    assigned = [node for node in ast.walk(tree) if isinstance(node, ast.Assign)]
    for node in ast.walk(tree):
        match node:
            case ast.Call(func=ast.Name("Coded"), args=[text, ast.Attribute(attr=code)]):
                if Code.__members__.get(code) not in PHRASED:
                    continue
                if isinstance(text, ast.Name):
                    before = [
                        assignment
                        for assignment in assigned
                        if ast.unparse(assignment.targets[0]) == text.id
                        and assignment.lineno < node.lineno
                    ]
                    text = max(before, key=lambda assignment: assignment.lineno).value
                yield Code[code], rendered(text, module)


@pytest.fixture(scope="module")
def coded() -> list[tuple[Code, str]]:
    found: list[tuple[Code, str]] = []
    for package in (ROOT / "services/holdfast", ROOT / "shared/holdfast"):
        for file in package.rglob("*.py"):
            if "Coded(" in file.read_text():
                found += coded_texts(".".join(file.relative_to(package).with_suffix("").parts))
    return found


def test_the_copied_phrases_are_in_the_released_source():
    assert set(RELEASED) == set(PHRASED)
    git = ["git", "-C", str(ROOT)]
    if subprocess.run([*git, "cat-file", "-e", COMMIT], capture_output=True).returncode:
        pytest.skip("this checkout has no history")
    for row in RELEASED.values():
        source = subprocess.check_output([*git, "show", f"{COMMIT}:{row['file']}"], text=True)
        for phrase in row["phrases"]:
            assert re.search(f"[\"']{re.escape(phrase)}[\"'{{]", source), (row["file"], phrase)


@each_code
def test_what_the_release_says_has_this_meaning_and_no_other(code):
    for text in RELEASED[code]["said"]:
        assert understood(code, text)
        assert [other for other in Code if other.applies(UNSET, text)] == [code]


def test_each_text_that_is_given_a_code_keeps_its_phrase(coded):
    assert [(code, text) for code, text in coded if not understood(code, text)] == []


@pytest.mark.parametrize(("code", "sender"), SENDERS.items())
def test_each_other_sender_keeps_its_phrase(code, sender):
    assert any(understood(code, text) for text in texts(*parsed(sender)))


def test_each_code_has_a_sender_that_is_tested(coded):
    played_below = {Code.STOPPED_FOR_RESTORE, Code.UNPROTECTED, Code.DOMAIN_DIFFERS}
    assert {code for code, _ in coded} | set(SENDERS) | played_below == set(PHRASED)


def test_the_leader_passes_on_the_note_of_a_restore():
    world = World(cluster())
    world.run(8.0)

    def group():
        return status(world.deciders[world.leader()], world.now).groups[0]

    reason = plan.stop_reason(group())
    request = GroupRequest(action="stop", group="g0", operator="ann", reason=reason)
    world.feed(world.leader(), GroupAsked(1, request))
    world.run(2.0)
    assert understood(Code.STOPPED_FOR_RESTORE, group().reason)
    assert (plan.stopped_for_a_restore(group()), plan.ran_on(group())) == (True, "alpha")


def test_unprotect_keeps_the_form_of_its_note():
    assert "unprotect" in texts(*parsed("console.commands.unprotect"))
    notes = [text for text in texts(*parsed("console.protect.changing")) if text == "x x, x"]
    assert [understood(Code.UNPROTECTED, note.replace("x", "unprotect", 1)) for note in notes] == [
        True
    ]


def test_a_setting_of_a_guest_names_its_domain():
    definition = ElementTree.fromstring("<domain><name>erp</name><memory>1</memory></domain>")
    names = list(comparison.settings(definition))
    assert names
    assert all(understood(Code.DOMAIN_DIFFERS, name) for name in names)
