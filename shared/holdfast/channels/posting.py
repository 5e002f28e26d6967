"""What the channels over HTTP share. Errors never quote a URL: any part of it may be secret."""

import asyncio
import os
import re
import ssl
from collections.abc import Mapping
from dataclasses import dataclass
from email.utils import parsedate_to_datetime
from pathlib import Path
from typing import Annotated, ClassVar
from urllib.parse import urlsplit

import msgspec
from msgspec import UNSET, Meta, UnsetType

from holdfast import clock
from holdfast.channels.base import SendFailed
from holdfast.channels.connecting import connect
from holdfast.channels.notice import Notice
from holdfast.channels.plain import plain
from holdfast.channels.section import Attempts, ChannelSection, Text
from holdfast.sections import Positive
from holdfast.timing import wall_seconds
lazy from holdfast.http_client import (
    Address,
    Answer,
    NoAnswer,
    address,
    exchange,
    forwarded,
    tunnel,
)

Url = Annotated[str, Meta(pattern=r"^https?://", max_length=1000)]
PLAIN_JSON = "application/json"
_REFUSED = {400, 410, 411, 413, 414, 415, 422, 431}
"""About this very notification: the same one will not be taken later either."""
_ASKS_FOR_TIME = {429, 503}
_PROXY = re.compile(r"http://([^/?#\[\]\s]+@)?([\w.-]+|\[[0-9a-fA-F:.]+\]):(?P<port>[0-9]{1,5})/?")
_PROXY_SIGN_IN = 407


class HttpSection(ChannelSection, frozen=True, kw_only=True):
    """Base of the channels that can send through an HTTP proxy."""

    proxy: Text | UnsetType = UNSET
    proxy_file: Text | UnsetType = UNSET

    def secret_problem(self, key: str, value: str) -> str:
        """The form of `proxy`."""
        found = _PROXY.fullmatch(value)
        if found and 0 < int(found["port"]) < 65536:
            return ""
        return "not http://HOST:PORT or http://USER:PASSWORD@HOST:PORT, with / ? # as %2F %3F %23"

    def route(self) -> str:
        """The end of `described`."""
        return ", through a proxy" if self.has("proxy") else ""


class UrlSection(HttpSection, frozen=True, kw_only=True):
    """Base of the channels whose URL is their secret."""

    secret_keys: ClassVar[tuple[str, ...]] = ("url", "proxy")

    url: Url | UnsetType = UNSET
    url_file: Text | UnsetType = UNSET
    ca_file: Text | UnsetType = UNSET

    def required_secrets(self) -> tuple[str, ...]:
        """The URL."""
        return ("url",)

    def secret_problem(self, key: str, value: str) -> str:
        """A URL in a file has no type that would check it."""
        if key == "proxy":
            return super().secret_problem(key, value)
        return "" if re.match("https?://", value) else "not a URL with http:// or https://"

    def described(self) -> str:
        """The host alone."""
        if self.url is UNSET:
            return f"to the URL in {self.url_file}{self.route()}"
        return f"to {urlsplit(self.url).hostname}{self.route()}"


class ChatSection(UrlSection, frozen=True, kw_only=True):
    """Base of the chat tools that take one JSON object at an incoming webhook."""

    deadline: Positive = 10.0
    attempts: Attempts | UnsetType = UNSET

    def message(self, notice: Notice) -> object:
        """The JSON for a notice whose texts are plain."""
        raise NotImplementedError

    def described(self) -> str:
        """The tool and the host."""
        return f"{str(self.__struct_config__.tag).capitalize()} messages {super().described()}"

    def open(self, secrets: Path) -> Chat:
        """The sender."""
        return Chat(self, secrets, self.attempts or None)


@dataclass
class Chat:
    """Sends what its section makes of a notice."""

    settings: ChatSection
    secrets: Path
    attempts: int | None

    async def notify(self, notice: Notice) -> str:
        """POST and wait for a 2xx status. Raises SendFailed."""
        settings = self.settings
        url = await asyncio.to_thread(settings.secret, "url", self.secrets)
        to = await receiver(settings, url, self.secrets, settings.deadline)
        return await to.post_json(settings.message(plain(notice)))


