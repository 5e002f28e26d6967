"""A place's part of `holdfast report`, from stored journals."""

import random

import msgspec

from holdfast.failover_decider.excerpt import excerpt
from holdfast.failover_decider.inputs.journal import Entry, Head, Segment, SegmentWriter

encode = msgspec.msgpack.encode
MEGABYTE = 1 << 20


def write_segment(state, number, entries, cluster=None):
    folder = state / "failover_decider/inputs"
    folder.mkdir(parents=True, exist_ok=True)
    (state / "log").mkdir(exist_ok=True)
    named = dict.fromkeys(("cluster", "place", "boot", "version", "config_hash", "wall"), "x")
    head = Head(number=number, continues=True, state=encode({"cluster": cluster or {}}), **named)
    writer = SegmentWriter(folder / f"{number:010d}.inputs", head)
    writer.append([Entry(0.0, kind, msgspec.Raw(encode(one)), [], b"") for kind, one in entries])
    writer.end("done")


def test_secrets_that_only_old_inputs_know_are_removed_everywhere(tmp_path):
    hook = {"channels": {"ops": {"kind": "webhook", "url": "https://example.org/S3cr3t-hook"}}}
    later = {"groups": {"g": {"resources": {"r": {"environment": {"A": "S3cr3t-later"}}}}}}
    entries = [("PulseHeard", {"reason": "no S3cr3t-later"}), ("Configured", {"cluster": later})]
    write_segment(tmp_path, 1, entries, {"notifications": hook})
    (tmp_path / "log/notifier.log").write_text("POST /S3cr3t-hook, S3cr3t-later\n")
    made = excerpt(tmp_path, tmp_path, b"not a cluster file", MEGABYTE)
    assert made.logs == {"notifier.log": "POST /REMOVED, REMOVED\n"}
    (copy := tmp_path / "copy").write_bytes(made.inputs["0000000001.inputs"])
    segment = Segment(copy)
    kept = segment.head.state + encode(list(segment.entries()))
    assert b"S3cr3t" not in kept
    assert b"no REMOVED" in kept


def test_the_newest_is_kept_within_the_size_and_the_rest_is_named(tmp_path):
    noise = random.Random(1)
    for number in range(4):
        write_segment(tmp_path, number, [("Tick", noise.randbytes(100)) for _ in range(2500)])
    (tmp_path / "failover_decider/inputs/0000000009.inputs").write_text("torn")
    (tmp_path / "log/monitor.log").write_text("a whole line\n" * 100_000 + "the last\n")
    made = excerpt(tmp_path, tmp_path, b"", MEGABYTE)
    assert len(encode(made)) <= MEGABYTE
    assert sorted(made.inputs) == ["0000000002.inputs", "0000000003.inputs"]
    assert set(made.logs["monitor.log"].splitlines()) == {"a whole line", "the last"}
    assert [one.partition(":")[0] for one in made.missing] == [
        "inputs 0000000009.inputs",
        "the 2 oldest files of inputs",
    ]
