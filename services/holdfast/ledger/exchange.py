"""A request to the ledger and its JSON answer, within one deadline whatever the server does."""

import json
from urllib.parse import urlsplit

from holdfast.http_client import Address, NoAnswer, exchange_blocking

MAX_ANSWER_BYTES = 16 * 1024 * 1024


class ExchangeError(Exception):
    """No usable answer: whether the server acted on the request is unknown."""


def exchange(
    url: str, method: str, path: str, body: dict[str, str] | None = None, *, timeout: float
) -> tuple[int, dict[str, object]]:
    """Returns status and JSON object. `timeout` seconds for all of it. Raises ExchangeError."""
    host, port = host_and_port(url)
    to = Address(host, port, tls=False, named=f"{host}:{port}", target=path)
    headers = {} if body is None else {"Content-Type": "application/json"}
    content = b"" if body is None else json.dumps(body).encode("ascii")
    try:
        answer = exchange_blocking(
            to, method, headers, content, timeout=timeout, limit=MAX_ANSWER_BYTES
        )
        fields = json.loads(answer.body)
        if not isinstance(fields, dict):
            raise ValueError("the answer is not a JSON object")
    except (OSError, NoAnswer, ValueError, RecursionError) as error:
        raise ExchangeError(f"{method} {url}{path}: {error or type(error).__name__}") from error
    return answer.status, fields


def host_and_port(url: str) -> tuple[str, int]:
    """Raises ValueError if it is not `http://HOST:PORT`."""
    parts = urlsplit(url)
    if parts.scheme != "http" or not parts.hostname or parts.path not in ("", "/") or parts.query:
        raise ValueError(f"{url!r} is not http://HOST:PORT")
    return parts.hostname, parts.port or 80
