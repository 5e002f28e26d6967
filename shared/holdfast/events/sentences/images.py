"""Sentences about snapshots and exports."""

from holdfast.events import images
from holdfast.events.sentences.words import say


@say.register
def _(data: images.SnapshotCreated) -> str:
    kept = f"Snapshot {data.name} of {data.group} is kept on {data.node} ({data.stored} bytes)"
    return kept + _unflushed(data.flush_problem)


@say.register
def _(data: images.SnapshotFailed) -> str:
    return f"Snapshot {data.name} of {data.group} failed on {data.node}: {data.reason}"


@say.register
def _(data: images.SnapshotDeleted) -> str:
    return f"Snapshot {data.name} of {data.group} is deleted on {data.node}"


@say.register
def _(data: images.ExportFinished) -> str:
    done = f"The volumes of {data.group} were exported on {data.node} ({data.written} bytes)"
    return done + _unflushed(data.flush_problem)


@say.register
def _(data: images.ExportFailed) -> str:
    return f"An export of the volumes of {data.group} failed on {data.node}: {data.reason}"


def _unflushed(problem: str) -> str:
    return f", but may lack the latest writes: {problem}" if problem else ""
