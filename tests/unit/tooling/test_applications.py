"""The pages about applications say what `make apps` does and has found."""

import pytest

from tests.support.debian import adapted
from tests.support.documents import DOCS, blocks
from tests.system.apps import results
from tests.system.apps.applications import APPLICATIONS
from tests.system.apps.applications.base import payload
from tests.system.apps.client import lost


@pytest.mark.parametrize("name", APPLICATIONS)
def test_the_manual_has_the_commands_that_are_tested(name):
    application = APPLICATIONS[name]
    shown = map(adapted, blocks(DOCS / "applications.md", "text"))
    assert f"{application.standby}\n{application.command}\n" in shown


def test_the_page_quotes_the_stored_results():
    stored = results.load()
    assert adapted(results.PAGE.read_text()) == results.page(stored)


def test_an_application_that_failed_or_did_not_run_is_shown_as_such():
    page = results.page({"redis": results.Result(""), "samba": results.Result("power cut")})
    assert "1 of 13 applications" in page
    assert "| Samba | **failed** at: power cut |" in page
    assert "| Postfix | not run |" in page


def test_a_write_that_is_missing_empty_or_mixed_up_is_lost():
    assert lost({1, 2, 3, 4}, {1: payload(1), 2: "", 3: payload(1), 5: payload(5)}) == [2, 3, 4]
