"""`holdfast keys rotate` in Compose bundles, on machines with an engine each."""

import pytest

from tests.support.compose_site import PLACES, compose_site
from tests.system.lab.test_deploy_compose import PROCESSES, image, with_ledger  # noqa: F401

pytestmark = [pytest.mark.lab, pytest.mark.timeout(1800)]
STARTED = "docker inspect --format '{{.Name}} {{.State.StartedAt}}' $(docker ps --quiet) | sort"
KEYS = "cd /etc/holdfast/secrets; sha256sum *.nk *.key ca.pem route.token"


def test_everything_is_replaced_and_no_container_restarts(image, tmp_path):  # noqa: F811
    with compose_site(tmp_path, [image]) as site:
        desk, alpha = site.desk, site.machines["alpha"]
        desk.run(f"holdfast init {PLACES} --compose {image}")
        desk.run("holdfast deploy")
        before, started, keys = with_ledger(site), alpha.shell(STARTED), alpha.shell(KEYS)
        desk.run("holdfast keys rotate --all --yes --no-pause")
        assert set(alpha.shell(KEYS).splitlines()).isdisjoint(keys.splitlines())
        assert (alpha.shell(PROCESSES), alpha.shell(STARTED)) == (before, started)
        desk.run("holdfast switchover ledger --to beta")
