"""The comparison of the guide's output can fail, and no output of the guide escapes it."""

import itertools
import re

import pytest

from tests.support.documents import (
    DOCS,
    ON_HOSTS,
    PAGES,
    PROMPT,
    README,
    TOUR,
    blocks,
    examples,
    links,
    mismatch,
)
from tests.system.guide.test_guide import BEFORE, EXIT_CODES

GUIDE = [DOCS / "concepts.md", TOUR, *ON_HOSTS]
SAID = """\
incident 01a2ce50-3cf5-789c-9547-62d3dc8d6ebb
│ shop │ in sync │ 2026-12-31 22:54+00:00 │
shop is active on beta after 432 ms
"""


@pytest.mark.parametrize(
    "shown",
    [
        SAID,
        "incident 7f00aa11-0000-7abc-8def-0123456789ab\n...\n",
        "...\n│ shop    │ in sync │ 2027-01-02 03:04-05:00 │\n...\n",
        "...\nshop is active\non beta after 1.5 s\n...\n",
        "incident ... shop is ... after 1 ms\n",
    ],
)
def test_figures_ids_and_layout_may_differ(shown):
    assert mismatch(shown, SAID) is None


@pytest.mark.parametrize(
    "shown",
    [
        "",
        SAID.replace("beta", "alpha"),
        SAID.replace("in sync", "not in sync"),
        SAID.replace("432 ms", ""),
        SAID + "healthy\n",
        "shop is active on beta after 432 ms\n",
        "...\nshop is active\n",
        "... active ... in sync ...",
        "... active ... active ...",
    ],
)
def test_other_words_another_order_and_unmarked_omissions_are_found(shown):
    assert mismatch(shown, SAID)


def test_a_block_is_split_into_commands_and_their_output(tmp_path):
    page = tmp_path / "page.md"
    page.write_text("```console\n$ true\nbeta# echo a \\\n    b\na b\n```\n")
    assert [*examples(page)] == [(None, "true", ""), ("beta", "echo a b", "a b\n")]
    page.write_text("```console\ngamma# true\n```\n")
    with pytest.raises(AssertionError, match="output without a command"):
        [*examples(page)]


def test_every_example_is_on_a_page_that_a_test_runs():
    assert {page for page in PAGES if blocks(page, "console")} == {README, TOUR, *ON_HOSTS}
    assert all(one.machine for page in ON_HOSTS for one in examples(page))
    assert {one.command for one in examples(README)} <= {one.command for one in examples(TOUR)}


@pytest.mark.parametrize("page", [README, *GUIDE], ids=lambda page: page.name)
def test_no_output_stands_in_a_block_that_is_not_compared(page):
    commands = "(make|(/usr/bin/)?holdfast|sed|apt-get|reboot|systemctl)\\b"
    mails = "\\[shop] "  # the suite `guide` waits for these
    for line in "".join(blocks(page, "text")).splitlines():
        assert re.match(mails if page.stem == "notifications" else commands, line)
    assert not PROMPT.search("".join(blocks(page, "sh")))


def test_the_walk_names_only_commands_that_the_guide_has():
    for name, start in [*BEFORE, *EXIT_CODES]:
        assert any(one.command.startswith(start) for one in examples(DOCS / f"{name}.md")), start


def test_each_page_leads_to_the_next():
    for page, following in itertools.pairwise(GUIDE):
        assert [*links(page)][-1] == (following.name, "")
