"""The keys of a replicated volume for its size, the rates of a resync, and verifies."""

import msgspec
import pytest

from holdfast.config import live
from holdfast.config.load import ConfigError, understood
from holdfast.console.config import volumes

FILE = """
[cluster]
name = "c"
fencing = "lease-only"
voters = ["alpha", "beta", "w"]
[nodes.alpha]
address = "10.0.0.1"
[nodes.beta]
address = "10.0.0.2"
[witnesses.w]
address = "10.0.0.3"
[volumes.v]
driver = "replicated"
members.alpha = { path = "/a", port = 7000 }
"""
MIB = 1 << 20


def cluster(keys="", size="1MiB", new=True):
    return understood(f'{FILE}size = "{size}"\n{keys}'.encode(), "cluster.toml", new=new).cluster


@pytest.mark.parametrize(
    ("keys", "rates"),
    [
        ("", (32, 100)),
        ('resync_min_rate = "64MiB/s"', (64, 100)),
        ('resync_min_rate = "200M"', (200, 200)),
        ('resync_max_rate = "8 MiB/s"', (8, 8)),
        ('resync_min_rate = "1MiB"\nresync_max_rate = "2MiB"', (1, 2)),
    ],
)
def test_a_default_rate_yields_to_the_rate_that_is_set(keys, rates):
    found = cluster(keys).volumes["v"].resync_rates(32 * MIB, 100 * MIB)
    assert found == (rates[0] * MIB, rates[1] * MIB)


@pytest.mark.parametrize(("written", "seconds"), [('"30d"', 30 * 86_400), ('"Never"', 0)])
def test_verify_every_is_a_duration_or_never(written, seconds):
    assert cluster(f"verify_every = {written}").volumes["v"].verify_every == seconds


@pytest.mark.parametrize(
    ("keys", "said"),
    [
        ('resync_min_rate = "9MiB"\nresync_max_rate = "8MiB"', "more than `resync_max_rate`"),
        ('resync_max_rate = "0MiB/s"', "not a size"),
        ("resync_max_rate = 64", "needs a unit"),
        ("verify_every = 30", "at least 1 h"),
        ('verify_every = "often"', "not a duration"),
    ],
)
def test_bad_values_are_refused(keys, said):
    with pytest.raises(ConfigError, match=said):
        cluster(keys)


def test_a_volume_over_16_tib_is_refused_in_a_new_file_only():
    cluster(size="16TiB")
    cluster(size="17TiB", new=False)
    with pytest.raises(ConfigError, match="at most 16 TiB"):
        cluster(size="17TiB")


def test_unused_keys_are_not_stored():
    stored = msgspec.to_builtins(cluster().volumes["v"])
    assert not stored.keys() & {"resync_min_rate", "resync_max_rate", "verify_every"}


def test_the_plan_says_when_a_change_takes_effect():
    old, new = cluster(), cluster('verify_every = "7d"')
    before, after = (live.read_at_start(one, "alpha", "storage_replication") for one in (old, new))
    assert live.needing_restart(before, after) == []
    assert volumes.steps(old, new) == ["changes `verify_every` of the volume v at once"]
    (step,) = volumes.steps(old, cluster('resync_max_rate = "1GiB"'))
    assert "next start of its group" in step
