"""The gate before every request that changes something, and the proof that it leaves."""

import importlib
import pkgutil
import time
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import get_args

import msgspec
import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from holdfast import wire
from holdfast.bus.bus import Bus
from holdfast.bus.decoding import Rejects
from holdfast.bus.requests import (
    CHALLENGE_LASTS,
    HEADER,
    MOST_CHALLENGES,
    Challenges,
    Gate,
    Signer,
)
from holdfast.client import sign_in
from holdfast.config.model import ClusterFile
from holdfast.config.web import Web, WebUser
from holdfast.console.provision import credentials
from holdfast.console.provision.operators import new_seed
from holdfast.events.policies import Scope
from holdfast.events.signatures import WebGrant
from holdfast.keys import confirmation, operators, proofs
from holdfast.keys.operators import Operator, Operators
from holdfast.structs import replace
from holdfast.wire import (
    AdminRequest,
    ClearRequest,
    FenceRequest,
    GroupRequest,
    LeadRequest,
    MaintenanceRequest,
    Refused,
    ScheduleRequest,
    StatusRequest,
    domains,
    images,
    logs,
    rehearsals,
    restores,
    views,
    volumes,
)
from holdfast.wire.audit import CommandRequest, LossRequest
from holdfast.wire.changes import QUESTIONS, Described, changes, may_change, request_event
from holdfast.wire.configurations import ApplyRequest, PlaceRequest
from holdfast.wire.message import Challenge, Change, Message
from holdfast.wire.notifier import AcknowledgeRequest, ChannelTestRequest
from tests.support.decider_world import cluster

SUBJECT = "ha.admin.decider"
BY = {"operator": "bob"}
OF = {"volume": "data", **BY}
STOP = GroupRequest(action="stop", group="shop", **BY)
MOVE = GroupRequest(action="switchover", group="shop", target="beta", **BY)
WORK = MaintenanceRequest(action="on", scope=Scope.NODE, name="beta", seconds=60.0, **BY)
ACKNOWLEDGE = AcknowledgeRequest(place="beta", incident="shop", seconds=9.0, reason="ü", **BY)
CHANGES = [
    *(STOP, MOVE, WORK, ACKNOWLEDGE),
    replace(WORK, scope=Scope.CLUSTER, network=True),
    LeadRequest(place="beta", **BY),
    ScheduleRequest(group="shop", at=2e9, **BY),
    ClearRequest(scope="node", name="beta", **BY),
    PlaceRequest(place="beta", restart=["monitor"], **BY),
    ChannelTestRequest(channel="mail", **BY),
    CommandRequest(command="rescue", arguments={"group": "shop"}, **BY),
    LossRequest(places=["beta"], reason="a new disk", losses=["0" * 32], **BY),
    rehearsals.RehearseRequest(group="shop", run="true", **BY),
    rehearsals.FollowRequest(rehearsal="1", **BY),
    restores.RestoreVolumes(
        id="1",
        group="shop",
        volumes=[restores.RestoredVolume(volume="data", size=1)],
        cut_at="",
        **BY,
    ),
    domains.DefineRequest(domain="erp", digest="0" * 64, **BY),
    views.OpenViews(id="a", volumes=["data"], **BY),
    views.CloseViews(id="a", **BY),
    images.CreateSnapshot(group="shop", name="friday", **BY),
    images.DeleteSnapshot(group="shop", name="friday", **BY),
    volumes.CreateVolume(**OF),
    volumes.ChangeMember(action="add", member="beta", **OF),
    volumes.ResizeVolume(**OF),
    volumes.VerifyVolume(member="beta", **OF),
    volumes.RepairVolume(source="beta", **OF),
    volumes.FallBackVolume(**OF),
    volumes.AcceptLoss(**OF),
    volumes.ResolveSplit(discard="beta", **OF),
]