@dataclass(frozen=True, repr=False)
class Receiver:
    """A URL to POST to."""

    url: str
    context: ssl.SSLContext | None
    deadline: float
    proxy: str = ""

    async def post(self, headers: Mapping[str, str], body: bytes) -> Answer:
        """The answer, whatever its status. Raises SendFailed."""
        try:
            to = address(self.url)
        except ValueError as error:
            reason = "its URL cannot be used: it names no valid host and port"
            raise SendFailed(reason, everything=True) from error
        through = " through the proxy" if self.proxy else ""
        headers = {"User-Agent": "holdfast-notifier", **headers}
        try:
            async with asyncio.timeout(self.deadline):
                return await self._exchange(to, headers, body)
        except NoAnswer as error:
            raise SendFailed(str(error)) from error
        except TimeoutError as error:
            raise SendFailed(f"no answer within {self.deadline:g} s{through}") from error
        except (ConnectionResetError, ConnectionAbortedError, BrokenPipeError) as error:
            raise SendFailed("the connection was closed without an answer") from error
        except OSError as error:
            raise SendFailed(f"connection failed: {why(error)}", everything=True) from error
        except ValueError as error:
            reason = "its URL cannot be used: it has a character that no host name has"
            raise SendFailed(reason, everything=True) from error

    async def _exchange(self, to: Address, headers: Mapping[str, str], body: bytes) -> Answer:
        """As curl does: a tunnel for TLS only, since proxies allow none to port 80."""
        if not self.proxy:
            over = await connect(to.host, to.port)
            return await exchange(to, "POST", headers, body, over=over, context=self.context)
        try:
            proxy = address(self.proxy)
            over = await connect(proxy.host, proxy.port)
        except (OSError, ValueError) as error:
            problem = why(error) if isinstance(error, OSError) else "`proxy` cannot be used"
            raise SendFailed(f"no connection to the proxy: {problem}", everything=True) from error
        if to.tls:
            if not 200 <= (status := await tunnel(over, proxy, to)) <= 299:
                raise _proxy_refuses(status)
            return await exchange(to, "POST", headers, body, over=over, context=self.context)
        to, credentials = forwarded(proxy, to)
        answer = await exchange(to, "POST", {**headers, **credentials}, body, over=over)
        if answer.status == _PROXY_SIGN_IN:
            raise _proxy_refuses(answer.status)
        return answer

    async def post_json(self, message: object, secret: str = "url") -> str:
        """Wait for a 2xx status. `secret`: the key that a refusal points to. Raises SendFailed."""
        answer = await self.post({"Content-Type": PLAIN_JSON}, msgspec.json.encode(message))
        if 200 <= answer.status <= 299:
            return f"status {answer.status}"
        failed = failure(answer)
        # Slack's code, such as `channel_is_archived`. Other answers may quote the secret.
        code = re.fullmatch(rb"[a-z]{1,20}(_[a-z]{1,20}){1,6}", answer.body.strip())
        reason = f"status {answer.status}" + (f" ({code[0].decode()})" if code else "")
        if 300 <= answer.status <= 499 and answer.status not in (408, 425, 429):
            reason += f": check `{secret}`"
        if self.proxy and self.context is None:
            reason += "; the answer may be the proxy's"
        # Never final: these services answer a wrong key with 400, and an operator may correct it.
        raise SendFailed(reason, everything=failed.everything, wait=failed.wait)


async def receiver(settings: HttpSection, url: str, secrets: Path, deadline: float) -> Receiver:
    """A URL with the certificates that its section trusts, and its proxy. Raises SendFailed."""
    tls = url.startswith("https:")
    context = await asyncio.to_thread(settings.tls_context, secrets) if tls else None
    return Receiver(
        url, context, deadline, await asyncio.to_thread(settings.secret, "proxy", secrets)
    )


def _proxy_refuses(status: int) -> SendFailed:
    if status in (401, _PROXY_SIGN_IN):  # tinyproxy answers a wrong password with 401
        cure = "it wants another user and password in `proxy`"
    else:
        cure = "it does not allow the receiver's host and port, or cannot reach them"
    return SendFailed(f"the proxy answered with status {status}: {cure}", everything=True)


def why(error: OSError) -> str:
    """The kernel's words; asyncio's own name the address, which is nobody's business."""
    if isinstance(error, ConnectionError) and error.errno:
        return os.strerror(error.errno)
    return error.strerror or type(error).__name__


def failure(answer: Answer) -> SendFailed:
    """What a status other than 2xx means."""
    status = answer.status
    if status in _REFUSED:
        return SendFailed(f"status {status}", final=True)
    if status in _ASKS_FOR_TIME:
        return SendFailed(f"status {status}", everything=True, wait=retry_after(answer.headers))
    reason = f"status {status}"
    if 300 <= status <= 399:
        reason += ": redirects are not followed"
    elif status in (401, 403, 407):
        reason += ": the receiver wants another user, password or token in the URL"
    # What is wrong with the address or the rights is wrong for all; an operator may put it right.
    return SendFailed(reason, everything=300 <= status <= 499 and status not in (408, 425))


def retry_after(headers: Mapping[str, str]) -> float:
    """Seconds, given as such or as a date (RFC 9110, 10.2.3); 0 for none or nonsense."""
    value = headers.get("retry-after", "").strip()
    if value.isascii() and value.isdigit():
        return float(value[:9])
    try:
        return wall_seconds(clock.wall_time(), parsedate_to_datetime(value).isoformat())
    except ValueError, TypeError:
        return 0.0
