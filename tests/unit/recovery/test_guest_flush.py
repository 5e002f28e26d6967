"""Flushes against a scripted guest agent. tests/system/guests/test_flush.py has a real guest."""

import asyncio

import pytest

from holdfast.kinds.base import ActionFailed
from holdfast.kinds.vm import freeze_mark, guard
from holdfast.kinds.vm.states import State
from holdfast.recovery.shell.flushes import guests
from holdfast.wire.images import FLUSHED, FlushReply, combine_flushes
from tests.support.guest_agent import RelayedDomain, WindowsAgent
from tests.support.waiting import until

FREEZE, THAW = "guest-fsfreeze-freeze", "guest-fsfreeze-thaw"


class Guest(RelayedDomain):
    """While `slow`, libvirt gives up on a freeze, which the test may carry out later."""

    def __init__(self, socket):
        super().__init__(socket)
        self.agent, self.slow = WindowsAgent("app", 0), False
        self.flusher = guests.Guests(lambda work, _: asyncio.create_task(work), lambda _: self)

    async def do(self, command, *options, within=None):
        if self.slow and FREEZE in options[-1]:
            raise ActionFailed("Guest agent is not responding: not available for now")
        return await super().do(command, *options)

    async def flush(self, *, migrating=False):
        reply = await self.flusher.flush(self.name, 10, lambda: migrating)
        assert bool(reply.problem) != bool(reply.flushed)
        return reply.flushed

    async def released(self):
        await until(lambda: not freeze_mark.marked_domains(), within=10, what="the mark is gone")
        assert not self.agent.frozen


@pytest.fixture
async def guest(tmp_path_factory, monkeypatch):
    folder = tmp_path_factory.mktemp("qga")
    monkeypatch.setattr(guard, "MARKS", folder)
    for name in "FIRST_PAUSE", "LONGEST_PAUSE", "END_WITHIN":
        monkeypatch.setattr(guests, name, 0.01)
    made = Guest(folder / "s")
    async with await asyncio.start_unix_server(made.agent.serve, folder / "s"):
        yield made
        await made.flusher.end()


async def test_each_request_has_a_freeze_of_its_own_and_a_thaw(guest):
    assert await asyncio.gather(guest.flush(), guest.flush()) == [True, True]
    await guest.released()
    assert [one for one in guest.agent.asked if one in (FREEZE, THAW)] == [FREEZE, THAW] * 2


async def test_the_freeze_of_another_program_is_left_alone(guest):
    guest.agent.frozen = True
    assert await guest.flush()
    assert guest.agent.asked == ["guest-fsfreeze-status"]


@pytest.mark.parametrize("obstacle", ["no agent", "no thaw", "migration", "no mark"])
async def test_a_guest_that_could_not_be_thawed_is_not_frozen(guest, obstacle, monkeypatch):
    guest.has_channel = obstacle != "no agent"
    guest.agent.blocked = {THAW} if obstacle == "no thaw" else set()
    if obstacle == "no mark":
        monkeypatch.setattr(guard, "MARKS", guard.MARKS / "s")
    expected = None if obstacle in ("no agent", "no thaw") else False
    assert await guest.flush(migrating=obstacle == "migration") is expected
    assert FREEZE not in guest.agent.asked


@pytest.mark.parametrize(
    ("error", "flushed"), [("QEMU guest agent is not connected", None), ("timed out", False)]
)
async def test_only_an_agent_that_runs_can_fail(guest, error, flushed, monkeypatch):
    async def fail(*_, **__):
        raise ActionFailed(f"Guest agent is not responding: {error}")

    monkeypatch.setattr(guest, "do", fail)
    assert await guest.flush() is flushed


def test_a_failure_outweighs_a_missing_agent():
    no_agent, failed = FlushReply(problem="a", flushed=None), FlushReply(problem="b")
    assert combine_flushes([]) == FLUSHED
    assert combine_flushes([FLUSHED, no_agent]) == no_agent
    assert combine_flushes([no_agent, failed, FLUSHED]) == FlushReply(problem="a; b", flushed=False)


async def test_a_guest_that_is_off_needs_no_flush(guest):
    guest.seen = State("shut off", "shutdown")
    assert await guest.flush()


async def test_a_freeze_that_overtakes_the_first_thaw_is_undone(guest, monkeypatch):
    guest.slow = True
    assert await guest.flush() is False
    await until(lambda: THAW in guest.agent.asked, within=10, what="the first thaw")
    guest.agent.frozen = True
    monkeypatch.setattr(guests, "LATE_FREEZE", 0.0)
    await guest.released()


async def test_a_restarted_recovery_thaws_once_libvirt_is_back(guest, monkeypatch):
    monkeypatch.setattr(guests, "LATE_FREEZE", 0.0)
    freeze_mark.put(guest.name)
    guest.agent.frozen, guest.has_channel = True, False
    guest.flusher.resume()
    await asyncio.sleep(0.05)
    assert freeze_mark.marked_domains() == [guest.name]
    guest.has_channel = True
    await guest.released()
