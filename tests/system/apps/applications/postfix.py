"""Postfix as a relay whose next server defers all mail, so that the mail waits in the queue.

To read the mail back, that server accepts it for a while, and the queue is flushed.
"""

import contextlib
import smtplib
import socket
import time

from aiosmtpd.controller import Controller

from tests.support.debian import POSTFIX
from tests.system.apps.applications.base import (
    ADDRESS,
    ANSWERS_WITHIN,
    READS_WITHIN,
    Application,
    payload,
)

PORT = 2525


class NextServer:
    """The handler of the mail server that Postfix relays to."""

    def __init__(self) -> None:
        self.accepts = False
        self.received: dict[int, str] = {}

    async def handle_DATA(self, server, session, envelope) -> str:
        if not self.accepts:
            return "451 try again later"
        number, content = envelope.content.decode().split()[-2:]
        self.received[int(number)] = content
        return "250 accepted"


class Postfix(Application):
    title = "Postfix"
    packages = ("postfix",)
    units = (POSTFIX,)
    user = "postfix"
    folders = ("/var/spool/postfix",)
    standby = f"systemctl stop {POSTFIX}"
    command = f"holdfast protect {POSTFIX} --move-data --address {ADDRESS}"
    promise = "`250` after the message, which then waits in the queue"
    pause = 0.25
    _smtp: smtplib.SMTP | None = None

    @contextlib.contextmanager
    def surroundings(self, site):
        with socket.socket(type=socket.SOCK_DGRAM) as probe:
            probe.connect((site.alpha.address(), PORT))
            here = probe.getsockname()[0]
        self.configure = f"""
postconf myhostname=mail.example.org mydestination=localhost 'relayhost=[{here}]:{PORT}'
postconf relay_domains=example.org
postconf smtpd_peername_lookup=no
echo mail.example.org >/etc/mailname
systemctl restart postfix {POSTFIX}
"""
        self._next = NextServer()
        server = Controller(self._next, here, PORT, ready_timeout=60, server_hostname="next")
        server.start()
        try:
            yield
        finally:
            server.stop()

    def write(self, address, number):
        self._smtp = self._smtp or smtplib.SMTP(address, 25, "client", ANSWERS_WITHIN)
        message = f"Subject: order\r\n\r\n{number} {payload(number)}\r\n"
        self._smtp.sendmail("shop@example.com", ["orders@example.org"], message)

    def disconnect(self):
        if self._smtp is not None:
            self._smtp.close()
            self._smtp = None

    def read(self, address, owner, promised):
        received, deadline = self._next.received, time.monotonic() + READS_WITHIN
        if promised.issubset(received.copy()):
            self.faults.append("no mail was waiting in the queue")
        self._next.accepts = True
        try:
            while not promised.issubset(received.copy()) and time.monotonic() < deadline:
                owner.does("postqueue -f")
                time.sleep(2)
        finally:
            self._next.accepts = False
        return received.copy()
