"""Operators come and go on a real cluster with TLS, and no place can make their console lie."""

import asyncio
import contextlib
import json
import shutil
import tarfile
from collections.abc import AsyncIterator, Awaitable, Callable
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio

from holdfast.applied.signed import digest, pack, sign
from holdfast.bus import reserved, subjects
from holdfast.bus.bus import BusError
from holdfast.client import configurations
from holdfast.client.configurations import Revision
from holdfast.client.connection import Unreachable, Which, connect
from holdfast.clock import wall_time
from holdfast.console.commands import operator
from holdfast.console.commands.audit import audit_verify
from holdfast.console.commands.backup import backup
from holdfast.console.commands.config_apply import apply, edit, rollback
from holdfast.console.commands.config_history import diff, history, show
from holdfast.console.config import verified
from holdfast.console.config.verified import Unverified
from holdfast.console.provision import credentials
from holdfast.console.provision.operators import SEED
from holdfast.console.sandbox.demo.processes import run
from holdfast.errors import HoldfastError
from holdfast.keys import confirmation
from holdfast.structs import replace
from holdfast.wire import AdminRequest, Begun, Pulse, Refused
from holdfast.wire.configurations import (
    SLOTS,
    ApplyRequest,
    Configuration,
    ConfigurationReply,
    ConfigurationRequest,
)
from tests.support.cluster import RunningCluster, eventually
from tests.support.cluster_fixture import running
from tests.support.follower import Follower
from tests.support.policy_cluster import QUIET
from tests.support.waiting import until

pytestmark = [pytest.mark.asyncio(loop_scope="module"), pytest.mark.chaos]