@dataclass
class Service:
    """A receiver on beta. `ann` has a key of her own, `old` had one."""

    cluster: ClusterFile
    secrets: Path
    rejects: Rejects
    place: str = "beta"

    def __post_init__(self) -> None:
        self.gate, self.done = Gate(self), []

    def signer(self, user: str, grant=msgspec.UNSET) -> Signer:
        return Signer(self.cluster.cluster.name, credentials.seed_file(self.secrets, user), grant)

    def list_operators(self, *, unsigned: bool) -> None:
        entries = [
            Operator(name=name, key=credentials.public_key(self.signer(user).seed), retired=retired)
            for name, user, retired in [
                ("shared", "operator", False),
                ("ann", "ann", False),
                ("old", "old", True),
            ]
        ]
        listed = Operators(serial=1, operators=entries, unsigned=unsigned)
        (self.secrets / operators.FILE).write_bytes(msgspec.json.encode(listed))

    async def gets(self, request, headers, *, subject=SUBJECT, body=None):
        async def handler(admitted):
            self.done.append(admitted)

        body = body or msgspec.json.encode(request)
        return await self.gate(subject, headers, body, request, handler)

    async def headers(self, request, signer, *, body=None):
        body = body or msgspec.json.encode(request)
        challenge = await self.gets(request, signer.headers(SUBJECT, body, ""))
        return signer.headers(SUBJECT, body, challenge.challenge)

    async def signed(self, request, user, grant=msgspec.UNSET):
        return await self.gets(request, await self.headers(request, self.signer(user, grant)))

    def grant(self, user: str, now: float) -> WebGrant:
        signer = self.signer(user)
        link = sign_in.link(signer.cluster, signer.seed, user=user, login="root", now=now)
        signers = [(user, credentials.public_key(signer.seed))]
        return sign_in.claim_of(link, signer.cluster, signers, now).grant


@pytest.fixture
def service(tmp_path: Path) -> Service:
    users = {"bob": WebUser(password="", may="act"), "eve": WebUser(password="")}
    made = Service(replace(cluster(), web=Web(users=users)), tmp_path, Rejects(lambda _: None))
    register = {}
    for user in ("operator", "ann", "old", "failover_decider@beta", "web@beta", "web@gone"):
        seed = made.signer(user).seed
        seed.parent.mkdir(exist_ok=True)
        seed.write_bytes(new_seed())
        register[user] = credentials.public_key(seed)
    (tmp_path / operators.REGISTER).write_bytes(msgspec.json.encode(register))
    made.list_operators(unsigned=False)
    return made


def said(reply) -> str:
    return msgspec.json.encode(reply).decode()


def test_every_request_is_a_listed_question_or_a_change_that_is_tested_and_recorded() -> None:
    for module in pkgutil.iter_modules(wire.__path__):
        importlib.import_module(f"holdfast.wire.{module.name}")

    def below(kind):
        return {leaf for one in kind.__subclasses__() for leaf in below(one) or {one}}

    recorded = below(Change) - {logs.LogsRequest}  # which is signed only for its reply's sake
    assert recorded == set(map(type, CHANGES)) == {*get_args(Described), AcknowledgeRequest}
    others = {kind for kind in get_args(AdminRequest) if may_change(SUBJECT, kind)} - below(Change)
    assert others == {FenceRequest, ApplyRequest}
    tags = [kind.__struct_config__.tag for kind in below(Message)]
    assert all(tags.count(tag) == 1 for tag in QUESTIONS)
    assert not changes(SUBJECT, PlaceRequest(place="beta"))


async def test_a_new_type_of_request_cannot_be_served_without_a_gate() -> None:
    class Future(msgspec.Struct, tag="future"):
        pass

    with pytest.raises(TypeError, match="takes changes"):
        await Bus([], name="test").serve("ha.admin.new", StatusRequest | Future, print)


async def test_each_change_is_done_once_under_the_name_of_its_key(service: Service) -> None:
    for request in CHANGES:
        service.done.clear()
        assert "only signed requests" in said(await service.gets(request, {}))
        headers = await service.headers(request, service.signer("ann"))
        assert service.done == []
        await service.gets(request, headers)
        assert "sent before" in said(await service.gets(request, headers))
        (done,) = service.done
        assert done == replace(request, operator="ann", proof=done.proof)
        if request is not ACKNOWLEDGE:
            event, name = request_event(done), service.cluster.cluster.name
            assert proofs.problem(event, name, "group/shop") == ""


async def test_the_shared_key_is_named_whatever_its_holder_states(service: Service) -> None:
    await service.signed(replace(STOP, operator="ann"), "operator")
    assert (service.done[0].operator, service.done[0].proof.signer) == (
        "ann (shared key)",
        "shared",
    )


async def test_a_signature_counts_for_nothing_else(service: Service) -> None:
    ann = service.signer("ann")
    headers = await service.headers(STOP, ann)
    elsewhere = await service.headers(STOP, Signer("another", ann.seed))
    for reply in (
        await service.gets(replace(STOP, group="bank"), headers),
        await service.gets(STOP, headers, subject="ha.admin.other"),
        await service.gets(STOP, elsewhere),
    ):
        assert "does not fit" in reply.reason
    service.gate = Gate(service)  # as after a restart, or at another leader
    assert "receiver has changed" in (await service.gets(STOP, headers)).reason
    assert "is retired" in (await service.signed(STOP, "old")).reason
    for user in ("failover_decider@beta", "web@gone"):
        assert "no operator's" in (await service.signed(MOVE, user)).reason
    assert service.done == []


