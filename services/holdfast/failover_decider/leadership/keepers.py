"""The streams stay with the voters, also where a cluster's places or votes have changed."""

import asyncio
import logging
from collections.abc import Callable

from holdfast.bus.bus import BusError
from holdfast.bus.members import leave_to_voters
from holdfast.bus.streams import BucketsLost
from holdfast.failover_decider.leadership.buckets import Buckets
from holdfast.failover_decider.leadership.voter_store import VoterStoreError
from holdfast.service import Runtime

POLL_INTERVAL = 10.0
_log = logging.getLogger("holdfast.decider")


async def keep_to_voters(runtime: Runtime, buckets: Buckets, leads: Callable[[], bool]) -> None:
    """Whenever this place leads, until it has seen that only voters keep streams."""
    said, settled = "", False
    while True:
        await asyncio.sleep(POLL_INTERVAL)
        if not leads():
            continue
        try:
            if await leave_to_voters(runtime.cluster, runtime.bus.servers, runtime.secrets):
                await buckets.ensure()
                if settled:
                    return
                settled = True  # once more: streams that are on their way keep their old settings
        except (BusError, BucketsLost, VoterStoreError) as error:
            if error.problem != said:
                _log.warning("places without a vote may keep streams: %s", error)
            said = error.problem
