"""An operator's stop is respected by the advice for a disaster, and by a rebuild."""

import asyncio
import json

from holdfast.console.disaster import sighting, sources
from holdfast.console.disaster.local import Here
from holdfast.console.disaster.survivors import Survivor
from holdfast.events.ownership import MoveKind
from holdfast.failover_decider.shell.stop_memory import StopMemory
from holdfast.ownership import Intent, OwnershipRecord
from holdfast.rescue.stops import STOPS, read_stops
from tests.support.waiting import until
from tests.unit.shared.config.test_volume_changes import cluster


def make_stop(group, **more):
    ids = dict.fromkeys(("id", "step", "incident", "cause"), "1")
    return OwnershipRecord(
        group=group, intent=Intent(kind=MoveKind.STOP, target=None, **ids, **more)
    )


async def remember(state, records, expected):
    """Run a decider's memory until its file holds the expected reasons."""
    (state / STOPS).parent.mkdir(exist_ok=True)
    memory = StopMemory(state)
    writer = asyncio.create_task(memory.run())
    for record in records:
        memory.note(record)
    await until(lambda: read_stops(state).reasons == expected)
    writer.cancel()


async def test_a_stop_is_kept_through_a_restart_until_its_record_ends_it(tmp_path):
    first = [make_stop("db", wish="audit"), make_stop("web"), make_stop("off", by_file=True)]
    await remember(tmp_path, first, {"db": "audit", "web": ""})
    await remember(tmp_path, [OwnershipRecord(group="web")], {"db": "audit"})


async def test_no_rescue_is_advised_for_a_stopped_group(tmp_path, monkeypatch):
    async def find_nobody(_):
        return []

    monkeypatch.setattr(sighting, "with_bus", find_nobody)  # the other machines are lost
    here = Here(cluster=cluster(), place="alpha", state=tmp_path, secrets=tmp_path)
    assert "holdfast rescue db" in (await here.view("no leader")).commands
    await remember(tmp_path, [make_stop("db", wish="audit")], {"db": "audit"})
    view = await here.view("no leader")
    assert ("holdfast rescue db" in view.commands, list(view.stopped)) == (False, ["db"])


def test_a_rebuild_leaves_a_stopped_group_down_unless_it_has_run_since():
    alpha = Survivor({"state": {STOPS: json.dumps({"reasons": {"db": "", "removed": ""}})}})
    assert sources.find_stopped(cluster(), {"alpha": alpha}, "alpha") == ["db"]
    journal = json.dumps({"group": "db", "epoch": 3, "phase": "active"})
    beta = Survivor({"state": {"recovery/groups/db.json": journal}})
    assert sources.find_stopped(cluster(), {"alpha": alpha, "beta": beta}, "alpha") == []
