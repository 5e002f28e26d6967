"""The webhook channel: POSTs the CloudEvent, with a sentence for people, to a URL."""

import asyncio
import os
from collections.abc import Mapping
from email.utils import parsedate_to_datetime

import msgspec

from holdfast import clock
from holdfast.config.notifications import WebhookChannel
from holdfast.events import CONTENT_TYPE, Envelope
from holdfast.events.sentences import describe
from holdfast.http_client import Answer, NoAnswer, address, exchange
from holdfast.notifier.shell.channels.alertmanager import alerts, is_alertmanager
from holdfast.notifier.shell.channels.base import SendFailed
from holdfast.timing import wall_seconds

PLAIN_JSON = "application/json"
_REFUSED = {400, 410, 411, 413, 414, 415, 422, 431}
"""About this very notification: the same one will not be taken later either."""
_ASKS_FOR_TIME = {429, 503}


class Webhook:
    """Errors never quote the URL: its user, path or query may be a secret."""

    def __init__(self, settings: WebhookChannel) -> None:
        self.attempts = settings.attempts
        self._deadline = settings.deadline
        self._alerts = is_alertmanager(settings.url)
        self._type = PLAIN_JSON if self._alerts else CONTENT_TYPE
        self._took = False
        """Whether the receiver ever took a notification."""
        self._url = settings.url

    async def send(self, envelope: Envelope) -> None:
        """POST and wait for a 2xx status. Raises SendFailed."""
        body = alerts(envelope) if self._alerts else _body(envelope)
        answer = await self._post(envelope.id, body, self._type)
        if answer.status in (400, 415) and self._type == CONTENT_TYPE and not self._took:
            # Chat tools and web frameworks read JSON only when it is called just that.
            plain = await self._post(envelope.id, body, PLAIN_JSON)
            if 200 <= plain.status <= 299:
                self._type, answer = PLAIN_JSON, plain
        if 200 <= answer.status <= 299:
            self._took = True
            return
        raise _failure(answer)

    async def _post(self, id_: str, body: bytes, content_type: str) -> Answer:
        headers = {
            "User-Agent": "holdfast-notifier",
            "Content-Type": content_type,
            "Idempotency-Key": id_,
        }
        try:
            to = address(self._url)
        except ValueError as error:
            raise SendFailed(f"its URL cannot be used: {error}", everything=True) from error
        try:
            async with asyncio.timeout(self._deadline):
                return await exchange(to, "POST", headers, body)
        except NoAnswer as error:
            raise SendFailed(str(error)) from error
        except TimeoutError as error:
            raise SendFailed(f"no answer within {self._deadline:g} s") from error
        except (ConnectionResetError, ConnectionAbortedError, BrokenPipeError) as error:
            raise SendFailed("the connection was closed without an answer") from error
        except OSError as error:
            raise SendFailed(f"connection failed: {_why(error)}", everything=True) from error


def _body(envelope: Envelope) -> bytes:
    # `<...>` is a command to chat tools, such as one that calls everybody; reasons are free text.
    text = describe(envelope).replace("<", "‹").replace(">", "›")
    return msgspec.json.encode(msgspec.structs.replace(envelope, text=text))


def _why(error: OSError) -> str:
    """The kernel's words; asyncio's own name the address, which is nobody's business."""
    if isinstance(error, ConnectionError) and error.errno:
        return os.strerror(error.errno)
    return error.strerror or type(error).__name__


def _failure(answer: Answer) -> SendFailed:
    status = answer.status
    if status in _REFUSED:
        return SendFailed(f"status {status}", final=True)
    if status in _ASKS_FOR_TIME:
        return SendFailed(f"status {status}", everything=True, wait=_retry_after(answer.headers))
    reason = f"status {status}"
    if 300 <= status <= 399:
        reason += ": redirects are not followed"
    elif status in (401, 403, 407):
        reason += ": the receiver wants another user, password or token in the URL"
    # What is wrong with the address or the rights is wrong for all; an operator may put it right.
    return SendFailed(reason, everything=300 <= status <= 499 and status not in (408, 425))


def _retry_after(headers: Mapping[str, str]) -> float:
    """Seconds, given as such or as a date (RFC 9110, 10.2.3); 0 for none or nonsense."""
    value = headers.get("retry-after", "").strip()
    if value.isascii() and value.isdigit():
        return float(value[:9])
    try:
        return wall_seconds(clock.wall_time(), parsedate_to_datetime(value).isoformat())
    except (ValueError, TypeError):
        return 0.0
