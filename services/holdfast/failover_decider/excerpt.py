"""Prints a place's part of `holdfast report`: its newest logs and inputs, without secrets.

`python -m holdfast.failover_decider.excerpt STATE SECRETS BYTES` reads the cluster file from
standard input. Secrets are removed here, since only the place can read the files that hold them.
"""

import contextlib
import itertools
import os
import sys
import tempfile
from pathlib import Path
from typing import Any

import msgspec

from holdfast.applied.cluster_file import recall
from holdfast.config.load import understood
from holdfast.config.redaction import Redactor
from holdfast.errors import HoldfastError
from holdfast.excerpts import Excerpt, learn_local_secrets
from holdfast.failover_decider.inputs.journal import (
    Entry,
    JournalUnreadable,
    Segment,
    SegmentWriter,
    segments_of,
)
from holdfast.local import programs
from holdfast.structs import replace

BATCH, LOG_LINES, JOURNAL_WITHIN = 500, 20_000, 30.0
_UNREAD_SECTIONS = ("notifications", "telemetry", "web")
"""No rule reads them, and a value in place of a secret might not fit their types."""
_decode, _encode = msgspec.msgpack.decode, msgspec.msgpack.encode


def excerpt(state: Path, secrets: Path, cluster_file: bytes, size: int) -> Excerpt:
    """The logs get a quarter of `size`, the inputs two thirds."""
    redactor, missing = Redactor(), list[str]()
    with contextlib.suppress(HoldfastError):  # then the inputs name the secrets
        redactor.configuration(msgspec.to_builtins(understood(cluster_file, "").cluster))
    segments = _segments(state / "failover_decider/inputs", missing)
    for kept in filter(None, map(recall, state.glob("*/"))):
        redactor.configuration(msgspec.to_builtins(kept))
    _learn(segments, size, redactor)
    learn_local_secrets(redactor, secrets)
    inputs = _inputs(segments, size * 2 // 3, redactor, missing)
    logs = _logs(state, size // 4, missing)
    return Excerpt(
        logs={name: redactor.text(text) for name, text in logs.items()},
        inputs=inputs,
        missing=missing,
    )


def _segments(folder: Path, missing: list[str]) -> list[Segment]:
    segments = []
    for path in segments_of(folder):
        try:
            segments.append(Segment(path))
        except JournalUnreadable as error:
            missing.append(f"inputs {path.name}: {error.problem}")
    if not segments:
        missing.append(f"inputs: there are none in {folder}")
    return segments


def _learn(segments: list[Segment], room: int, redactor: Redactor) -> None:
    """Before anything is copied: a node may repeat a new secret before the decider has it."""
    for segment in reversed(segments):
        _configured(segment.head.state, redactor)
        with contextlib.suppress(OSError, JournalUnreadable):  # the decider deletes old files
            for entry in Segment(segment.path).entries() if room > 0 else ():
                if entry.kind == "Configured":
                    _configured(bytes(entry.happened), redactor)
            room -= segment.path.stat().st_size


def _inputs(
    segments: list[Segment], room: int, redactor: Redactor, missing: list[str]
) -> dict[str, bytes]:
    """The newest segments that fit. A replay needs each from its beginning."""
    found: dict[str, bytes] = {}
    with tempfile.TemporaryDirectory(prefix="holdfast-excerpt-") as name:
        for segment in reversed(segments):
            copy = Path(name, segment.path.name)
            whole = _copy(segment, copy, room, redactor)
            if found and not whole:
                break
            found[copy.name] = copy.read_bytes()
            room -= len(found[copy.name])
            copy.unlink()
            if not whole:
                missing.append(f"the end of inputs {copy.name}: there is no room for it")
                break
    if left := len(segments) - len(found):
        missing.append(f"the {left} oldest files of inputs: there is no room for them")
    return found


def _copy(segment: Segment, path: Path, room: int, redactor: Redactor) -> bool:
    """Whether all of it found room."""
    head = replace(segment.head, state=_configured(segment.head.state, redactor))
    writer, entries = SegmentWriter(path, head), segment.entries()
    while batch := list(itertools.islice(entries, BATCH)):
        if writer.size >= room:
            writer.end("the rest found no room in the report")
            return False
        if redactor.may_hold(_encode(batch)) or any(one.kind == "Configured" for one in batch):
            batch = [_redacted(one, redactor) for one in batch]
        writer.append(batch)
    writer.end(segment.ended)
    return True


def _redacted(entry: Entry, redactor: Redactor) -> Entry:
    happened, effects = bytes(entry.happened), entry.effects
    if entry.kind == "Configured":
        happened = _configured(happened, redactor)
    elif redactor.may_hold(happened):
        happened = _encode(redactor.tree(_decode(happened)))
    if redactor.may_hold(effects):
        effects = _encode(redactor.tree(_decode(effects)))
    return Entry(entry.now, entry.kind, msgspec.Raw(happened), entry.ids, effects)


def _configured(raw: bytes, redactor: Redactor) -> bytes:
    """A state or an input that holds a configuration, as `cluster`."""
    tree: dict[str, Any] = _decode(raw)
    cluster = redactor.configuration(tree.pop("cluster"))
    cluster = {key: value for key, value in cluster.items() if key not in _UNREAD_SECTIONS}
    return _encode({**redactor.tree(tree), "cluster": cluster})


def _logs(state: Path, room: int, missing: list[str]) -> dict[str, str]:
    """Holdfast's own. What the protected programs print is their users' data."""
    files = sorted([*state.glob("log/*.log"), *state.glob("storage_replication/**/data_path.log")])
    share, found = room // (len(files) + 1), {}
    for file in files:
        try:
            with file.open("rb") as opened:
                opened.seek(max(0, file.stat().st_size - share - 1))
                name = "-".join(file.relative_to(state).parts).removeprefix("log-")
                found[name] = _last_lines(opened.read(share + 1), share)
        except OSError as error:
            missing.append(f"{file}: {error.strerror}")
    if not (state / "log").is_dir():
        if journal := _journal():
            found["journal.log"] = _last_lines(journal, share)
        else:
            missing.append(
                "the services' logs: they are not in systemd's journal. In Compose, take them "
                "from `docker compose logs`, and read them before you send them"
            )
    return found


def _journal() -> bytes:
    units = ("--unit=holdfast-bus", "--unit=holdfast@*")
    # Checks and agents run in these units too, and what they send to syslog is a user's output.
    own = ("_TRANSPORT=stdout", "+", "_PID=1")
    options = ("--quiet", "--output=short-iso-precise", f"--lines={LOG_LINES}")
    argv = ("journalctl", *options, *units, *own)
    ended = programs.run_blocking(argv, JOURNAL_WITHIN, merged=False)
    # Whole lines only: the beginning of a secret that is cut would not be recognised.
    return ended.output[: ended.output.rfind(b"\n") + 1]


def _last_lines(raw: bytes, most: int) -> str:
    """Whole lines only: the end of a secret that is cut would not be recognised."""
    whole = raw if len(raw) <= most else raw[-most:].partition(b"\n")[2]
    return whole.decode(errors="replace")


def main() -> None:
    """Do what the arguments say."""
    os.nice(10)
    state, secrets, size = sys.argv[1:]
    made = excerpt(Path(state), Path(secrets), sys.stdin.buffer.read(), int(size))
    sys.stdout.buffer.write(_encode(made))


if __name__ == "__main__":
    main()
