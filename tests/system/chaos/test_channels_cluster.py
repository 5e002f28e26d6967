"""A real failover through every kind of channel, with receivers that are down at first."""

import asyncio
import json
from pathlib import Path

import pytest

from tests.support.channels import self_signed
from tests.support.cluster import RunningCluster
from tests.support.cluster_fixture import running
from tests.support.mail import mail_server
from tests.support.traps import trap_receiver
from tests.support.waiting import until
from tests.support.webhooks import Receiver, receiver

pytestmark = [
    pytest.mark.chaos,
    pytest.mark.filterwarnings("ignore:Session.login_data is deprecated"),
]
SECRET = "s3cret".ljust(32, "0")
CHANNELS = """
[notifications.channels]
mail = {{ kind = "mail", to = ["ops@example.org"], server = "127.0.0.1", port = {mail}, \
ca_file = "{folder}/ca.pem", user = "ann", password_file = "{folder}/secret" }}
traps = {{ kind = "snmp", server = "127.0.0.1", port = {traps}, user = "ann", \
auth_password = "{secret}", privacy_password_file = "{folder}/secret" }}
slack = {{ kind = "slack", url = "http://{hook}/slack/{secret}" }}
teams = {{ kind = "teams", url = "http://{hook}/teams/{secret}" }}
mattermost = {{ kind = "mattermost", url = "http://{hook}/mattermost/{secret}" }}
apprise = {{ kind = "apprise", url = "json://{hook}/apprise/{secret}" }}
pager = {{ kind = "pagerduty", routing_key = "{secret}", api = "http://{hook}/pager/enqueue" }}
"""
TRAPS = (
    f"createUser -e 0x80001f8804686f6c6466617374 ann SHA-256 {SECRET} AES {SECRET}\n"
    "authUser log ann priv\n"
)


def bodies(hook: Receiver, channel: str, since: int) -> str:
    taken = [one for one in hook.requests[since:] if f" /{channel}/" in one.target]
    return "\n".join(one.body.decode() for one in taken)


def logs_with_the_secret(folder: Path) -> list[Path]:
    files = list(folder.rglob("*.log"))
    assert files
    return [one for one in files if SECRET.encode() in one.read_bytes()]


async def test_every_channel_gets_the_incident_after_its_outage(tmp_path: Path) -> None:
    (tmp_path / "secret").write_text(f"{SECRET}\n")
    context = self_signed(tmp_path / "ca.pem")
    async with (
        mail_server(starttls=context, login=("ann", SECRET)) as mail,
        trap_receiver(tmp_path, TRAPS) as traps,
        receiver() as hook,
    ):
        await mail.stop()
        await traps.stop()
        hook.answer = lambda _: "503 Away"
        extra = CHANNELS.format(
            folder=tmp_path,
            mail=mail.port,
            traps=traps.port,
            hook=f"127.0.0.1:{hook.port}",
            secret=SECRET,
        )
        async with running(RunningCluster(tmp_path / "cluster", extra=extra)) as cluster:
            lost = await cluster.owner()
            since = await cluster.kill_host(lost)
            for name in ("mail", "traps", "slack", "teams", "mattermost", "apprise", "pager"):
                seen = await cluster.seen("channel_state", channel=name, works=False)
                assert SECRET not in repr(seen)
            await cluster.seen("move_completed", since=since)
            refused, hook.answer = len(hook.requests), lambda _: "200 OK"
            await mail.start()
            await traps.start()

            def told(words: str) -> bool:
                texts = [traps.log, "\n".join(one.subject for one in mail.mails)]
                texts += [
                    bodies(hook, name, refused)
                    for name in ("slack", "teams", "mattermost", "apprise")
                ]
                return all(words in text for text in texts)

            def actions() -> list[str]:
                events = [json.loads(one) for one in bodies(hook, "pager", refused).splitlines()]
                keys = [one.get("dedup_key") for one in events if f"{lost} is lost" in str(one)]
                return [one["event_action"] for one in events if one.get("dedup_key") in keys]

            await until(lambda: told(f"{lost} is lost") and told("ledger answers on"), within=180)
            await until(lambda: "resolve" in actions(), within=180)
            assert actions()[0] == "trigger"
    assert await asyncio.to_thread(logs_with_the_secret, tmp_path / "cluster") == []
