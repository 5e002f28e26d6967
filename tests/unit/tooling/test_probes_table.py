"""The table of probes agrees with the source and with docs/probes.md."""

import re
from pathlib import Path
from typing import get_args

import msgspec
from docs.generate.probes import page

from holdfast import checks
from holdfast.events import Layer
from holdfast.probes import ProbeName

ROOT = Path(__file__).parents[3]
SOURCE = {
    path.relative_to(ROOT): path.read_text("utf-8")
    for top in ("services", "shared")
    for path in (ROOT / top).rglob("*.py")
    if path != ROOT / "shared/holdfast/probes.py"
}


def named_by_the_cluster_file() -> set[str]:
    """The monitor names these after the `kind` of a check, or of a resource that has a watcher."""
    watched = {path.parent.name for path in (ROOT / "shared/holdfast/kinds").glob("*/watch.py")}
    return watched | {str(one.__struct_config__.tag) for one in get_args(checks.ActiveCheck)}


def test_the_page_is_fresh() -> None:
    assert (ROOT / "docs/probes.md").read_text("utf-8") == page(), "run `make generate`"


def test_every_probe_is_used_by_each_service_that_is_said_to_report_it() -> None:
    derived = named_by_the_cluster_file()
    assert derived <= set(ProbeName)
    for probe in ProbeName:
        use = re.compile(rf"\bProbeName\.{probe.name}\b")
        users = {path.parts[2] for path, text in SOURCE.items() if use.search(text)}
        if probe in derived:
            users.add("monitor")
        assert probe.reporters, probe
        assert set(probe.reporters) <= users, probe


def test_no_service_spells_out_the_name_of_a_probe() -> None:
    literal = re.compile(r'\bprobe(?:=| == | != |: str = )f?"[^"]')
    assert [str(path) for path, text in SOURCE.items() if literal.search(text)] == []


def test_every_layer_exists_and_no_name_is_listed_twice() -> None:
    assert all(probe.layers and set(probe.layers) <= set(Layer) for probe in ProbeName)
    assert len(ProbeName.__members__) == len(ProbeName)


def test_a_member_is_encoded_as_its_plain_name() -> None:
    assert msgspec.json.encode([ProbeName.CLUSTER_FILE, ProbeName.HTTP.of("1")]) == (
        b'["cluster-file","http-1"]'
    )
    assert msgspec.msgpack.encode(ProbeName.PULSE) == msgspec.msgpack.encode("pulse")
