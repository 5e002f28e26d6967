"""The webhook channel: POSTs the CloudEvent, with a sentence for people, to a URL."""

import asyncio
import base64
import hmac
import time
from pathlib import Path
from typing import ClassVar

import msgspec
from msgspec import UNSET, UnsetType

from holdfast.channels.alertmanager import alerts, is_alertmanager
from holdfast.channels.plain import MAX_LINES, line
from holdfast.channels.posting import PLAIN_JSON, UrlSection, failure, receiver
from holdfast.channels.section import Attempts, Text
from holdfast.events import CONTENT_TYPE, Envelope
from holdfast.events.sentences import describe
from holdfast.sections import Positive

MEANINGS = {
    "url": "never written to a log or an event, because it may hold a secret; a user and "
    "password in it are sent as `Authorization`",
    "signing_secret": "`whsec_` and at least 24 bytes in base64; with it, requests are "
    "[signed](channels.md#signed-webhooks)",
}
MIN_KEY_BYTES = 24


class WebhookChannel(UrlSection, frozen=True, kw_only=True, tag="webhook"):
    """POSTs the CloudEvent to a URL."""

    secret_keys: ClassVar[tuple[str, ...]] = (*UrlSection.secret_keys, "signing_secret")

    deadline: Positive = 5.0
    attempts: Attempts | None = None
    signing_secret: Text | UnsetType = UNSET
    signing_secret_file: Text | UnsetType = UNSET

    def secret_problem(self, key: str, value: str) -> str:
        """The form is that of Standard Webhooks."""
        if key != "signing_secret":
            return super().secret_problem(key, value)
        if len(_key(value)) < MIN_KEY_BYTES:
            return f"not `whsec_` and at least {MIN_KEY_BYTES} bytes in base64"
        return ""

    def described(self) -> str:
        """The host, and whether requests are signed."""
        return super().described() + (", signed" if self.has("signing_secret") else "")

    def open(self, secrets: Path) -> Webhook:
        """The sender."""
        return Webhook(self, secrets)


class Webhook:
    """Sends events as they are, or as alerts if the URL is that of an Alertmanager."""

    def __init__(self, settings: WebhookChannel, secrets: Path) -> None:
        self.attempts = settings.attempts
        self._settings, self._secrets = settings, secrets
        self._type = CONTENT_TYPE
        self._took = False
        """Whether the receiver ever took a notification."""

    async def send(self, envelope: Envelope) -> str:
        """POST and wait for a 2xx status. Raises SendFailed."""
        settings = self._settings
        url = await asyncio.to_thread(settings.secret, "url", self._secrets)
        secret = await asyncio.to_thread(settings.secret, "signing_secret", self._secrets)
        to = await receiver(settings, url, self._secrets, settings.deadline)
        if is_alertmanager(url):
            body, content_type = alerts(envelope), PLAIN_JSON
        else:
            body, content_type = _body(envelope), self._type
        headers = {"Content-Type": content_type, "Idempotency-Key": envelope.id}
        if secret:
            headers |= signature(secret, envelope.id, int(time.time()), body)
        answer = await to.post(headers, body)
        if answer.status in (400, 415) and content_type == CONTENT_TYPE and not self._took:
            # Chat tools and web frameworks read JSON only when it is called just that.
            plain = await to.post(headers | {"Content-Type": PLAIN_JSON}, body)
            if 200 <= plain.status <= 299:
                self._type, answer = PLAIN_JSON, plain
        if 200 <= answer.status <= 299:
            self._took = True
            return f"status {answer.status}"
        raise failure(answer)

    async def repeat(self, envelope: Envelope) -> None:
        """Send an alert again, which Alertmanager would let expire. Raises SendFailed."""
        if is_alertmanager(await asyncio.to_thread(self._settings.secret, "url", self._secrets)):
            await self.send(envelope)


def signature(secret: str, id_: str, now: int, body: bytes) -> dict[str, str]:
    """The headers of Standard Webhooks, for an attempt at `now`, in seconds since 1970."""
    digest = hmac.digest(_key(secret), f"{id_}.{now}.".encode() + body, "sha256")
    return {
        "webhook-id": id_,
        "webhook-timestamp": str(now),
        "webhook-signature": f"v1,{base64.b64encode(digest).decode()}",
    }


def _key(secret: str) -> bytes:
    """Empty if the secret is not base64."""
    text = secret.removeprefix("whsec_").rstrip("=")
    try:
        return base64.b64decode(text + "=" * (-len(text) % 4), validate=True)
    except ValueError:
        return b""


def _body(envelope: Envelope) -> bytes:
    text = line(describe(envelope), MAX_LINES)  # chat tools show it, and reasons are free text
    return msgspec.json.encode(msgspec.structs.replace(envelope, text=text))
