"""The rows of table.toml. The runner uses the standard library alone, and works without `.venv`."""

import re
import tomllib
from dataclasses import dataclass, field
from pathlib import Path

TABLE = Path(__file__).with_name("table.toml")


@dataclass(frozen=True)
class Suite:
    """A named pytest command. The head of table.toml explains the fields."""

    name: str
    about: str
    minutes: float
    commands: list[str]
    root: bool = False
    packages: list[str] = field(default_factory=list)
    programs: list[str] = field(default_factory=list)
    setup: list[str] = field(default_factory=list)


@dataclass(frozen=True)
class Table:
    suites: dict[str, Suite]
    harmless_skips: list[str]

    def select(self, names: list[str]) -> list[Suite]:
        """Return the suites. Raises KeyError for a name that is neither a row nor `all`."""
        return [self.suites[name] for name in (self.suites if "all" in names else names)]


def load(path: Path = TABLE) -> Table:
    data = tomllib.loads(path.read_text("utf-8"))
    lists = data.get("packages", {})

    def packages(text: str) -> list[str]:
        return sorted({*re.sub(r"@(\w+)", lambda found: lists[found[1]], text).split()})

    suites = {
        name: Suite(name, **row | {"packages": packages(row.get("packages", ""))})
        for name, row in data["suites"].items()
    }
    return Table(suites, data.get("harmless_skips", []))
