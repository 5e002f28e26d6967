"""docs/rules.md, from the members of `Rule`, their docstrings and the comments that group them."""

import inspect
import re

from docs.generate.field_table import row
from holdfast.rules import Rule

_HEAD = """# Rules

The events `decision_made`, `decision_refused` and `recovery_started` name the rule behind them, and
so do `holdfast why` and `holdfast whatif`. When local recovery gives up, the `reason` of
`recovery_exhausted` begins with its rule. The *owner* is the node that a group's record names.

This page is generated from `shared/holdfast/rules.py`. To find the code of a rule, search the
source for its name in capitals, such as `Rule.OWNER_PROVEN_DEAD`."""
_ENTRY = re.compile(
    r'^    # (?P<title>.+)$|^    (?P<name>\w+) = .+\n    """(?P<sentence>.+)"""$', re.MULTILINE
)


def page() -> str:
    """The page as Markdown. Python keeps no docstring of a member, so the source is read."""
    lines = [_HEAD]
    for entry in _ENTRY.finditer(inspect.getsource(Rule)):
        if entry["title"]:
            lines += ["", f"## {entry['title']}", "", row("rule", "meaning"), "|---|---|"]
        else:
            lines.append(row(f"`{Rule[entry['name']]}`", entry["sentence"]))
    return "\n".join(lines) + "\n"
