"""Which mounts and units count as other writers of a folder that is to move."""

import pytest

from holdfast.kinds.folders import inspecting, reaching
from holdfast.local import mounts

HOST = "1 0 8:1 / / rw shared:1 master:9"
CONTAINER = "10 0 0:50 / / rw"
UNIT = "20 0 8:1 / / rw shared:2 master:1"


def table(*lines):
    return mounts.parse("\n".join(f"{line} - ext4 disk rw" for line in lines))


@pytest.mark.parametrize(
    ("lines", "refused"),
    [
        pytest.param([HOST, "2 1 8:1 /srv /mnt rw shared:1"], [], id="bind on the host"),
        pytest.param([HOST, "2 1 8:1 /srv /mnt rw"], ["/mnt"], id="private bind on the host"),
        pytest.param([UNIT, "21 20 8:1 /tmp/x /tmp rw shared:3 master:1"], [], id="PrivateTmp"),
        pytest.param(["10 0 8:1 / / rw master:2"], [], id="namespace within a unit"),
        pytest.param(["10 0 8:1 / / rw master:9"], ["/"], id="follows only the host's master"),
        pytest.param(["10 0 8:1 / / rw"], ["/"], id="unshare"),
        pytest.param(
            ["10 0 8:1 / / ro master:1", "11 10 8:1 /srv /srv rw master:1"], [], id="ProtectSystem"
        ),
        pytest.param(
            ["10 0 8:1 / / ro master:1", "11 10 8:1 /srv/shop/db /srv/shop/db rw master:1"],
            ["/srv/shop/db"],
            id="ReadWritePaths of the folder",
        ),
        pytest.param([CONTAINER, "11 10 8:1 /srv/shop /data rw"], ["/data"], id="-v parent"),
        pytest.param([CONTAINER, "11 10 8:1 /srv/shop/db2 /data rw"], [], id="-v neighbour"),
        pytest.param([CONTAINER, "11 10 8:2 /srv/shop /data rw"], [], id="-v other disk"),
        pytest.param([CONTAINER, "11 10 8:1 / /host rw"], ["/host"], id="-v /:/host:rprivate"),
        pytest.param([CONTAINER, "11 10 8:1 / /host rw master:1"], [], id="-v /:/host:rslave"),
        pytest.param([CONTAINER, "11 10 8:1 / /host ro"], [], id="-v /:/host:ro"),
        pytest.param(["10 0 8:1 / / rw", "11 10 0:7 / /srv rw"], [], id="covered"),
        pytest.param(
            [CONTAINER, "11 10 8:1 /srv /a/b rw", "12 10 0:7 / /a rw"], [], id="hidden from above"
        ),
    ],
)
def test_a_mount_is_refused_if_it_would_write_past_the_volume(lines, refused):
    (home,), theirs = table(HOST), table(*lines)
    follow = reaching.following(home, [home, *table(UNIT), *theirs])
    found = list(reaching.bypasses("/srv/shop/db", home, theirs, follow))
    assert [one.point for one in found] == refused
    assert not any(reaching.inherited(one, home, theirs, [home]) for one in found)


def test_on_a_host_that_shares_no_mounts_only_a_plain_copy_is_accepted():
    host = table("1 0 8:1 / / rw", "2 1 8:2 / /srv rw")
    copy = table("10 0 8:1 / / rw", "11 10 8:2 / /srv rw")
    container = table(CONTAINER, "11 10 8:2 / /srv rw")
    assert reaching.inherited(copy[1], host[1], copy, host)
    assert not reaching.inherited(container[1], host[1], container, host)


@pytest.mark.parametrize(
    ("cgroup", "unit"),
    [
        ("0::/system.slice/php8.2-fpm.service/", "php8.2-fpm.service"),
        ("0::/system.slice/system-a.slice/a@b.service/payload/c.service/", "a@b.service"),
        ("2:cpu:/x.service\n1:name=systemd:/system.slice/smbd.service\n0::/", "smbd.service"),
        ("0::/user.slice/user-0.slice/user@0.service/app.slice/a.service/", "user@0.service"),
        ("0::/system.slice/docker-1f.scope/", "docker-1f.scope"),
        ("0::/docker/1f/", ""),
        ("", ""),
    ],
)
def test_the_unit_of_a_process(cgroup, unit):
    assert inspecting.unit_of(cgroup) == unit
