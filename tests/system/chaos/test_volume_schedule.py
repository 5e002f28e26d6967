"""A verify that is due begins by itself, and the record keeps what it found."""

import asyncio
import os
from types import SimpleNamespace

import pytest

from holdfast import clock
from holdfast.local.stopping import end
from holdfast.storage_replication.core import differences
from holdfast.storage_replication.shell.replicated.verification import Verification
from holdfast.structs import replace
from tests.support.volume_agents import VOLUME, WITHIN
from tests.support.waiting import until

pytestmark = pytest.mark.chaos


async def test_a_new_volume_is_verified_a_month_after_the_last_time(two):
    alpha, beta = two
    with beta.disk.open("r+b") as disk:
        os.pwrite(disk.fileno(), b"rot", 9 << 20)
        os.fsync(disk.fileno())
    long_ago = clock.wall_time_ago(differences.MONTH + 60)
    await alpha.register.change(
        VOLUME, lambda record: replace(record, verified_at=long_ago), within=WITHIN
    )
    verification = Verification(alpha.agent, lambda: SimpleNamespace(groups={}), lambda: False)
    alpha.agent.reports.listeners[VOLUME] = verification.on_event
    task = asyncio.create_task(verification.run())
    try:
        await until(lambda: beta.record.verified_at > long_ago, within=WITHIN, what="a verify")
    finally:
        await end(task)
    assert differences.known(beta.record, "beta") == (1, "alpha")
