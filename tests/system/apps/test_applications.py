"""Each application through the scenario: `make apps`."""

import contextlib
import os
from collections.abc import Iterator

import pytest

from tests.support.debian import SUITE, WHOLE
from tests.system.apps import results
from tests.system.apps.applications import APPLICATIONS
from tests.system.apps.scenario import Scenario, prepare
from tests.system.apps.site import Site, opened

pytestmark = [pytest.mark.apps, pytest.mark.timeout(3600)]
PER_SITE = 4
"""Applications. Each cuts beta's power, and the fifth cut within an hour means quarantine."""


class Sites:
    """One site serves one application after the other, until a failure leaves it unusable."""

    def __init__(self, folders: pytest.TempPathFactory) -> None:
        self.kept = contextlib.ExitStack()
        self._folders, self._site, self._left = folders, None, 0

    @contextlib.contextmanager
    def lent(self) -> Iterator[Site]:
        with self.kept.pop_all() as stack:
            site, self._site = self._site, None
            if site is None:
                site = stack.enter_context(opened(self._folders.mktemp("site")))
                prepare(site)
                self._left = PER_SITE
            yield site
            self._left -= 1
            if self._left:
                self._site = site
                self.kept.enter_context(stack.pop_all())


@pytest.fixture(scope="module")
def sites(tmp_path_factory):
    made = Sites(tmp_path_factory)
    with made.kept:
        yield made


@pytest.mark.draw(2)
@pytest.mark.parametrize("name", APPLICATIONS)
def test_no_promised_write_is_lost(name, sites):
    result = results.Result()
    with sites.lent() as site:
        scenario = Scenario(site, APPLICATIONS[name](), result)
        try:
            scenario.play()
        except Exception:  # an interruption is no result
            _keep(name, result)
            raise
        _keep(name, result)
        scenario.remove()


def _keep(name: str, result: results.Result) -> None:
    result.load = round(os.getloadavg()[1], 1)
    # The page is about containers with Debian 12.
    if os.environ.get("KEEP") and SUITE == "bookworm" and not WHOLE:
        results.keep(name, result)
