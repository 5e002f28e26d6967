"""What a released version stored opens whole."""

import json
import lzma
import re
import subprocess

from tests.released import each
from tests.released.cluster import eventually, holdfast, opened, output


def expected(archive, name):
    return int(re.search(rf"{name}=(\d+)", archive.with_name("expected").read_text())[1])


def ids(record):
    return {json.loads(line)["id"] for line in record.splitlines()}


@each("archive", "state.tar.xz")
def test_a_cluster_has_every_entry_and_event(archive):
    with opened(archive) as cluster:
        assert len(eventually(cluster.entries)) == expected(archive, "ENTRIES")
        eventually(lambda: cluster.output("audit", "verify"))
        present = ids(cluster.output("events", "--since", "all", "--json"))
    stored = ids(archive.with_name("record.jsonl").read_text("utf-8"))
    assert len(stored & present) >= expected(archive, "EVENTS")


@each("archive", "state.tar.xz", "applied.tar.xz")
def test_every_journal_replays(archive, tmp_path):
    unpack = ["tar", "-xJof", archive, "-C", tmp_path, "--wildcards", "*.inputs"]
    subprocess.run(unpack, check=True, timeout=60)
    command = ("audit", "replay", "--offline", "--journal", tmp_path)
    assert re.search("The same(, byte for byte| rules, targets and epochs)", output(*command))
    report = json.loads(output(*command, "--json"))
    segments = [segment for journal in report["journals"] for segment in journal["segments"]]
    assert len(report["journals"]) == 3
    assert sum(segment["made"] for segment in segments) > 0
    assert (report["same"], report["readable"]) == (True, True)


@each("archive", "applied.tar.xz")
def test_applied_configurations_and_a_stop_are_kept(archive):
    def as_it_was_left():
        status = json.loads(holdfast("status", "--json", *cluster.state).stdout or "{}")
        phases = {group["group"]: group["phase"] for group in status.get("groups", [])}
        assert phases.get("first") == phases.get("second") == "active", status
        assert phases.get("stopped") in ("held", "stopped"), status
        assert "a second group" in cluster.output("config", "history")

    with opened(archive) as cluster:
        eventually(as_it_was_left)


@each("snapshot", "snapshot.tar.xz")
def test_a_snapshot_and_an_export_are_restored(snapshot, tmp_path):
    export = tmp_path / "export.tar"
    export.write_bytes(lzma.decompress(snapshot.with_name("export.tar.xz").read_bytes()))
    with opened(snapshot.with_name("state.tar.xz"), snapshot) as cluster:
        entries = eventually(cluster.entries)
        assert len(entries) == expected(snapshot, "ENTRIES")
        for source in (("--snapshot", "released"), ("--from", export)):
            eventually(lambda: cluster.output("volume", "status"))
            cluster.ledger("POST", "/entries", {"id": "later", "note": "a mistake"})
            assert cluster.entries() != entries
            cluster.output("volume", "restore", "ledger", "--yes", *source)
            assert eventually(cluster.entries) == entries
