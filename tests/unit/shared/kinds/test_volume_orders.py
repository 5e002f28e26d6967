"""Which orders the kind `volume` sends to the storage service."""

from types import SimpleNamespace

import pytest

from holdfast.kinds.base import ActionFailed
from holdfast.kinds.volume.kind import VolumeKind
from holdfast.kinds.volume.section import VolumeResource
from holdfast.recovery.core.messages import RunAction
from holdfast.recovery.core.state import ResourceState
from holdfast.wire import Acknowledged


async def test_only_a_migration_spares_itself_an_order_that_was_just_carried_out():
    sent, replies = [], [Acknowledged(ok=False, error="not now")]

    async def request(_subject, order, _reply, timeout):
        sent.append(order.action)
        return replies.pop() if replies else Acknowledged(ok=True)

    def action(move):
        return RunAction(1, "start", "erp", "disk", 2, ResourceState(), 5.0, "i", "c", move=move)

    bus = SimpleNamespace(request=request)
    volume = VolumeKind(VolumeResource(volume="erp"), node="alpha", boot="b", bus=bus)
    with pytest.raises(ActionFailed):
        await volume.start(action("m"))
    for run in volume.start, volume.start, volume.stop, volume.stop, volume.start:
        await run(action("m"))
    assert sent == ["activate", "activate", "release", "activate"]
    sent.clear()
    for run in volume.stop, volume.stop:
        await run(action(""))
    assert sent == ["release", "release"]
