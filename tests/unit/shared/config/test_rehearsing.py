"""The keys `rehearse_every` and `rehearse_without`."""

import pytest

from holdfast import checks
from holdfast.config.load import load
from holdfast.config.model import Group, VolumeResource
from holdfast.config.problem import ConfigError
from holdfast.config.rehearsing import problems, rehearsed
from holdfast.kinds.filesystem.section import FilesystemResource
from tests.support.cluster_file import write_cluster_file

GROUP = """
[groups.shop]
nodes = ["alpha", "beta"]
{keys}
[groups.shop.resources.mailer]
kind = "process"
command = ["/bin/true"]
[groups.shop.resources.app]
kind = "process"
command = ["/bin/false"]
after = ["mailer"]
checks = [{{ kind = "tcp", host = "db", port = 1 }}, {{ kind = "tcp", host = "::1", port = 2 }}]
"""


def loaded(folder, keys):
    return load(write_cluster_file(folder, [], extra=GROUP.format(keys=keys)))


@pytest.mark.parametrize(("typed", "seconds"), [("7d", 7 * 86_400), ("never", 0)])
def test_the_period(tmp_path, typed, seconds):
    cluster = loaded(tmp_path, f'rehearse_every = "{typed}"')
    assert cluster.groups["shop"].rehearse_every == seconds


def test_what_is_left_out_is_gone_and_other_checks_keep_their_names(tmp_path):
    cluster = loaded(tmp_path, 'rehearse_without = ["mailer", "app/tcp-1"]')
    ((name, app),) = rehearsed(cluster.groups["shop"]).resources.items()
    assert (name, app.after, list(checks.active(app))) == ("app", [], ["tcp-2"])


@pytest.mark.parametrize(
    ("keys", "said"),
    [
        ("rehearse_every = 7", "too short"),
        ('rehearse_without = ["app/tcp2"]', "app/tcp-2"),
        ('rehearse_without = ["app", "mailer"]', "nothing is left"),
    ],
)
def test_mistakes_are_named(tmp_path, keys, said):
    with pytest.raises(ConfigError, match=said):
        loaded(tmp_path, keys)


def test_what_another_resource_lies_on_is_not_left_out_alone():
    resources = {
        "disk": VolumeResource(volume="data"),
        "files": FilesystemResource(mountpoint="/srv/shop", volume="data"),
    }
    group = Group(nodes=["alpha"], resources=resources, rehearse_without=["disk"])
    assert [one.problem for one in problems("shop", group)] == [
        "`files` cannot start without `disk`"
    ]
