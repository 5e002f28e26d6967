"""Notifiers in containers reach a chat through a proxy, whose password `deploy` brings them."""

import pytest
import tomlkit

from tests.support import lab
from tests.support.compose_site import PLACES, compose_site
from tests.support.proxy import chat_behind_a_proxy
from tests.system.lab.test_deploy_compose import image

__all__ = ["image"]
pytestmark = [pytest.mark.lab, pytest.mark.timeout(1800)]


def test_a_channel_goes_through_a_proxy(image, tmp_path):
    with compose_site(tmp_path, [image]) as site, lab.inside(site.lab.observer):
        desk = site.desk
        desk.run(f"holdfast init {PLACES} --compose {image}")
        with chat_behind_a_proxy(desk, f"{lab.OUT}.{lab.OBSERVER_OCTET}") as keys:
            desk.describe(f"[notifications.channels.chat]\n{tomlkit.dumps(keys)}")
            desk.run("holdfast config apply web/cluster.toml --yes")
            assert "accepted the test from witness" in desk.run("holdfast notify test chat")
