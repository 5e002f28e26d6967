"""Signed requests on a cluster with TLS, against a place that reads and sends them."""

import asyncio
import getpass
import signal
from pathlib import Path

import msgspec
import pytest
from nats.aio.msg import Msg

from holdfast.bus import subjects
from holdfast.bus.bus import Bus, BusError
from holdfast.bus.requests import HEADER, Signer
from holdfast.console.provision import credentials
from holdfast.console.sandbox.demo.processes import run
from holdfast.events import decode_data, decode_envelope
from holdfast.events.system import OperatorRequest
from holdfast.history.feed import replay
from holdfast.keys import proofs
from holdfast.wire import ClearRequest, GroupRequest
from holdfast.wire.configurations import PlaceRequest
from holdfast.wire.notifier import ChannelTestRequest
from holdfast.wire.volumes import AcceptLoss
from tests.support.cluster import RunningCluster, eventually
from tests.support.cluster_fixture import running
from tests.support.waiting import until

pytestmark = pytest.mark.chaos
DECIDER = subjects.admin("decider")


async def answer(bus: Bus, body: bytes, headers: dict | None, subject: str = DECIDER) -> str:
    """The first answer that comes; none does during an election."""
    answers: list[Msg] = []

    async def answered() -> bool:
        try:
            answers.append(await bus.call(subject, body, timeout=5, headers=headers))
        except BusError:
            return False
        return True

    await eventually(answered, f"{subject} answers")
    return answers[0].data.decode()


async def signed(
    bus: Bus, request: msgspec.Struct, signer: Signer, subject: str = DECIDER
) -> dict[str, str]:
    """The headers for a request, with a challenge that has not been used."""
    body = msgspec.json.encode(request)
    challenge = await answer(bus, body, signer.headers(subject, body, ""), subject)
    return signer.headers(subject, body, msgspec.json.decode(challenge)["challenge"])


async def test_a_place_can_neither_repeat_nor_change_nor_make_a_request(tmp_path: Path) -> None:
    cluster = RunningCluster(tmp_path)
    secrets, name = cluster.local.secrets, cluster.local.cluster.cluster.name
    credentials.initialise(cluster.local.cluster, secrets, tls=True)
    async with running(cluster):
        reads = await cluster.local.connect("failover_decider@witness", timeout=60)
        sends = await cluster.local.connect("web@witness", timeout=60)
        try:
            await refuses_a_place(cluster, reads, sends)
        finally:
            await asyncio.gather(reads.close(), sends.close())
        await refuses_unsigned_and_records_signed(cluster)

        last = await cluster.seen("operator_request", request="restart")
        await cluster.recorded(last)
        stored = replay(cluster.operator, subject=subjects.event("operator_request"))
        events = [decode_envelope(raw, place="event") async for raw in stored]
        for envelope in events:
            data = decode_data(envelope)
            assert isinstance(data, OperatorRequest)
            assert data.request != "stop"
            assert data.operator.endswith("(shared key)")
            assert proofs.problem(data, name, envelope.subject) == ""
        await cluster.audit()


async def refuses_a_place(cluster: RunningCluster, reads: Bus, sends: Bus) -> None:
    captured: list[Msg] = []

    async def capture(message: Msg) -> None:
        if "signature" in (message.headers or {}).get(HEADER, ""):
            captured.append(message)

    await reads.client.subscribe(DECIDER, cb=capture)

    async def command_is_captured() -> bool:
        await run(cluster.holdfast("maintenance", "on", "--for", "1h", "--reason", "x"), timeout=90)
        return bool(captured)

    await eventually(command_is_captured, "the signed request is read on the witness")
    await cluster.seen("operator_request", operator=f"{getpass.getuser()} (shared key)")
    body, headers = captured[0].data, captured[0].headers
    assert "sent before" in await answer(sends, body, headers)
    assert "does not fit" in await answer(sends, body.replace(b"3600", b"9600"), headers)
    assert "only signed requests" in await answer(sends, body, None)

    stop = GroupRequest(action="stop", group="ledger", operator="ann")
    raw = msgspec.json.encode(stop)
    assert "no operator's" in await answer(sends, raw, await signed(sends, stop, reads.signer))
    assert "page offers" in await answer(sends, raw, await signed(sends, stop, sends.signer))

    await cluster.lead_from("alpha")
    withheld = await signed(sends, stop, cluster.operator.signer)
    old = cluster.send("alpha", "failover_decider", signal.SIGTERM)
    await cluster.restarted("alpha", "failover_decider", old)
    for leader in ("beta", "alpha"):
        await cluster.lead_from(leader)
        assert "receiver has changed" in await answer(sends, raw, withheld)
        assert "sent before" in await answer(sends, body, headers)
    await until(lambda: any(one.name == "message_rejected" for one in cluster.follower.seen))


async def refuses_unsigned_and_records_signed(cluster: RunningCluster) -> None:
    """At each kind of receiver."""
    bus = cluster.operator
    for subject, request in (
        (DECIDER, ClearRequest(scope="node", name="beta", operator="ann")),
        (subjects.notifier_admin("witness"), ChannelTestRequest(channel="log", operator="ann")),
        (subjects.storage_admin("beta"), AcceptLoss(volume="ledger", operator="ann")),
        (DECIDER, PlaceRequest(place="beta", restart=["monitor"], operator="ann")),
    ):
        body = msgspec.json.encode(request)
        assert "only signed requests" in await answer(bus, body, None, subject)
        headers = await signed(bus, request, bus.signer, subject)
        assert "signed" not in await answer(bus, body, headers, subject)
        assert "sent before" in await answer(bus, body, headers, subject)