Capture = pytest.CaptureFixture[str]
UNWANTED = """
[groups.unwanted]
nodes = ["alpha"]
[groups.unwanted.resources.program]
kind = "process"
command = ["/bin/sleep", "4711"]
"""


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def cluster(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[RunningCluster]:
    quiet = QUIET.replace("= 1000\n", "= 100\n")  # `apply` takes no more than 100 percent
    made = RunningCluster(tmp_path_factory.mktemp("operators"), extra=quiet)
    credentials.initialise(made.local.cluster, made.local.secrets, tls=True)
    async with running(made) as started:
        yield started


def keys(cluster: RunningCluster) -> Which:
    return Which(state=cluster.local.state)


async def person(cluster: RunningCluster, name: str, folder: Path) -> Which:
    """A new operator, whose folder has left the key folder."""
    assert await operator.add(name, which=keys(cluster)) == 0
    shutil.move(cluster.local.secrets / f"operator@{name}", folder / name)
    return Which(state=folder / name)


async def comments(cluster: RunningCluster, which: Which, comment: str) -> Revision:
    """Apply the cluster file with another comment."""
    file = cluster.local.config.with_name("commented.toml")
    file.write_text(f"{cluster.local.config.read_text()}\n# {comment}\n")
    assert await apply(file, yes=True, reason=comment, which=which) == 0
    return await configurations.fetch(cluster.operator)


async def printed(command: Awaitable[int], capsys: Capture, code: int = 0) -> str:
    capsys.readouterr()
    assert await command == code
    return capsys.readouterr().out


def signed(own: Path, now: Revision, number: int, text: bytes, name: str) -> Configuration:
    return sign(
        own / SEED,
        text,
        cluster=now.cluster().cluster.name,
        number=number,
        replaces=now.digest,
        operator=name,
        reason="",
        now=datetime.now(UTC),
    )


async def store(cluster: RunningCluster, configuration: Configuration) -> None:
    """Straight into the bucket, as every decider's key can."""
    bus = await cluster.local.connect("failover_decider@witness")
    subject = f"$KV.{subjects.OWNERSHIP_BUCKET}._configuration-{configuration.number % SLOTS}"

    async def stored() -> bool:
        with contextlib.suppress(BusError):
            return "seq" in await bus.request(
                reserved.subject(subject), configuration, dict, timeout=10.0
            )
        return False

    try:
        await eventually(stored, "the bucket has it")
    finally:
        await bus.close()


def processes(cluster: RunningCluster) -> dict[tuple[str, str], int]:
    places = cluster.local.places.items()
    return {(at, name): one.pid for at, place in places for name, one in place.services().items()}


async def test_a_retired_key_signs_nothing_new_and_what_it_signed_still_verifies(
    cluster: RunningCluster, tmp_path: Path, capsys: Capture
) -> None:
    before, workload = processes(cluster), await cluster.workload()
    bob, ann = await person(cluster, "bob", tmp_path), await person(cluster, "ann", tmp_path)
    hers = await comments(cluster, ann, "by ann")
    mark = ("maintenance", "on", "--for", "10m", "--reason", "work"), ("maintenance", "off")
    for words in mark:
        command = [*cluster.holdfast(*words)[:-1], str(ann.state)]
        assert (await run(command, timeout=120))[0] == 0
    asked = await cluster.seen("operator_request", operator="ann", request="maintenance off")
    assert asked.data["proof"]["signer"] == "ann"
    assert "# by ann" in await printed(show(which=bob), capsys), "bob learns her key"
    connected = await ann.connect()
    try:
        assert await operator.remove("ann", which=keys(cluster)) == 0
        await until(lambda: not connected.connected, what="her connection ends")
    finally:
        await connected.close()
    where, own = ann.find(), tmp_path / "ann"
    with pytest.raises(Unreachable):
        await connect(where.cluster, own, "operator@ann", timeout=1.0, keys=own / "operator")
    assert (processes(cluster), await cluster.workload()) == (before, workload)

    now = await configurations.fetch(cluster.operator)
    assert (now.number, now.text) == (hers.number + 1, hers.text), "signed anew"
    unwanted = now.text + UNWANTED.encode()
    newer = signed(own, now, now.number + 1, unwanted, "ann")
    reply = await configurations.apply(cluster.operator, ApplyRequest(configuration=newer))
    assert isinstance(reply, Refused)
    fence = confirmation.sign(
        own / SEED,
        cluster=newer.cluster,
        action="confirm",
        node="alpha",
        boot="any",
        operator="ann",
        now=datetime.now(UTC),
    )
    subject = subjects.admin("decider")
    answer = await cluster.operator.request(subject, fence, Begun | Refused, timeout=30.0)
    assert isinstance(answer, Refused)
    assert "key" in answer.reason

    since = wall_time()
    await store(cluster, newer)
    await store(cluster, signed(own, now, hers.number, unwanted, "ann"))
    bucket = f"$KV.{subjects.OWNERSHIP_BUCKET}"
    rejected = await cluster.seen("message_rejected", since=since, message_subject=bucket)
    assert "retired key of ann" in rejected.data["reason"]
    assert (await comments(cluster, keys(cluster), "later")).number == newer.number
    assert await rollback(hers.number, yes=True, which=bob) == 0
    for place in cluster.local.places.values():
        assert b"unwanted" not in (place.state / "failover_decider/cluster.toml").read_bytes()
    listed = json.loads(await printed(history(json=True, which=bob), capsys))
    assert [one["operator"] for one in listed["history"]][:4:3] == ["bob", "ann"]
    assert digest(unwanted) not in [one["digest"] for one in listed["history"]]
    assert await backup(tmp_path / "saved.tar.gz", which=keys(cluster)) == 0
    with tarfile.open(tmp_path / "saved.tar.gz") as saved:
        assert {f"configurations/{hers.number}.toml", "secrets/operators.json"} <= {
            *saved.getnames()
        }
    await cluster.audit()


async def test_a_rollback_undoes_the_last_change_of_an_operator_who_was_removed(
    cluster: RunningCluster, tmp_path: Path, capsys: Capture
) -> None:
    which = keys(cluster)
    wanted = await comments(cluster, which, "wanted")
    await comments(cluster, await person(cluster, "leaver", tmp_path), "by the leaver")
    assert await operator.remove("leaver", which=which) == 0
    assert "+# by the leaver" in await printed(diff(which=which), capsys, code=1)
    assert await rollback(yes=True, which=which) == 0
    assert (await configurations.fetch(cluster.operator)).text == wanted.text


@contextlib.asynccontextmanager
async def witness_answers(
    cluster: RunningCluster, answer: Callable[[int], Revision]
) -> AsyncIterator[None]:
    """The witness's key answers requests for configurations, beside the leader."""

    async def asked(request: AdminRequest) -> ConfigurationReply | None:
        if not isinstance(request, ConfigurationRequest) or request.operators:
            return None
        one = answer(request.number)
        return ConfigurationReply(
            number=one.number,
            digest=one.digest,
            packed=pack(one.text, ""),
            latest=one.latest,
            history=one.history,
            signed=one.signed and replace(one.signed, packed=b""),
        )

    async def no_gate(*given: Any) -> ConfigurationReply | None:
        return await asked(given[3])

    bus = await cluster.local.connect("failover_decider@witness")
    try:
        await bus.serve(subjects.admin("decider"), AdminRequest, asked, no_gate)
        yield
    finally:
        await bus.close()


async def refuses(command: Callable[[], Awaitable[object]], why: str) -> None:
    """The command is repeated while the leader's answer comes before the witness's."""

    async def refused() -> bool:
        try:
            await command()
        except HoldfastError as error:
            return isinstance(error, Unverified) and why in error.problem
        return False

    await eventually(refused, f"the console says that it {why}")


async def test_the_console_takes_no_cluster_file_on_the_word_of_a_place(
    cluster: RunningCluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: Capture
) -> None:
    monkeypatch.setenv("VISUAL", "true")
    which = keys(cluster)
    old, now = await comments(cluster, which, "old"), await comments(cluster, which, "new")
    await cluster.recorded(await cluster.seen("configuration_applied", number=now.number))
    text = now.text + UNWANTED.encode()

    def unsigned(number: int) -> Revision:
        return replace(now, number=number, text=text, signed=None)

    async with witness_answers(cluster, unsigned):
        for command in (
            lambda: rollback(77, yes=True, which=which),
            lambda: edit(yes=True, which=which),
            lambda: show(which=which),
            lambda: backup(tmp_path / "saved.tar.gz", which=which),
        ):
            await refuses(command, "has no operator's signature")
    async with witness_answers(cluster, lambda _: replace(now, text=text)):
        await refuses(lambda: apply(yes=True, which=which), "is not the text that was signed")
    async with witness_answers(cluster, lambda _: replace(old, number=77)):
        await refuses(lambda: rollback(77, yes=True, which=which), "was signed as configuration")
    carl = await person(cluster, "carl", tmp_path)
    async with witness_answers(cluster, lambda _: old):
        await refuses(lambda: show(which=carl), f"but configuration {now.number} was applied")
    assert (await configurations.fetch(cluster.operator)).number == now.number

    bus = await carl.connect()
    (tmp_path / "carl/seen-configurations").unlink()
    try:
        async with witness_answers(cluster, lambda _: replace(now, signed=None)):
            assert (await verified.fetch(bus, carl.find())).signed == now.signed, "from the record"
    finally:
        await bus.close()
    (tmp_path / "more.toml").write_bytes(text)
    code, plan = await run(
        cluster.holdfast("config", "plan", str(tmp_path / "more.toml")), timeout=120
    )
    assert code == 0
    assert 'groups.unwanted.resources.program.command = ["/bin/sleep", "4711"]' in plan


async def test_the_audit_finds_a_configuration_that_no_request_explains(
    cluster: RunningCluster, capsys: Capture
) -> None:
    now = await comments(cluster, keys(cluster), "asked for")
    await cluster.audit()
    number = now.latest + 1
    await store(cluster, signed(cluster.local.secrets, now, number, now.text + b"#\n", "root"))
    await cluster.status_where(lambda status: status.configuration == number, "it is in use")
    report = json.loads(await printed(audit_verify(json=True, which=keys(cluster)), capsys, 1))
    assert "unexplained_configuration" in [one["kind"] for one in report["findings"]]
    await comments(cluster, keys(cluster), "asked for again")
    await cluster.audit()


async def test_the_shared_key_is_removed_and_a_host_reboots(
    cluster: RunningCluster, tmp_path: Path, capsys: Capture
) -> None:
    dora, copy = await person(cluster, "dora", tmp_path), tmp_path / "copy"
    await asyncio.to_thread(shutil.copytree, cluster.local.secrets / "operator", copy / "operator")
    shared = await comments(cluster, keys(cluster), "by the shared key")
    await cluster.follower.close()
    await cluster.operator.close()
    assert await operator.remove("shared", use="dora", which=keys(cluster)) == 0
    cluster.operator = await cluster.local.connect("operator")
    cluster.follower = Follower(cluster.operator)
    await cluster.follower.open()
    await cluster.operator.subscribe(subjects.PULSES, Pulse, cluster._heard)
    with pytest.raises(Unreachable):
        await connect(cluster.local.cluster, copy, "operator", timeout=1.0)
    standby = "alpha" if await cluster.owner() == "beta" else "beta"
    await cluster.kill_host(standby)
    await cluster.local.place(standby).start()
    await cluster.healthy()
    await cluster.lead_from(standby)
    listed = json.loads(await printed(history(json=True, which=dora), capsys))["history"]
    assert [one["number"] for one in listed[:2]] == [shared.number + 1, shared.number]
    assert listed[0]["operator"] == "dora"
    assert listed[1]["operator"].endswith(" (shared key)")
    await cluster.audit()
