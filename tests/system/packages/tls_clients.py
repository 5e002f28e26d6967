"""`python tls_clients.py HTTPS-PORT SMTPS-PORT` tries each kind of Holdfast's TLS clients once.

The archive's Python runs it. The servers' records tell which clients have trusted them.
"""

import asyncio
import contextlib
import sys
from pathlib import Path

from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter

from holdfast import http_client
from holdfast.channels.apprise import AppriseChannel
from holdfast.channels.base import SendFailed
from holdfast.channels.mail import MailChannel
from holdfast.channels.notice import Notice
from holdfast.channels.slack import SlackChannel


async def main(https: int, smtps: int) -> None:
    server = f"127.0.0.1:{https}"
    notice = Notice(
        id="1",
        key="1",
        stage="opened",
        severity="warning",
        cluster="shop",
        entity="alpha",
        time="2027-01-01T00:00:00Z",
        title="A test.",
    )
    for channel in (
        SlackChannel(url=f"https://{server}/posting"),  # as webhooks do
        AppriseChannel(url=f"jsons://{server}/apprise", deadline=120),
        MailChannel(to=["root@shop.test"], server="127.0.0.1", port=smtps, tls="implicit"),
    ):
        with contextlib.suppress(SendFailed):
            await channel.open(Path("/")).notify(notice)
    with contextlib.suppress(OSError, http_client.NoAnswer):  # as checks and clouds' APIs do
        await http_client.exchange(http_client.address(f"https://{server}/plain"), "POST", {})
    OTLPSpanExporter(endpoint=f"https://{server}/otlp", timeout=3).export([])


if __name__ == "__main__":
    asyncio.run(main(*map(int, sys.argv[1:])))
