"""No program looks for a phrase in one of Holdfast's own messages, except through `Code`."""

import ast
import re
from collections.abc import Iterator, Mapping
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[3]
OWN_TEXT = re.compile(
    r"reason|problem|notice|obstacle|refus|cure|why|overdue|untried|differs|\.text"
)
"""The names that hold Holdfast's words. Those of other programs are `output`, `said` or `error`."""
PHRASE = re.compile(r"[a-z]{2} [a-z`]|^ [a-z]{2}|[a-z]{2} $", re.IGNORECASE)
SEARCHES = {"startswith", "endswith", "removeprefix", "removesuffix", "partition", "rpartition"}
SEARCHES |= {"find", "search", "match", "fullmatch", "findall"}
COMPARISONS = (ast.Eq, ast.NotEq, ast.In, ast.NotIn)
ALLOWED = {
    # The words of another program.
    "console/deploy/remote.py": "_NO_PYTHON",
    "console/protect/folders.py": "No space",
    "fence_agents/libvirt.py": "from snapshot",
    "kinds/filesystem/mounting.py": "_DAMAGED",
    "storage_replication/shell/drbd/resource.py": "_NO_ADDRESS",
    # The name of a command, which is public.
    "client/groups.py": "fence confirm",
    # A constant that never leaves its process, so that it can be reworded.
    "failover_decider/core/cures.py": "DISTANT",
}
"""By file, the name or the phrase that may be looked for there."""


def constants(tree: ast.Module) -> Iterator[tuple[str, ast.expr]]:
    for node in tree.body:
        match node:
            case ast.Assign(targets=[ast.Name(name)]) if name.isupper():
                yield name, node.value


def has_phrase(node: ast.AST, known: Mapping[str, ast.expr]) -> bool:
    """Return whether the expression holds a phrase, or names a constant that does."""
    match node:
        case ast.Constant(value=str(text)):
            return PHRASE.search(text) is not None
        case ast.Name(name) | ast.Attribute(value=ast.Name(), attr=name) if name in known:
            return has_phrase(known[name], {})
        case ast.JoinedStr(parts) | ast.Tuple(parts) | ast.Set(parts):
            return any(has_phrase(part, known) for part in parts)
        case ast.BinOp(left=part) | ast.Call(func=ast.Attribute(attr="compile"), args=[part, *_]):
            return has_phrase(part, known)
    return False


def decisions(tree: ast.Module, elsewhere: Mapping[str, ast.expr]) -> Iterator[str]:
    """Yield each expression that looks for a phrase in one of Holdfast's texts."""
    known = {**elsewhere, **dict(constants(tree))}
    for node in ast.walk(tree):
        match node:
            case ast.Compare(ops=[operator, *_]) if isinstance(operator, COMPARISONS):
                operands = [node.left, *node.comparators]
            case ast.Call(func=ast.Attribute(value=text, attr=method)) if method in SEARCHES:
                operands = [text, *node.args]
            case _:
                continue
        others = [operand for operand in operands if not has_phrase(operand, known)]
        if others != operands and any(OWN_TEXT.search(ast.unparse(other)) for other in others):
            yield ast.unparse(node)


@pytest.mark.parametrize(
    ("line", "found"),
    [
        ("reply.reason.endswith(' is scheduled')", True),
        ("f'the nats-server of {name} ' in notice", True),
        ("vote.reason == voter.WORDS", True),
        ("PATTERN.search(group.reason)", True),
        ("Code.NEEDLESS.applies(reply.code, reply.reason)", False),
        ("'Permission denied' in output", False),
        ("problem != self.problem", False),
    ],
)
def test_the_search_finds_what_it_should(line, found):
    tree = ast.parse(f"WORDS = 'no memory'\nPATTERN = re.compile('for a restore')\n{line}")
    assert bool(list(decisions(tree, {}))) is found


@pytest.mark.slow
def test_no_decision_rests_on_wording():
    trees = {
        str(file.relative_to(package)): ast.parse(file.read_text())
        for package in (ROOT / "services/holdfast", ROOT / "shared/holdfast")
        for file in package.rglob("*.py")
    }
    named = [constant for tree in trees.values() for constant in constants(tree)]
    phrases = {name: value for name, value in named if has_phrase(value, {})}
    found = [(file, line) for file, tree in trees.items() for line in decisions(tree, phrases)]
    unexcused = [(file, line) for file, line in found if ALLOWED.get(file, "\n") not in line]
    assert unexcused == [], "send a code beside the text, as CONTRIBUTING.md says"
    assert set(ALLOWED) <= {file for file, _ in found}, "an exception is no longer needed"
