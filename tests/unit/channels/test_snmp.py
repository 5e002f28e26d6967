"""The SNMP channel and its MIB against snmptrapd."""

import sys
from pathlib import Path

import pytest

from tests.support.channels import ending, failure_of, hostile, notice, opened
from tests.support.traps import TrapReceiver, trap_receiver

COMMUNITY = "authCommunity log s3cret\n"
ENGINE = "-e 0x80001f8804686f6c6466617374"
V3 = 'user = "ann"\nauth_password = "auth s3cret"\nprivacy_password = "privacy s3cret"\n'


def keys(receiver: TrapReceiver, more: str = 'community = "s3cret"') -> str:
    return f'kind = "snmp"\nserver = "127.0.0.1"\nport = {receiver.port}\n{more}'


def user(engine: str, auth: str = "SHA-256", privacy: str = "AES") -> str:
    passwords = f'{auth} "auth s3cret" {privacy} "privacy s3cret"'
    return f"createUser {engine} ann {passwords}\nauthUser log ann priv\n"


async def test_traps_are_read_with_the_mib(tmp_path: Path) -> None:
    async with trap_receiver(tmp_path, COMMUNITY) as receiver:
        assert receiver.log.startswith("NET-SNMP version"), "no complaint about the MIB"
        channel = opened(keys(receiver))
        for one in (notice(lines=["Größe"]), ending(), hostile(50)):
            await channel.notify(one)
        first, last, odd = [await receiver.trap(number) for number in (1, 2, 3)]
    assert [one.removeprefix("HOLDFAST-MIB::holdfast") for one in first.split("\t")[3:]] == [
        "Cluster.0 = STRING: shop",
        "Key.0 = STRING: orders-17",
        "Id.0 = STRING: one",
        "Severity.0 = INTEGER: critical(3)",
        "Entity.0 = STRING: group/orders",
        "Time.0 = STRING: 2026-03-01T14:02:03.000000Z",
        "Title.0 = STRING: alpha is lost; orders moves to beta",
        "Details.0 = STRING: Größe",
        "Command.0 = STRING: holdfast why orders",
        "Link.0 = STRING: http://traces.test/trace/ab12",
    ]
    assert "OID: HOLDFAST-MIB::holdfastOpened" in first
    assert "OID: HOLDFAST-MIB::holdfastEnded" in last
    assert odd.count("\t") == first.count("\t")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("settings", "more"),
    [
        (COMMUNITY, 'community = "s3cret"'),
        (COMMUNITY, 'community = "s3cret"\ninform = true'),
        (user(ENGINE), V3),
        (user("", "SHA-512", "AES-256"), f'{V3}auth = "sha512"\nprivacy = "aes256"\ninform = true'),
    ],
    ids=["v2c trap", "v2c inform", "v3 trap", "v3 inform"],
)
async def test_an_outage_is_noticed(tmp_path: Path, settings: str, more: str) -> None:
    async with trap_receiver(tmp_path, settings) as receiver:
        channel = opened(keys(receiver, more))
        await channel.notify(notice())
        await receiver.trap(1)
        await receiver.stop()
        failed = await failure_of(channel, ending())
        assert (failed.final, "Connection refused" in failed.reason) == (False, True)
        await receiver.start()
        await channel.notify(ending())
        assert "holdfastEnded" in await receiver.trap(2)


async def test_an_inform_with_a_wrong_password_fails(tmp_path: Path) -> None:
    wrong = V3.replace("auth s3cret", "wrong s3cret") + "inform = true\ndeadline = 0.5"
    async with trap_receiver(tmp_path, user("")) as receiver:
        failed = await failure_of(opened(keys(receiver, wrong)))
    assert "s3cret" not in failed.reason
    assert not receiver.traps()


async def test_without_the_extra(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "pysnmp.error", None)
    failed = await failure_of(opened(keys(TrapReceiver(tmp_path, ""))))
    assert "pip install 'holdfast[snmp]'" in failed.reason
    assert not failed.final
