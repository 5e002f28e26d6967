"""What `live_migration` and `state_volume` demand of a group."""

import pytest

from holdfast.config.load import load
from holdfast.config.problem import ConfigError
from holdfast.console.config.explain import facts, lines
from tests.support.cluster_file import write_cluster_file

FILE = """
[volumes.disk]
driver = "replicated"
size = "1GiB"
members.alpha = { path = "/srv/disk", port = 7801 }
members.beta = { path = "/srv/disk", port = 7802 }
[volumes.state]
driver = "replicated"
size = "8MiB"
members.alpha = { path = "/srv/state", port = 7803 }
members.beta = { path = "/srv/state", port = 7804 }
[volumes.share]
driver = "nas"
export = "filer:/images"
path = "/srv/images"
[volumes.lun]
driver = "san"
device = "/dev/disk/by-id/wwn-1"

[groups.erp]
nodes = ["alpha", "beta"]
[groups.erp.resources]
disk = { kind = "volume", volume = "disk" }
state = { kind = "volume", volume = "state" }
guest = { kind = "vm", domain = "erp", live_migration = true, state_volume = "state" }
job = { kind = "process", command = ["/bin/true"] }
"""
JOB = 'kind = "process", command = ["/bin/true"]'
ON_DISK = 'volume = "disk"'


def loaded(folder, text):
    return load(write_cluster_file(folder, [], extra=text))


def test_a_guest_on_synchronous_volumes_is_accepted_and_explained(tmp_path):
    explained = "\n".join(lines(facts(loaded(tmp_path, FILE))))
    assert "its guest keeps running in an orderly move" in explained
    plain = FILE.replace(', live_migration = true, state_volume = "state"', "")
    explained = "\n".join(lines(facts(loaded(tmp_path, plain))))
    assert "keeps running" not in explained
    assert "live_migration" not in explained


LIVE = [
    ('size = "1GiB"', 'size = "1GiB"\nmode = "async"', "disk.volume", 'mode = "sync"'),
    (ON_DISK, 'volume = "share"', "disk.volume", "mount the share on every node"),
    (ON_DISK, 'volume = "lun"', "disk.volume", "`memory_dir`"),
    (JOB, 'kind = "vm", domain = "crm"', "job", "a group of its own"),
    (JOB, f'kind = "filesystem", {ON_DISK}, mountpoint = "/srv/x"', "job", "replicated volumes"),
    ('domain = "erp"', 'domain = "erp", after = ["job"]', "job", 'after = ["guest"]'),
    ('domain = "erp"', 'domain = "erp", memory_dir = "/srv/m"', "guest.memory_dir", "one of"),
]
STATE = [
    ('state_volume = "state"', 'state_volume = "stat"', "did you mean `state`"),
    ('state_volume = "state"', 'state_volume = "lun"', "a replicated volume of 8 MiB"),
    ('size = "8MiB"', 'size = "8MiB"\nmode = "async"', 'mode = "sync"'),
    ('size = "8MiB"', 'size = "4MiB"', "at least 8 MiB"),
    ('size = "8MiB"', 'size = "8MiB"\nnbd_clients = ["nbd@x"]', "for this alone"),
    (JOB, 'kind = "filesystem", volume = "state", mountpoint = "/srv/x"', "for this alone"),
    (JOB, 'kind = "vm", domain = "crm", state_volume = "state"', "for this alone"),
    (', volume = "state"', ', volume = "state", after = ["guest"]', "before the guest"),
    ('"beta"]\n', '"beta"]\nrehearse_without = ["state"]\n', "leave out both"),
]


@pytest.mark.parametrize(("old", "new", "key", "cure"), LIVE)
def test_what_cannot_migrate_is_refused_only_with_the_key(tmp_path, old, new, key, cure):
    with pytest.raises(ConfigError) as refused:
        loaded(tmp_path, FILE.replace(old, new))
    (problem,) = refused.value.problems
    assert problem.key == f"groups.erp.resources.{key}"
    assert cure in problem.cure
    loaded(tmp_path, FILE.replace(old, new).replace("= true", "= false"))


def test_the_port_of_migrations_must_be_free_if_a_guest_migrates(tmp_path):
    taken = FILE.replace("7802", "8475")
    with pytest.raises(ConfigError, match=r"members\.beta\.port: .*\n.*`migration_port`"):
        loaded(tmp_path, taken)
    loaded(tmp_path, taken.replace("= true", "= false"))


@pytest.mark.parametrize(("old", "new", "cure"), STATE)
def test_an_unfit_state_volume_is_refused(tmp_path, old, new, cure):
    with pytest.raises(ConfigError) as refused:
        loaded(tmp_path, FILE.replace(old, new).replace("= true", "= false"))
    (problem,) = refused.value.problems
    assert cure in problem.cure