async def test_a_confirmation_is_taken_only_from_the_key_that_made_it(service: Service) -> None:
    ann = service.signer("ann")
    confirmed = confirmation.sign(
        ann.seed,
        cluster=ann.cluster,
        action="confirm",
        node="beta",
        boot="1",
        operator="ann",
        now=datetime.now(UTC),
    )
    assert "only signed" in (await service.gets(confirmed, {})).reason
    assert "another key's" in (await service.signed(confirmed, "operator")).reason
    await service.signed(confirmed, "ann")
    assert service.done == [confirmed]


async def test_no_list_admits_an_unsigned_request(service: Service) -> None:
    service.list_operators(unsigned=True)
    assert isinstance(await service.gets(STOP, {}), Refused)
    (service.secrets / operators.FILE).write_text("{")
    assert "cannot be read" in (await service.signed(STOP, "ann")).reason
    await service.gets(StatusRequest(), {})
    assert service.done == [StatusRequest()]


async def test_a_web_key_asks_only_what_the_page_offers_for_who_may_act(service: Service) -> None:
    for request in CHANGES:
        await service.signed(replace(request, operator="bob (web)"), "web@beta")
    assert [replace(one, proof=msgspec.UNSET) for one in service.done] == [
        replace(one, operator="bob via web@beta") for one in (MOVE, WORK, ACKNOWLEDGE)
    ]
    service.done.clear()
    for name in ("eve (web)", "ann (web)", ""):
        reply = await service.signed(replace(MOVE, operator=name), "web@beta")
        assert "may not act" in reply.reason
    now = time.time()
    valid = service.grant("ann", now)
    for grant in (
        service.grant("ann", now - 2 * sign_in.SESSION_LASTS),
        service.grant("old", now),
        service.grant("web@beta", now),
        replace(valid, until=valid.until + 1),
    ):
        assert "sign-in has expired" in (await service.signed(MOVE, "web@beta", grant)).reason
    await service.signed(MOVE, "web@beta", valid)
    (event,) = map(request_event, service.done)
    assert event.operator == "ann via web@beta"
    name = service.cluster.cluster.name
    assert proofs.problem(event, name, "group/shop") == ""
    assert proofs.problem(replace(event, operator="ann"), name, "group/shop")


async def test_a_proof_does_not_prove_another_event(service: Service) -> None:
    await service.signed(MOVE, "ann")
    event, name = request_event(service.done[0]), service.cluster.cluster.name
    other_body = replace(event.proof, body=event.proof.body.replace("beta", "alpha"))
    assert proofs.problem(event, name, "group/bank")
    assert proofs.problem(event, "another", "group/shop")
    for changed in (
        replace(event, request="stop"),
        replace(event, arguments={"target": "alpha"}),
        replace(event, arguments={"target": "alpha"}, proof=other_body),
        replace(event, proof=msgspec.UNSET),
    ):
        assert proofs.problem(changed, name, "group/shop")


async def test_a_body_that_the_record_cannot_keep_is_refused(service: Service) -> None:
    for extra, problem in ((b"x" * 9000, "too long"), (b"\xff", "not UTF-8")):
        body = b'{"more":"' + extra + b'",' + msgspec.json.encode(STOP)[1:]
        headers = await service.headers(STOP, service.signer("ann"), body=body)
        assert problem in (await service.gets(STOP, headers, body=body)).reason


async def test_who_is_not_addressed_sends_no_challenge(service: Service) -> None:
    service.gate = Gate(service, lambda _: False)
    assert await service.gets(STOP, {HEADER: "{}"}) is None
    assert service.done == []


def test_a_challenge_expires_and_few_are_kept() -> None:
    challenges = Challenges()
    oldest, late, timely, *_ = (challenges.issue(5.0) for _ in range(MOST_CHALLENGES + 1))
    assert not challenges.use(oldest, 5.0)
    assert not challenges.use(late, 5.0 + CHALLENGE_LASTS)
    assert challenges.use(timely, 4.0 + CHALLENGE_LASTS)


ANY_TEXT = st.text(st.characters(), max_size=20)
FIELDS = st.dictionaries(st.sampled_from(["key", "challenge", "signature", "grant"]), st.text())


@settings(max_examples=60, suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(header=ANY_TEXT | FIELDS.map(said))
async def test_no_header_without_a_key_gets_anything_done(service: Service, header: str) -> None:
    assert isinstance(await service.gets(STOP, {HEADER: header}), Refused | Challenge)
    assert service.done == []
