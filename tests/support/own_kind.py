"""The example of docs/own-kind.md."""

from pathlib import Path

from tests.support.documents import DOCS, blocks

PAGE = DOCS / "own-kind.md"


def write_example(folder: Path) -> None:
    """Write the page's files, each of which begins with a comment that names it."""
    (folder / "flag_kind").mkdir(parents=True)
    (folder / "flag_kind/__init__.py").touch()
    for block in (blocks(PAGE, "text")[0], *blocks(PAGE, "python")):
        (folder / block.split()[1].removesuffix(":")).write_text(block)
