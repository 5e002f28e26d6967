"""The probe of a protected service's certificates: those that it shows, and those in its files."""

import asyncio
import contextlib
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime, timedelta
from itertools import islice

from holdfast.bus.certificates import Validity
from holdfast.checks import certificates, names
from holdfast.checks.certificates import Term
from holdfast.events.fields import Health
from holdfast.kinds.adoptable import may_stay
from holdfast.kinds.base import ActionFailed
from holdfast.kinds.section import HandshakeCheck, HttpCheck, ResourceSection
from holdfast.kinds.setup import MOST_FILES, setup_of
from holdfast.kinds.systemd.section import SystemdResource
from holdfast.local import compared, file_trees, mounts
from holdfast.monitor.core.observation import Observation, Subject
from holdfast.monitor.shell.probes.base import Report
from holdfast.structs import replace

FIRST_LOOK, EVERY, WHILE_ENDING = 3.0, 3600.0, 120.0
"""Seconds. A start is not slowed down, and a renewal ends the warning soon."""
STEPS = (30, 7, 1, 0)
"""Days before the end at which people are told anew."""
RETIRED_AFTER = timedelta(days=7)
"""A file that has expired for so long belongs to a disabled site, or it would have been noticed."""
MOST_TOLD = 8
LAST_PART = 0.2
"""The part of its term that a certificate has left at most when people are told. Automatic renewals
come earlier, at a third."""


def applies_to(resource: ResourceSection) -> bool:
    """Return whether the resource may have a certificate that this probe can find."""
    return isinstance(resource, SystemdResource) or bool(_tls_ports(resource))


class ServiceCertificatesProbe:
    """Looks at one running resource. It never reports a failure, since no restart would cure it."""

    def __init__(self, subject: Subject, resource: ResourceSection) -> None:
        self.subject, self._resource = subject, resource

    async def run(self, report: Report) -> None:
        """Look for ever."""
        pause = FIRST_LOOK
        while True:
            await asyncio.sleep(pause)
            seen = judge(self.subject, await self._terms(), datetime.now(UTC))
            report(seen)
            pause = EVERY if seen.state is Health.OK else WHILE_ENDING

    async def _terms(self) -> dict[str, Term]:
        terms = {}
        if isinstance(self._resource, SystemdResource):
            with contextlib.suppress(ActionFailed, ImportError):
                configuration = (await setup_of(self._resource)).files
                terms = await asyncio.to_thread(in_files, configuration, may_stay(self._resource))
        for host, port in _tls_ports(self._resource):
            if term := certificates.term_of(await certificates.shown(host, port) or b""):
                terms[f"the certificate on port {port}"] = term
        return terms


def in_files(configuration: list[str], own: Sequence[str]) -> dict[str, Term]:
    """Return the term of each file that a configuration names. May wait for a disk."""
    avoided = mounts.with_shared_storage(own)
    files = islice(file_trees.files(configuration, avoided), MOST_FILES)
    named = file_trees.files(compared.keys_named_in(files, avoided), avoided)
    terms = {path: term for path, real in named if (term := certificates.term_in(real))}
    now = datetime.now(UTC)
    return {path: term for path, term in terms.items() if now < term.ends + RETIRED_AFTER}


def judge(subject: Subject, terms: Mapping[str, Term], now: datetime) -> Observation:
    """Return what is to be told of the terms that end soon. Pure.

    Each step of any of them is an instance of its own, so that it is a signal of its own.
    """
    ending = [
        Validity(what=what, ends=term.ends)
        for what, term in sorted(terms.items(), key=lambda item: item[1].ends)
        if term.ends - now <= min((term.ends - term.begins) * LAST_PART, timedelta(max(STEPS)))
    ][:MOST_TOLD]
    if not ending:
        return subject.seen(Health.OK, "no certificate of the resource expires soon")
    steps = [min(days for days in STEPS if validity.days(now) <= days) for validity in ending]
    others = "".join(f"; {validity.what} ends on {validity.ends:%F}" for validity in ending[1:])
    reason = f"{ending[0].describe(now)}; cure: renew it, and reload the service{others}"
    return replace(subject, instance=f"{', '.join(map(str, steps))} days").seen(
        Health.DEGRADED, reason, {"days_left": ending[0].days(now)}
    )


def _tls_ports(resource: ResourceSection) -> list[tuple[str, int]]:
    secured = (
        check
        for check in resource.checks
        if (isinstance(check, HandshakeCheck) and check.tls)
        or (isinstance(check, HttpCheck) and check.url.startswith("https:"))
    )
    return list(dict.fromkeys(filter(None, map(names.endpoint, secured))))
