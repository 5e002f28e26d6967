"""An ordered stop waits for the monitor to drop the group; a stop for the lease does not."""

import asyncio
from unittest.mock import AsyncMock, Mock

import pytest

from holdfast.kinds.base import ResourceState, RunAction
from holdfast.recovery.core.messages import ActionDone
from holdfast.recovery.core.state import GroupState, Job
from holdfast.recovery.shell.groups.actor import Actor, Inputs


@pytest.mark.parametrize(("kind", "wanted"), [("stop", ["unwatched", "run"]), ("lease", ["run"])])
async def test_the_monitor_hears_first_of_an_ordered_stop(kind, wanted) -> None:
    steps = Mock(unwatched=AsyncMock(), run=AsyncMock())
    steps.run.return_value = ActionDone(number=1, ok=True, took=0.0)
    job = Job(kind=kind, steps=(), root="r", last="r", incident="i", began=0.0, ran=True)
    state = GroupState(group="web", boot="b", phase="stopping", resources={}, work=job)
    plan = Mock(resources={})
    actor = Actor(
        plan,
        state,
        Inputs(),
        steps,
        Mock(),
        Mock(),
        Mock(),
        float,
        asyncio.Event(),
        steps.unwatched,
    )
    await actor._act(RunAction(1, "stop", "web", "it", 1, ResourceState(), 5.0, "i", "r"))
    assert [name for name, *_ in steps.mock_calls] == wanted
