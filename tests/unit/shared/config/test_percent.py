"""A percentage above 100 is refused in a new file, and borne in one that a cluster runs with."""

import json
from pathlib import Path

import msgspec
import pytest

from holdfast.applied.cluster_file import in_use
from holdfast.config import ClusterFile
from holdfast.config.load import load
from holdfast.config.problem import ConfigError
from holdfast.console.commands.config_check import check
from holdfast.console.config.validation import read_new

KEYS = ["pressure_degraded", "memory_available_degraded", "disk_free_degraded"]


def written(folder: Path, setting: str) -> Path:
    path = folder / "cluster.toml"
    path.write_text(f"""monitor.{setting}
        cluster = {{ name = "c", voters = ["a", "b", "w"], fencing = "lease-only" }}
        nodes = {{ a.address = "10.0.0.1", b.address = "10.0.0.2" }}
        witnesses.w.address = "10.0.0.3"
    """)
    return path


@pytest.mark.parametrize("key", KEYS)
def test_check_and_apply_refuse_more_than_100(key, tmp_path, capsys):
    path = written(tmp_path, f'{key} = "100.5 %"')
    assert check(path, json=True) == 2
    (problem,) = json.loads(capsys.readouterr().out)["problems"]
    assert (problem["key"], problem["line"]) == (f"monitor.{key}", 1)
    with pytest.raises(ConfigError, match=r"100\.5 is more than 100 percent"):
        read_new(path)


@pytest.mark.parametrize("setting", ["pressure_degraded = 100", "load_per_core_degraded = 500"])
def test_100_and_what_is_no_percentage_are_accepted(setting, tmp_path):
    load(written(tmp_path, setting), new=True)


@pytest.mark.parametrize("key", KEYS)
def test_a_running_cluster_starts_with_more_and_its_journal_decodes(key, tmp_path):
    (state := tmp_path / "state").mkdir()
    used = in_use(written(tmp_path, f"{key} = 500"), "a", state)
    assert (getattr(used.cluster.monitor, key), used.problem) == (500, "")
    assert msgspec.json.decode(msgspec.json.encode(used.cluster), type=ClusterFile) == used.cluster
