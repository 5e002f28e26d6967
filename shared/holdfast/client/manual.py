"""Finds the files of the manual, which the wheel installs in the layout of the repository."""

import re
import sys
from pathlib import Path

from holdfast.errors import HoldfastError

_PACKAGE = Path(__file__).parents[1]
_CHECKOUT = _PACKAGE.parents[1]
ROOT = _CHECKOUT if (_CHECKOUT / "mkdocs.yml").is_file() else Path(sys.prefix, "share/holdfast")
_TOP_PAGES = ("README.md", "CHANGELOG.md", "SECURITY.md")


def files() -> dict[str, Path]:
    """Return each file of the manual by its path in the repository, as links name it."""
    found = {name: ROOT / name for name in _TOP_PAGES}
    found |= {str(path.relative_to(ROOT)): path for path in ROOT.glob("docs/**/*.*")}
    found |= {
        f"shared/holdfast/{path.relative_to(_PACKAGE)}": path
        for path in _PACKAGE.glob("kinds/*/README.md")
    }
    return {
        name: path
        for name, path in found.items()
        if path.is_file() and not name.startswith("docs/generate/")
    }


def short_name(path: str) -> str:
    """Return the name of a page or example for `holdfast manual`, from its path or from a link."""
    name = re.sub(r"^(\.\./)*(docs/|shared/holdfast/)?", "", path.partition("#")[0])
    return name.removesuffix(".md").removesuffix("/README")


def pages() -> dict[str, Path]:
    """Return the pages and examples by their short names. Raises HoldfastError if none is here."""
    found = {
        short_name(name): path
        for name, path in sorted(files().items())
        if path.suffix == ".md" or name.startswith("docs/examples/")
    }
    if "concepts" not in found:
        raise HoldfastError(
            "the manual is not installed", place=str(ROOT), cure="install Holdfast again"
        )
    return found


def anchor(heading: str, separator: str = "-") -> str:
    """Return the anchor of a heading, as GitHub makes it."""
    return re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", separator)
