"""A drain keeps its number of moves under way, and their followers share the leader's status."""

import asyncio

from holdfast.client import draining
from holdfast.client.leader import read_status
from holdfast.structs import replace
from tests.unit.console.test_node_drained import running, seen


class Leader:
    """In place of the bus: answers with the status as it was when the question came."""

    def __init__(self, groups):
        self.status, self.questions = seen(running({name: {} for name in groups})), 0
        self.asked = asyncio.Event()

    async def request(self, *_, **__):
        self.questions += 1
        self.asked.set()
        status = self.status
        await asyncio.sleep(0)
        return status

    def put(self, name, **changes):
        groups = [replace(g, **changes) if g.group == name else g for g in self.status.groups]
        self.status = replace(self.status, groups=groups)


async def test_readers_share_a_question_but_none_that_was_sent_before_them():
    leader = Leader(["g0"])
    early = asyncio.create_task(read_status(leader, wait=0))
    await leader.asked.wait()
    leader.put("g0", owner="beta")
    late = await asyncio.gather(*(read_status(leader, wait=0) for _ in range(20)))
    assert (await early).groups[0].owner == "alpha"
    assert {one.groups[0].owner for one in late} == {"beta"}
    assert leader.questions == 2


async def test_a_slow_move_keeps_only_its_own_place_and_a_refused_one_is_asked_again():
    leader, under_way, began = Leader(["g0", "g1", "g2", "g3"]), set(), []
    last_has_left = asyncio.Event()

    async def move(group):
        name = group.group
        began.append(name)
        if name == "g1" and not last_has_left.is_set():
            return "refused"
        under_way.add(name)
        assert len(under_way) <= 2
        leader.put(name, phase="stopping")
        await (last_has_left.wait() if name == "g0" else asyncio.sleep(0.01))
        leader.put(name, phase="active", owner="beta")
        under_way.remove(name)
        if name == "g3":
            last_has_left.set()
        return ""

    async with asyncio.timeout(30):
        drained = await draining._emptied(leader, "alpha", move, 2, 30.0, "")
    assert drained.empty
    assert began == ["g0", "g1", "g2", "g3", "g1"]


async def test_a_reader_of_the_whole_status_never_gets_a_brief_one():
    class Echo:
        async def request(self, _subject, request, *_, **__):
            await asyncio.sleep(0)
            return request

    bus, wanted = Echo(), [True, True, False, True, False]
    answers = await asyncio.gather(*(read_status(bus, wait=0, brief=brief) for brief in wanted))
    assert [one.brief for one in answers] == wanted
