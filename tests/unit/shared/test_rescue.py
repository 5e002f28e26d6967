"""Which notice of a rescue counts, and what the files beside a copy say."""

import asyncio
from types import SimpleNamespace

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from holdfast.console.provision.operators import new_seed
from holdfast.failover_decider.core.messages import RescuesChecked
from holdfast.failover_decider.core.state import initial
from holdfast.failover_decider.shell import rescues
from holdfast.keys import operators
from holdfast.rescue import copies, files, notices, sides
from holdfast.rescue.mark import REBUILT, Rebuilt, epoch_above, never_joined
from holdfast.structs import replace
from holdfast.timing import PROFILES
from tests.support.decider_world import cluster

NOTICE = notices.Notice(cluster="w", node="beta", groups=["g0"], at="2026-01-01T00:00:00Z")
SUPERBLOCK = 'checksum\n{"uuid": "u", "member": "beta", "size": 4096, "epoch": 7}'
LONG = pytest.param(b"[" * 600_000, id="long")


@pytest.fixture
def signed(tmp_path):
    (tmp_path / "failover_decider.nk").write_bytes(new_seed())
    return notices.sign(NOTICE, tmp_path)


@pytest.mark.parametrize(
    ("listed_as", "counts"),
    [
        ("failover_decider@beta", True),
        ("failover_decider@beta+previous", True),
        ("failover_decider@alpha", False),
        ("monitor@beta", False),
        ("reader", False),
    ],
)
def test_only_the_decider_of_that_place_signs_for_it(signed, listed_as, counts):
    assert notices.counts(signed, "w", {listed_as: signed.key}) is counts


def test_a_key_that_is_no_longer_listed_does_not_count(signed):
    assert not notices.counts(signed, "w", {"failover_decider@beta": "UNEWKEY"})


@pytest.mark.parametrize(
    "change", [{"groups": []}, {"at": ""}, {"cluster": "x"}, {"signature": ""}, {"signature": "ü"}]
)
def test_a_changed_notice_does_not_count(signed, change):
    changed = replace(signed, **change)
    assert not notices.counts(changed, changed.cluster, {"failover_decider@beta": signed.key})


@pytest.mark.parametrize("reply", [None, b"", b"SSH-2.0\r\n", b"[{}]\n", b"\xff\n", LONG])
async def test_another_program_on_that_port_is_no_rescue(signed, reply, tmp_path, monkeypatch):
    register = {"failover_decider@beta": signed.key}
    (tmp_path / operators.REGISTER).write_bytes(msgspec.json.encode(register))

    def answer(_, writer):
        writer.write(msgspec.json.encode([NOTICE, signed]) if reply is None else reply)
        writer.close()

    async with await asyncio.start_server(answer, "127.0.0.1", 0) as server:
        monkeypatch.setattr(notices, "RESCUE_PORT", server.sockets[0].getsockname()[1])
        found = await notices.ask(cluster(), ["beta"], tmp_path)
    assert found == ([signed] if reply is None else [])


async def test_a_decider_that_has_booted_waits_for_a_slow_survivor(signed, tmp_path, monkeypatch):
    register = {"failover_decider@beta": signed.key}
    (tmp_path / operators.REGISTER).write_bytes(msgspec.json.encode(register))
    monkeypatch.setattr(notices, "ASK_WITHIN", 0.1)
    (tmp_path / "failover_decider").mkdir()
    timing, home, fed = PROFILES["standard"], SimpleNamespace(state=tmp_path), []
    rt = SimpleNamespace(
        cluster=cluster(), place="alpha", timing=timing, secrets=tmp_path, home=home
    )
    booted = replace(initial(rt.cluster, timing, "alpha", "boot", 0.0), may_lead_until=0.0)

    async def answer_late(_, writer):
        await asyncio.sleep(5 * notices.ASK_WITHIN)
        writer.write(msgspec.json.encode([signed]))
        writer.close()

    async def other_voters():
        return ["witness"]

    async with await asyncio.start_server(answer_late, "127.0.0.1", 0) as server:
        monkeypatch.setattr(notices, "RESCUE_PORT", server.sockets[0].getsockname()[1])
        await asyncio.wait_for(rescues.watch(rt, lambda: booted, other_voters, fed.append), 20)
    assert fed == [RescuesChecked(0.0)]


@pytest.mark.parametrize(("instance", "in_sync"), [("new", True), ("earlier", False)])
def test_what_was_known_of_an_earlier_copy_does_not_count(instance, in_sync):
    known = msgspec.json.encode(copies.LastKnown(instance=instance, in_sync=True)).decode()
    copy = copies.parse({"superblock": SUPERBLOCK, "instance": "new\n", copies.LAST_KNOWN: known})
    assert (copy.epoch, copy.known.in_sync) == (7, in_sync)


@given(st.integers(0, len(SUPERBLOCK)), st.text())
def test_damaged_files_promise_nothing(length, known):
    texts = {"superblock": SUPERBLOCK[:length], "instance": "id", copies.LAST_KNOWN: known}
    copy = copies.parse(texts)
    assert copy is None if length < len(SUPERBLOCK) else not copy.known.in_sync


@given(st.lists(st.integers(0, 10**9), min_size=1))
def test_the_epoch_of_a_rescue_is_above_all_known_ones(known):
    assert epoch_above(known) > max(known)


@pytest.mark.parametrize(("key", "left_out"), [("UNUSABLE", ["witness"]), ("UNEW", [])])
def test_a_voter_has_never_joined_until_it_gets_keys(tmp_path, key, left_out):
    files.store(tmp_path / REBUILT, Rebuilt(absent={"witness": "UNUSABLE"}))
    assert never_joined(tmp_path) == []
    register = {"failover_decider@witness": key}
    (tmp_path / operators.REGISTER).write_bytes(msgspec.json.encode(register))
    assert never_joined(tmp_path) == left_out


@pytest.mark.parametrize("account", [b"", b"{}\n", b'{"node": "other"}\n', b"\xff", LONG])
async def test_a_rescuer_without_an_account_is_known_by_its_notice(account, tmp_path, monkeypatch):
    def answer(_, writer):
        writer.write(b"[]\n" + account)
        writer.close()

    async with await asyncio.start_server(answer, "127.0.0.1", 0) as server:
        monkeypatch.setattr(notices, "RESCUE_PORT", server.sockets[0].getsockname()[1])
        found = await sides.gather(cluster(), "alpha", tmp_path, NOTICE)
    assert found == [sides.Account(node="beta", rescued=["g0"]), sides.Account(node="alpha")]
