"""The demonstration on a machine so busy that the ledger stops before the story kills it."""

from types import SimpleNamespace

import pytest

from holdfast.console.sandbox.demo.processes import run
from holdfast.console.sandbox.demo.stage import LocalStage
from holdfast.console.sandbox.demo.story import Story
from tests.support.waiting import gone

pytestmark = pytest.mark.chaos


class LedgerLeavesFirst(LocalStage):
    left = False

    async def kill_ledger(self, pid):
        if not self.left:
            self.left = True
            code, said = await run(self.holdfast("switchover", "ledger"), timeout=120)
            assert (code, gone(pid)) == (0, True), said
        return await super().kill_ledger(pid)


async def test_a_ledger_that_has_left_alpha_is_brought_back_and_killed(tmp_path):
    stage = LedgerLeavesFirst(tmp_path, print)
    try:
        outcome = await Story(stage, SimpleNamespace(step=print, note=print), width=100).play()
    finally:
        await stage.stop()
    assert outcome.kept, [one for one in outcome.promises if not one.kept]
