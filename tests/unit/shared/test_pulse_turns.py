"""A node is heard every `pulse_every`, whether its two services take turns or one is alone."""

import asyncio
import itertools

import pytest

from holdfast.local import ticks
from holdfast.local.pulse_turns import PulseTurns
from holdfast.timing import PROFILES

END = 20.0


def pulses(monkeypatch, timing, ends=(END, END)):
    """When each of the two services sends a pulse, on virtual time, until its end."""
    services = [PulseTurns(timing, second=second) for second in (False, True)]
    due, sent, now = [0.013, 0.021], ([], []), 0.0

    async def wait(_, period, offset):
        due[who] = now + ticks.until(period, offset) + 0.001

    monkeypatch.setattr(ticks, "wait", wait)
    monkeypatch.setattr("holdfast.local.ticks.time.time", lambda: now)
    monkeypatch.setattr("holdfast.clock.monotonic", lambda: now)
    monkeypatch.setattr("holdfast.local.pulse_turns.MIN_GAP", 0.0)
    while living := [one for one in (0, 1) if due[one] < ends[one]]:
        who = min(living, key=due.__getitem__)
        now = due[who]
        sent[who].append(now)
        services[1 - who].heard_other(now)
        asyncio.run(services[who].wait(asyncio.Event()))
    return sent


def gaps(times, since):
    return [b - a for a, b in itertools.pairwise(sorted(times)) if a >= since]


@pytest.mark.parametrize("profile", ["standard", "tolerant"])
def test_two_services_take_turns(monkeypatch, profile):
    timing = PROFILES[profile]
    first, second = pulses(monkeypatch, timing)
    assert max(gaps(first + second, 2)) == pytest.approx(timing.pulse_every, abs=0.01)
    assert min(gaps(first, 2) + gaps(second, 2)) == pytest.approx(2 * timing.pulse_every, abs=0.01)


@pytest.mark.parametrize("ends", [(5.1, END), (END, 5.1), (5.35, END), (END, 5.35)])
def test_a_service_that_is_left_alone_misses_one_tick_at_most(monkeypatch, ends):
    timing = PROFILES["standard"]
    first, second = pulses(monkeypatch, timing, ends)
    late = [gap for gap in gaps(first + second, 2) if gap > timing.pulse_every + 0.01]
    assert late == [pytest.approx(2 * timing.pulse_every, abs=0.01)]


def test_a_profile_without_room_for_turns_keeps_all_pulses(monkeypatch):
    timing = PROFILES["fast"]
    for one in pulses(monkeypatch, timing):
        assert max(gaps(one, 2)) == pytest.approx(timing.pulse_every, abs=0.01)
