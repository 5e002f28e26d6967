"""The part of the example story in which a group's volumes are copied."""

from typing import Any

from docs.generate.example.recorder import Recorder
from holdfast.events import images
from holdfast.events.system import OperatorRequest

_FULL = "too little space is left in /var/lib/holdfast-volumes/holdfast-snapshots/alpha"


def snapshots_and_exports(record: Recorder) -> None:
    """Ana's first snapshot and her first export fail, and the second ones succeed."""
    of: dict[str, Any] = {"group": "ledger", "node": "alpha"}
    cut_at = "2026-01-15T09:30:00Z"
    for request, result in (
        ("create_snapshot", images.SnapshotFailed(**of, name="friday", reason=_FULL)),
        (
            "create_snapshot",
            images.SnapshotCreated(**of, name="friday", cut_at=cut_at, stored=3 << 30),
        ),
        ("delete_snapshot", images.SnapshotDeleted(**of, name="friday")),
    ):
        asked = OperatorRequest(operator="ana", request=request, arguments={"group": "ledger"})
        record(
            "alpha", "storage_replication", result, record("alpha", "storage_replication", asked)
        )
    broken = images.ExportFailed(**of, reason="standard output: Broken pipe")
    record("alpha", "storage_replication", broken)
    record("alpha", "storage_replication", images.ExportFinished(**of, written=3 << 30))
