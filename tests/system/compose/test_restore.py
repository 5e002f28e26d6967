"""In docs/examples/compose a dropped table comes back, from a snapshot and from an export."""

import pytest

from tests.support.compose_site import compose_site
from tests.system.compose.test_hosts import deploy_example

pytestmark = [pytest.mark.compose, pytest.mark.timeout(1800), pytest.mark.part(2)]


def test_a_dropped_table_comes_back(image, tmp_path):
    with compose_site(tmp_path, [image, "postgres:16"]) as site:
        desk, client = site.desk, deploy_example(site, image)
        on_alpha = f"ssh root@{site['alpha'].address()} holdfast"
        # The image's first start does not sync pg_hba.conf, so the restore needs the flush.
        assert "warning" not in desk.run("holdfast volume snapshot create shop one 2>&1")
        assert client.ask("insert into t values (2)") == ""
        desk.run(f"{on_alpha} volume export shop /var/tmp/two.tar")
        assert client.ask("drop table t") == ""

        desk.run("holdfast volume restore shop --snapshot one --keep dropped --yes")
        assert client.ask("select count(*) from t") == "1"
        desk.run(f"{on_alpha} volume restore shop --from /var/tmp/two.tar --yes")
        assert client.ask("select count(*) from t") == "2"
        desk.active_on("alpha")
        desk.status()
