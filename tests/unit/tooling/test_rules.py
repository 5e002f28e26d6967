"""The table of rules agrees with the source and with docs/rules.md."""

import re
from pathlib import Path

from docs.generate.rules import page

from holdfast.rules import Rule

ROOT = Path(__file__).parents[3]


def test_the_page_is_current() -> None:
    assert (ROOT / "docs/rules.md").read_text(encoding="utf-8") == page(), "run `make generate`"


def test_the_page_has_a_sentence_for_every_rule() -> None:
    assert re.findall(r"^\| `(\w+)` \| \S.+\. \|$", page(), re.MULTILINE) == list(Rule)


def test_a_member_is_named_after_its_value() -> None:
    assert all(name == rule.upper() for name, rule in Rule.__members__.items())


def test_every_rule_is_used_by_the_decider_or_by_recovery() -> None:
    used = {
        name
        for service in ("failover_decider", "recovery")
        for path in (ROOT / "services/holdfast" / service).rglob("*.py")
        if path.name != "cures.py"  # it reads rules, and applies none
        for name in re.findall(r"\bRule\.([A-Z_]+)", path.read_text(encoding="utf-8"))
    }
    assert used == set(Rule.__members__)
