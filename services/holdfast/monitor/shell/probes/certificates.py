"""The probe of certificate expiry: this place's files, and the certificates that nats-servers use.

The servers are asked directly, because a witness has no monitor, and because a nats-server that was
not reloaded shows its old certificate although the new file is there.
"""

import asyncio
import ssl
from collections.abc import Mapping
from datetime import UTC, datetime
from pathlib import Path

from holdfast.bus.certificates import CURE, NOTICE_DAYS, URGENT_DAYS, Validity, expired, held
from holdfast.bus.credentials import tls_context
from holdfast.events.fields import Health, Layer, service_entity
from holdfast.monitor.core.observation import Observation, Subject
from holdfast.monitor.shell.probes.base import Report
from holdfast.probes import ProbeName

EVERY = 3600.0
DEADLINE = 5.0
STEPS = (NOTICE_DAYS, 30, URGENT_DAYS, 7, 3, 2, 1, 0)
"""Days before the end at which it is told anew."""

Servers = Mapping[str, tuple[str, int]]
"""Address and port of nats-servers, by place."""


class CertificatesProbe:
    """Looks at the start and each hour; of a cluster without TLS there is nothing to see."""

    def __init__(self, node: str, secrets: Path, servers: Servers) -> None:
        self.subject = _subject(node, "certificates")
        self._node, self._secrets, self._servers = node, secrets, servers

    async def run(self, report: Report) -> None:
        """Look for ever."""
        while (self._secrets / "ca.pem").exists():
            now = datetime.now(UTC)
            found = await asyncio.to_thread(held, self._secrets)
            files = [one for one in found if not one.what.endswith("server.pem")]
            if files:
                first = min(files, key=lambda one: one.ends)
                report(judge(self._node, "certificates", first, now))
            for place, (host, port) in self._servers.items():
                shown = await _shown(place, host, port, self._secrets)
                if shown is not None:
                    report(judge(place, "nats-server", shown, now))
            await asyncio.sleep(EVERY)
        report(self.subject.seen(Health.OK, "the bus does not use TLS"))


def judge(place: str, what: str, certificate: Validity, now: datetime) -> Observation:
    """What is to be told of a certificate. Pure.

    Each step is an instance of its own, so that it is a signal of its own.
    """
    left = certificate.days(now)
    step = min((days for days in STEPS if left <= days), default=None)
    if step is None:
        return _subject(place, what).seen(Health.OK, certificate.describe(now))
    state = Health.FAILED if step <= URGENT_DAYS else Health.DEGRADED
    reason = f"{certificate.describe(now)}; cure: {CURE}"
    return _subject(place, what, f"{step} days").seen(state, reason, {"days_left": left})


async def _shown(place: str, host: str, port: int, secrets: Path) -> Validity | None:
    """The certificate that a nats-server shows; None if it cannot be asked now."""
    what = f"the certificate that the nats-server of {place} uses"
    writer = None
    try:
        async with asyncio.timeout(DEADLINE):
            reader, writer = await asyncio.open_connection(host, port)
            await reader.readline()  # its INFO; then TLS begins
            await writer.start_tls(tls_context(secrets), server_hostname=host)  # type: ignore[arg-type]
            shown = writer.get_extra_info("peercert") or {}
            ends = ssl.cert_time_to_seconds(str(shown["notAfter"]))
            return Validity(what=what, ends=datetime.fromtimestamp(ends, UTC))
    except (OSError, KeyError, ValueError) as error:
        # TLS does not tell of a certificate that it refuses when it ended.
        return Validity(what=what, ends=datetime.now(UTC)) if expired(error) else None
    finally:
        if writer is not None:
            writer.transport.abort()


def _subject(place: str, what: str, instance: str = "") -> Subject:
    return Subject(
        entity=service_entity(place, what),
        node=place,
        # No layer below the applications: it says nothing about how well groups run there.
        layer=Layer.APPLICATION,
        probe=ProbeName.CERTIFICATES,
        instance=instance,
    )
