"""The probe of certificate expiry: this place's files, and the certificates that nats-servers use.

The servers are asked directly, because a witness has no monitor, and because a nats-server that was
not reloaded shows its old certificate although the new file is there.
"""

import asyncio
import ssl
from collections.abc import Callable, Mapping
from datetime import UTC, datetime
from pathlib import Path

from holdfast.bus.certificates import CURE, NOTICE_DAYS, URGENT_DAYS, Validity, expired, held
from holdfast.bus.credentials import tls_context
from holdfast.channels.files import located
from holdfast.checks.certificates import Term, term_in
from holdfast.config import ClusterFile
from holdfast.events.fields import Health, Layer, service_entity
from holdfast.keys.confirmation import OPERATOR
from holdfast.monitor.core.observation import Observation, Subject
from holdfast.monitor.shell.probes import service_certificates
from holdfast.monitor.shell.probes.base import Report
from holdfast.probes import ProbeName

EVERY = 3600.0
DEADLINE = 5.0
STEPS = (NOTICE_DAYS, 30, URGENT_DAYS, 7, 3, 2, 1, 0)
"""Days before the end at which it is told anew."""

Servers = Mapping[str, tuple[str, int]]
"""Address and port of nats-servers, by place."""


class CertificatesProbe:
    """Looks at the start, and each hour."""

    def __init__(
        self, node: str, secrets: Path, servers: Servers, named: Callable[[], list[str]] = list
    ) -> None:
        """`named` returns the further files with certificates that the cluster file names."""
        self._named = named
        self.subject = _subject(node, "certificates")
        self._node, self._secrets, self._servers = node, secrets, servers

    async def run(self, report: Report) -> None:
        """Look for ever."""
        while True:
            now = datetime.now(UTC)
            if terms := await asyncio.to_thread(_terms_in, self._named()):
                report(service_certificates.judge(_subject(self._node, "files"), terms, now))
            if (self._secrets / "ca.pem").exists():
                await self._look_at_the_bus(report, now)
            else:
                report(self.subject.seen(Health.OK, "the bus does not use TLS"))
            await asyncio.sleep(EVERY)

    async def _look_at_the_bus(self, report: Report, now: datetime) -> None:
        folders = (self._secrets, self._secrets / OPERATOR)
        found = [one for folder in folders for one in await asyncio.to_thread(held, folder)]
        files = [one for one in found if not one.what.endswith("server.pem")]
        if files:
            first = min(files, key=lambda one: one.ends)
            report(judge(self._node, "certificates", first, now))
        for place, (host, port) in self._servers.items():
            shown = await _shown(place, host, port, self._secrets)
            if shown is not None:
                report(judge(place, "nats-server", shown, now))


def named_in(cluster: ClusterFile, secrets: Path) -> list[str]:
    """Return the files with certificates that the page, the channels and the checks use. Pure."""
    resources = (one for group in cluster.groups.values() for one in group.resources.values())
    checks = [check for resource in resources for check in resource.checks]
    files = [getattr(check, "ca_file", None) for check in checks]
    files.append(cluster.web.certificate if cluster.web else None)
    names = (getattr(channel, "ca_file", "") for channel in cluster.notifications.channels.values())
    files += [str(located(name, secrets)) for name in names if name]
    return sorted({file for file in files if file})


def _terms_in(files: list[str]) -> dict[str, Term]:
    return {file: term for file in files if (term := term_in(file))}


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
