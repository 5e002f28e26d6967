"""Hooks for MkDocs, so that a page reads the same on the site and in the repository.

The site has the repository's layout, so links need no rewriting, also those to pages beside the
code. Pages are parsed as GitHub parses them.
"""

import posixpath
import re
from collections.abc import Iterator
from pathlib import Path
from xml.etree.ElementTree import Element, fromstring

from markdown import Extension, Markdown
from markdown.blockprocessors import BlockProcessor
from markdown_it import MarkdownIt
from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files, InclusionLevel

from holdfast.client.manual import anchor

ROOT = Path(__file__).parents[3]
_PAGES = (
    "README.md",
    "docs/**/*.md",
    "services/**/DESIGN.md",
    "shared/holdfast/kinds/*/README.md",
    "tests/*/README.md",
    "tests/*/*/README.md",
)
_SHOWN_BY_BROWSERS = (".md", ".css", ".js", ".json", ".png", ".svg")
_LINK = re.compile(r"\]\(([^)\s#:]+)[#)]")
_PARSER = MarkdownIt("commonmark", {"html": False}).enable(["table", "strikethrough"])


class _CommonMark(BlockProcessor):
    """Takes the whole page. Python-Markdown misreads lists that follow a line of text, and code
    blocks in lists."""

    def test(self, parent: Element, block: str) -> bool:
        return True

    def run(self, parent: Element, blocks: list[str]) -> None:
        html = _PARSER.render("\n\n".join(blocks))
        parent.extend(fromstring(f"<div>{html}</div>"))
        blocks.clear()


class _UseCommonMark(Extension):
    def extendMarkdown(self, md: Markdown) -> None:
        md.preprocessors.deregister("html_block")
        md.preprocessors.deregister("fenced_code_block")
        md.treeprocessors.deregister("inline")
        md.parser.blockprocessors.register(_CommonMark(md.parser), "commonmark", 1000)


def on_config(config: MkDocsConfig) -> None:
    """Replace the parser, and make anchors as GitHub does."""
    config.markdown_extensions.append(_UseCommonMark())  # type: ignore[arg-type]
    config.mdx_configs["toc"]["slugify"] = anchor


def on_files(files: Files, config: MkDocsConfig) -> Files:
    """The theme's files, the pages, and every file of the repository that a page links to."""
    site = Files(file for file in files if file.src_dir != config.docs_dir)
    waiting = [str(page.relative_to(ROOT)) for pattern in _PAGES for page in ROOT.glob(pattern)]
    waiting += [*config.extra_css, *map(str, config.extra_javascript)]
    while waiting:
        path = waiting.pop()
        # MkDocs reports a link to what is left out here.
        if path in site.src_uris or path.startswith(("../", "/")) or not (ROOT / path).is_file():
            continue
        site.append(_file(path, config))
        if path.endswith(".md"):
            waiting += _linked(path)
    return site


def _linked(page: str) -> Iterator[str]:
    for link in _LINK.findall((ROOT / page).read_text("utf-8")):
        yield posixpath.normpath(posixpath.join(posixpath.dirname(page), link))


def _file(path: str, config: MkDocsConfig) -> File:
    file = File(path, str(ROOT), config.site_dir, config.use_directory_urls)
    file.inclusion = InclusionLevel.INCLUDED  # also in .github
    if not path.endswith(_SHOWN_BY_BROWSERS):
        # As text, so that a browser shows it. Web servers hide names that begin with a dot.
        file.dest_uri = f"{path.lstrip('.')}.txt"
    return file
