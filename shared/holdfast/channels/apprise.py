"""The apprise channel: any service that the Apprise library knows, by its URL.

Apprise runs in a process of its own, `python -m holdfast.channels.apprise`: it blocks without a
time limit for the whole, and its log may quote the URL.
"""

import asyncio
import json
import os
import re
import sys
from dataclasses import dataclass
from pathlib import Path
from typing import ClassVar

from msgspec import UNSET, UnsetType

from holdfast.channels.base import SendFailed, missing_extra
from holdfast.channels.notice import Notice
from holdfast.channels.plain import heading, label, plain
from holdfast.channels.posting import HttpSection
from holdfast.channels.section import Attempts, Text
from holdfast.local import programs
from holdfast.local.tls import relax_urllib3
from holdfast.sections import Positive

MEANINGS = {"url": "one URL in Apprise's form, such as `ntfys://HOST/TOPIC`; a secret"}
_TYPES = {"critical": "failure", "warning": "warning", "info": "info", "resolved": "success"}
_NOT_INSTALLED, _BAD_URL, _NOT_TAKEN = 3, 4, 5
_REASONS = {
    _BAD_URL: "Apprise does not understand `url`, or lacks a package for that service",
    _NOT_TAKEN: "the service did not take the message",
}


class AppriseChannel(HttpSection, frozen=True, kw_only=True, tag="apprise"):
    """Sends to a service that Apprise knows. It needs the extra `apprise`."""

    secret_keys: ClassVar[tuple[str, ...]] = ("url", "proxy")
    extra: ClassVar[str] = "apprise"

    url: Text | UnsetType = UNSET
    url_file: Text | UnsetType = UNSET
    deadline: Positive = 20.0
    attempts: Attempts | UnsetType = UNSET

    def required_secrets(self) -> tuple[str, ...]:
        """The URL."""
        return ("url",)

    def secret_problem(self, key: str, value: str) -> str:
        """With several URLs, a retry for one would repeat the message for the others."""
        if key == "proxy":
            return super().secret_problem(key, value)
        one = re.fullmatch(r"[A-Za-z0-9]+://.*", value) and not re.search(r"[\s,]\w+://", value)
        return "" if one else "not one URL of the form SERVICE://..."

    def described(self) -> str:
        """The service alone: in Apprise's URLs even the host may be a token."""
        if self.url is UNSET:
            return f"through Apprise to the URL in {self.url_file}{self.route()}"
        return f"through Apprise to {self.url.partition(':')[0]}{self.route()}"

    def open(self, secrets: Path) -> Apprise:
        """The sender."""
        return Apprise(self, secrets, self.attempts or None)


@dataclass
class Apprise:
    """Starts one process for each attempt, and gives it the secrets on standard input."""

    settings: AppriseChannel
    secrets: Path
    attempts: int | None

    async def notify(self, notice: Notice) -> str:
        """Wait until Apprise reports success. Raises SendFailed."""
        notice, deadline = plain(notice), self.settings.deadline
        # The command comes first, since a service with a small limit gets only the beginning.
        lines = [f"Next: {notice.command}"] if notice.command else []
        lines += [*notice.lines, *([f"Trace: {notice.link}"] if notice.link else [])]
        order = {
            "url": await asyncio.to_thread(self.settings.secret, "url", self.secrets),
            "proxy": await asyncio.to_thread(self.settings.secret, "proxy", self.secrets),
            "title": heading(notice),
            "body": "\n".join(lines) or notice.title,
            "type": _TYPES[label(notice)],
        }
        try:
            async with asyncio.timeout(deadline):
                code = await _run(json.dumps(order).encode())
        except TimeoutError as error:
            raise SendFailed(f"no answer within {deadline:g} s", everything=True) from error
        if code == _NOT_INSTALLED:
            raise missing_extra(self.settings.extra)
        if code:
            reason = _REASONS.get(code, f"Apprise ended with code {code}")
            raise SendFailed(f"{reason}; `apprise -vv -b test` with the URL says why")
        return "Apprise reports success"


async def _run(order: bytes) -> int:
    """The exit code of the process that sends. Raises SendFailed if it has none."""
    ended = await programs.run([sys.executable, "-P", "-m", __name__], None, given=order, most=0)
    if ended.code is None:
        raise SendFailed(f"Apprise: {ended.how}", everything=True)
    return ended.code


def _main() -> int:
    order = json.load(sys.stdin)
    if order["proxy"]:  # Apprise sends with requests, which reads these variables
        for name in [name for name in os.environ if name.lower().endswith("_proxy")]:
            del os.environ[name]
        os.environ["http_proxy"] = os.environ["https_proxy"] = order["proxy"]
    try:
        import apprise
    except ImportError:
        return _NOT_INSTALLED
    services = apprise.Apprise()
    if not services.add(order["url"]):
        return _BAD_URL
    relax_urllib3()
    for service in services:  # by default Apprise sends too long a text, and the service refuses it
        if service.overflow_mode == "upstream" and not re.search("[?&]overflow=", order["url"]):
            service.overflow_mode = apprise.OverflowMode.TRUNCATE
    # As text, which Apprise escapes for services that expect HTML or Markdown.
    sent = services.notify(order["body"], order["title"], order["type"], body_format="text")
    return 0 if sent else _NOT_TAKEN


if __name__ == "__main__":
    sys.exit(_main())
