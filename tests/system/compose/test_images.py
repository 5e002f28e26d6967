"""Exports on machines that run Holdfast in containers."""

import shutil

import pytest

from tests.support.compose_site import compose_site
from tests.system.compose.test_hosts import deploy_example

pytestmark = [pytest.mark.compose, pytest.mark.timeout(1800), pytest.mark.part(2)]
HOLDFAST = "/usr/local/bin/holdfast"


def test_a_standby_without_a_key_exports_through_a_pipe(image, tmp_path):
    with compose_site(tmp_path, [image, "postgres:16"]) as site:
        alpha, beta, _ = site.machines.values()
        client, file = deploy_example(site, image), "/root/shop.tar"

        def piped(reader):
            return f"timeout 90 bash -o pipefail -c '{HOLDFAST} volume export shop - | {reader}'"

        assert "beta" in beta.run(f"{HOLDFAST} volume export shop --where")
        assert "code 1" in alpha.run(f"{HOLDFAST} volume export shop --where || echo code $?")
        assert "as root on beta or alpha" in site.desk.run("holdfast volume export shop x", code=2)
        # The image's first start has just appended to pg_hba.conf, without a sync.
        alpha.docker("exec", "shop-database", "sync", "-f", "/var/lib/postgresql/data")
        beta.run(piped(f"cat > {file}"))
        shutil.copy(beta.files / file[1:], alpha.files / "root")

        assert client.ask("drop table t") == ""
        alpha.run(f"{HOLDFAST} volume restore shop --from {file} --yes")
        site.until("the table has every row", lambda: client.ask("select count(*) from t") == "1")

        said = beta.run(f"{piped('head -c 1 > /dev/null')} || echo code $?")
        assert "code 124" not in said
        assert "code" in said
        site.until(
            "the console ends", lambda: "console" not in beta.docker("ps", "--format", "{{.Names}}")
        )
