"""Changes of volumes by `config apply`: what is refused, planned and waited for."""

from types import SimpleNamespace

import pytest

from holdfast.config.load import understood
from holdfast.console.config.volumes import left, problems, steps
from holdfast.wire.volumes import MemberPulse, VolumePulse, VolumeStatus

GIB = 1 << 30
BETA = 'members.beta = { path = "/srv/data.raw", port = 7801 }'
FILES = 'files = { kind = "filesystem", volume = "data", mountpoint = "/srv/db", type = "ext4" }'
TEXT = f"""
[cluster]
name = "shop"
voters = ["alpha", "beta", "gamma"]
fencing = "lease-only"
[nodes]
alpha.address = "10.0.0.1"
beta.address = "10.0.0.2"
gamma.address = "10.0.0.3"
[volumes.data]
driver = "replicated"
size = "1GiB"
members.alpha = {{ path = "/srv/data.raw", port = 7801 }}
{BETA}
[groups.db]
nodes = ["alpha"]
[groups.db.resources]
store = {{ kind = "volume", volume = "data" }}
{FILES}
"""


def cluster(*changes):
    text = TEXT
    for old, new in zip(changes[::2], changes[1::2], strict=True):
        assert old in text
        text = text.replace(old, new)
    return understood(text.encode(), "cluster.toml").cluster


def copy(node="alpha", *, others=("beta",), **more):
    members = [MemberPulse(node=one, connected=True, phase="streaming") for one in others]
    said = {"standing": "in_sync", "role": "primary", "size": GIB, "members": members} | more
    return VolumeStatus(node=node, heard=True, pulse=VolumePulse(volume="data", epoch=1, **said))


def lacks(*copies, size="2GiB", begun=False, stopped=False, **more):
    groups = [SimpleNamespace(group="db", stopped_by_operator=stopped)]
    status = SimpleNamespace(volumes=copies, groups=groups)
    return left(cluster("1GiB", size), "data", status, begun=begun, **more)


def test_a_volume_does_not_shrink_but_a_growth_that_never_happened_is_taken_back():
    large = cluster("1GiB", "2GiB")
    assert problems(cluster(), large) == []
    for seen in ([], [copy(size=2 * GIB)]):
        (problem,) = problems(large, cluster(), seen)
        assert (problem.key, 'keep `size = "2GiB"`' in problem.cure) == ("volumes.data.size", True)
    assert problems(large, cluster(), [copy()]) == []
    assert problems(large, cluster("1GiB", "512MiB"), [copy()])


@pytest.mark.parametrize("beta", ["", BETA.replace("data.raw", "other.raw")])
def test_a_copy_leaves_the_record_before_the_file(beta):
    new = cluster(BETA, beta)
    for seen in ([], [copy()], [copy("beta", role="replica", others=())]):
        (problem,) = problems(cluster(), new, seen)
        assert "holdfast volume members remove data beta" in problem.cure
    assert problems(cluster(), new, [copy(others=())]) == []


def test_other_data_does_not_come_under_the_name_of_a_volume():
    entry = TEXT[TEXT.index('driver = "replicated"') : TEXT.index("[groups.db]")]
    one, other = (
        cluster(entry, f'driver = "san"\ndevice = "/dev/disk/by-id/{name}"\n') for name in "ab"
    )
    assert [problem.key for problem in problems(cluster(), one)] == ["volumes.data.driver"]
    assert [problem.key for problem in problems(one, other)] == ["volumes.data.device"]


@pytest.mark.parametrize(
    ("change", "said"),
    [
        ((), "from 1 GiB to 2 GiB, and the file system on /srv/db"),
        (('"ext4"', '"ntfs"'), "but not the ntfs on /srv/db"),
        (('"ext4"', '"xfs", options = "ro"'), "but not the read-only file system"),
        ((FILES, ""), "only when it connects again (`--restart db`)"),
    ],
)
def test_the_plan_says_what_grows_and_what_does_not(change, said):
    (step,) = steps(cluster(*change), cluster("1GiB", "2GiB", *change))
    assert said in step
    assert steps(cluster(*change), cluster("1GiB", "1024MiB", *change)) == []


def test_the_volume_is_waited_for_and_then_its_file_system():
    assert lacks(copy(filled=GIB), size="1GiB") is None
    assert lacks(copy(filled=GIB, not_grown="no room")).what == "growing to 2 GiB: no room"
    assert "file system on /srv/db" in lacks(copy(size=2 * GIB, filled=GIB)).what
    assert lacks(copy(size=2 * GIB, filled=GIB), restarting=["db"]) is None
    assert lacks(copy(size=2 * GIB, filled=2 * GIB), begun=True) is None


def test_a_failover_is_waited_for_and_a_stopped_group_is_not():
    assert not lacks(copy(role="replica")).later
    assert not lacks(begun=True).later
    assert lacks(copy(size=2 * GIB), begun=True), "the next owner has not mounted it yet"
    assert lacks(copy(role="replica"), stopped=True).later
    assert lacks(copy(role="replica"), size="1GiB") is None


def test_a_new_member_is_added_and_one_that_an_operator_removed_is_not():
    outside = {"role": "off", "standing": "none", "others": ()}
    new, removed = copy("beta", never_member=True, **outside), copy("beta", **outside)
    assert lacks(copy(others=()), new, size="1GiB").add == ("alpha", "beta")
    assert lacks(copy(others=()), removed, size="1GiB") is None
    assert "beta is not heard" in lacks(copy(others=()), size="1GiB").what
