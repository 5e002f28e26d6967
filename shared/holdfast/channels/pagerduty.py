"""The PagerDuty channel: triggers and resolves one alert for each trouble, by Events API v2."""

import asyncio
import hashlib
import re
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any, ClassVar
from urllib.parse import urlsplit

from msgspec import UNSET, UnsetType

from holdfast.channels.notice import Notice
from holdfast.channels.plain import plain
from holdfast.channels.posting import HttpSection, Url, receiver
from holdfast.channels.section import Attempts, Text
from holdfast.kinds.section import Fault
from holdfast.sections import Positive

MEANINGS = {
    "routing_key": "the integration key of a service's Events API v2 integration; a secret",
    "api": "for the European service region, `https://events.eu.pagerduty.com/v2/enqueue`",
}
MAX_DEDUP_KEY = 255
_API = re.compile(r"https?://[\w.-]+(:\d+)?(/[\w.-]+)*/enqueue")


class PagerdutyChannel(HttpSection, frozen=True, kw_only=True, tag="pagerduty"):
    """Triggers a PagerDuty alert when an incident begins, and resolves it at the end."""

    secret_keys: ClassVar[tuple[str, ...]] = ("routing_key", "proxy")

    routing_key: Text | UnsetType = UNSET
    routing_key_file: Text | UnsetType = UNSET
    api: Url = "https://events.pagerduty.com/v2/enqueue"
    ca_file: Text | UnsetType = UNSET
    deadline: Positive = 10.0
    attempts: Attempts | UnsetType = UNSET

    def required_secrets(self) -> tuple[str, ...]:
        """The routing key."""
        return ("routing_key",)

    def secret_problem(self, key: str, value: str) -> str:
        """The shorter keys of the REST API are easily taken for it."""
        if key == "proxy":
            return super().secret_problem(key, value)
        return "" if re.fullmatch(r"\S{32}", value) else "an integration key has 32 characters"

    def faults(self) -> Iterator[Fault]:
        """The address of change events is derived from `api`."""
        yield from super().faults()
        if not _API.fullmatch(self.api):
            yield Fault("api", "not the Events API", "write it as https://HOST/v2/enqueue")

    def described(self) -> str:
        """The host."""
        return f"PagerDuty alerts to {urlsplit(self.api).hostname}{self.route()}"

    def open(self, secrets: Path) -> Pagerduty:
        """The sender."""
        return Pagerduty(self, secrets, self.attempts or None)


@dataclass
class Pagerduty:
    """Good news that ends no trouble is sent as a change event, which wakes nobody."""

    settings: PagerdutyChannel
    secrets: Path
    attempts: int | None

    async def notify(self, notice: Notice) -> str:
        """POST and wait for a 2xx status. Raises SendFailed."""
        settings, notice = self.settings, plain(notice)
        key = await asyncio.to_thread(settings.secret, "routing_key", self.secrets)
        if (notice.stage, notice.severity) == ("single", "info"):
            url, event = f"{settings.api.removesuffix('enqueue')}change/enqueue", _news(notice)
        else:
            url, event = settings.api, _alert(notice)
        to = await receiver(settings, url, self.secrets, settings.deadline)
        return await to.post_json({"routing_key": key, **event}, "routing_key")


def _news(notice: Notice) -> dict[str, Any]:
    details = {"details": "\n".join(notice.lines), "command": notice.command}
    payload = {
        "summary": f"[{notice.cluster}] {notice.title}",
        "source": notice.cluster,
        "timestamp": notice.time,
        "custom_details": {key: value for key, value in details.items() if value},
    }
    links = [{"href": notice.link, "text": "Trace"}] if notice.link else []
    return {"payload": payload, "links": links}


def _alert(notice: Notice) -> dict[str, Any]:
    # With the cluster's name, since several clusters may share a service.
    key = f"{notice.cluster}/{notice.key}"
    if len(key) > MAX_DEDUP_KEY or not key.isascii():
        key = hashlib.sha256(repr(key).encode()).hexdigest()
    if notice.stage == "ended":
        return {"event_action": "resolve", "dedup_key": key}
    event = _news(notice)
    event["payload"] |= {"severity": notice.severity, "component": notice.entity}
    return {"event_action": "trigger", "dedup_key": key, "client": "Holdfast", **event}
