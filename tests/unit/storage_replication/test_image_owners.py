"""What an image says if the owner's recovery does not listen, as that of version 1.1.0."""

from types import SimpleNamespace

import pytest

from holdfast.bus.bus import Bus
from holdfast.storage_replication.shell.snapshots import owners
from holdfast.wire.volumes import VolumePulse


@pytest.mark.parametrize(("role", "flushed"), [("primary", False), (None, False), ("off", True)])
async def test_silence_is_a_problem_unless_the_group_is_heard_to_be_stopped(
    role, flushed, monkeypatch
):
    async def heard_copies():
        copy = VolumePulse(volume="orders", epoch=1, size=1, role=role, standing="in_sync")
        return {"alpha": [copy]} if role else {}

    monkeypatch.setattr(owners, "PAUSES", (0.0,))
    asking = owners.Owners(SimpleNamespace(bus=Bus([], name="unconnected")), {}.get)
    monkeypatch.setattr(asking, "heard_copies", heard_copies)
    assert (await asking.flush("alpha", "shop", ["orders"])).flushed is flushed
