"""The rows of table.toml. Uses the standard library alone, so that it works before `.venv` does."""

import re
import tomllib
from dataclasses import dataclass, field
from pathlib import Path

TABLE = Path(__file__).with_name("table.toml")


@dataclass(frozen=True)
class Suite:
    """A suite or its sample. The head of table.toml explains the fields."""

    name: str
    about: str
    minutes: float
    commands: list[str]
    root: bool = False
    packages: list[str] = field(default_factory=list)
    programs: list[str] = field(default_factory=list)
    setup: list[str] = field(default_factory=list)
    partial: bool = False


@dataclass(frozen=True)
class Table:
    suites: dict[str, Suite]
    """By name. The sample of the suite NAME is NAME-part."""
    harmless_skips: list[str]

    def select(self, names: list[str]) -> list[Suite]:
        """Return the suites. Raises KeyError for a name that is neither a row nor `all`."""
        groups = {"all": [name for name, suite in self.suites.items() if not suite.partial]}
        chosen = dict.fromkeys(one for name in names for one in groups.get(name, [name]))
        return [self.suites[name] for name in chosen]


def load(path: Path = TABLE) -> Table:
    data = tomllib.loads(path.read_text("utf-8"))
    lists = data.get("packages", {})

    def packages(text: str) -> list[str]:
        return sorted({*re.sub(r"@(\w+)", lambda found: lists[found[1]], text).split()})

    rows = {}
    for name, row in data["suites"].items():
        rows[name] = row
        if sample := row.pop("sample", None):
            rows[f"{name}-part"] = row | {"about": f"a sample of {name}", "partial": True} | sample
    suites = {
        name: Suite(name, **row | {"packages": packages(row.get("packages", ""))})
        for name, row in rows.items()
    }
    return Table(suites, data.get("harmless_skips", []))
