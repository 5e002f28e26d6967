"""A slow round of the dead man's switch spares what starts under the next lease."""

import threading

import pytest

from holdfast.kinds.process.section import ProcessResource
from holdfast.workloads import processes
from tests.support.supervised import supervised

pytestmark = pytest.mark.usefixtures("reaped")
WITHIN = 30.0


async def test_a_round_that_outlasts_a_stop_spares_the_next_start(tmp_path, monkeypatch):
    members, reading, proceed = processes.members, threading.Event(), threading.Event()

    def slow_members(workload):
        if threading.current_thread().name == "dead-man":
            reading.set()
            proceed.wait(WITHIN)
        return members(workload)

    monkeypatch.setattr(processes, "members", slow_members)
    with supervised(ProcessResource(command=["sleep", "1000"]), tmp_path) as server:
        await server.start()
        server.end_lease()
        assert reading.wait(WITHIN)
        assert (await server.stop()).killed
        server.grant_lease()
        await server.start()
        proceed.set()
        server.close()  # waits for the end of the round
        await processes.wait_ended([processes.parse_instance(server.known.instance)], 0.2)
        assert server.kind.alive(server.known)
        assert not (await server.stop()).killed
