"""What a released version stored opens whole."""

import contextlib
import json
import lzma
import re
import subprocess
from pathlib import Path

from tests.released import each
from tests.released.cluster import eventually, holdfast, opened


def expected(archive, name):
    return int(re.search(rf"{name}=(\d+)", archive.with_name("expected").read_text())[1])


def ids(record):
    return {json.loads(line)["id"] for line in record.splitlines()}


@each("archive", "state.tar.xz")
def test_the_stored_clusters_of_a_release_open_whole(archive, tmp_path):
    """The two clusters of a release mostly wait while they start, so they start together."""
    applied, snapshot = archive.with_name("applied.tar.xz"), archive.with_name("snapshot.tar.xz")
    with contextlib.ExitStack() as running:
        demo = running.enter_context(opened(archive, *filter(Path.exists, [snapshot])))
        if applied.exists():
            cluster = running.enter_context(opened(applied))
        check_entries_and_events(demo, archive)
        if applied.exists():
            eventually(lambda: check_applied_configurations(cluster))
        if snapshot.exists():
            check_restores(demo, archive.with_name("export.tar.xz"), tmp_path)


@each("archive", "state.tar.xz", "applied.tar.xz")
def test_every_journal_is_read_and_names_the_version_that_replays_it(archive, tmp_path):
    unpack = ["tar", "-xJof", archive, "-C", tmp_path, "--wildcards", "*.inputs"]
    subprocess.run(unpack, check=True, timeout=60)
    command = ("audit", "replay", "--offline", "--journal", tmp_path)
    done = holdfast(*command, "--json")
    report = json.loads(done.stdout)
    segments = [segment for journal in report["journals"] for segment in journal["segments"]]
    assert (done.returncode, len(report["journals"])) == (2, 3)
    assert sum(segment["made"] for segment in segments) > 0
    assert not any(segment["problem"] or segment["replayed"] for segment in segments)
    assert f"version {segments[0]['version']}" in holdfast(*command).stdout


def check_entries_and_events(cluster, archive):
    assert len(eventually(cluster.entries)) == expected(archive, "ENTRIES")
    eventually(lambda: cluster.output("audit", "verify"))
    present = ids(cluster.output("events", "--since", "all", "--json"))
    stored = ids(archive.with_name("record.jsonl").read_text("utf-8"))
    assert len(stored & present) >= expected(archive, "EVENTS")


def check_applied_configurations(cluster):
    """Check that the applied groups run, and that the one which an operator stopped does not."""
    status = json.loads(holdfast("status", "--json", *cluster.state).stdout or "{}")
    phases = {group["group"]: group["phase"] for group in status.get("groups", [])}
    assert phases.get("first") == phases.get("second") == "active", status
    assert phases.get("stopped") in ("held", "stopped"), status
    assert "a second group" in cluster.output("config", "history")


def check_restores(cluster, compressed_export, folder):
    """Check that the stored snapshot and the stored export each undo a later write."""
    export = folder / "export.tar"
    export.write_bytes(lzma.decompress(compressed_export.read_bytes()))
    entries = cluster.entries()
    for source in (("--snapshot", "released"), ("--from", export)):
        eventually(lambda: cluster.output("volume", "status"))
        cluster.ledger("POST", "/entries", {"id": "later", "note": "a mistake"})
        assert cluster.entries() != entries
        cluster.output("volume", "restore", "ledger", "--yes", *source)
        assert eventually(cluster.entries) == entries
