"""The http check: a GET is answered, whole, with an accepted status and the expected content.

A certificate that cannot be verified says nothing about the server's health. The request is then
repeated without verification and without secrets, which tells a live server from a dead one.
"""

import asyncio
import functools
import ssl

from holdfast import clock, http_client
from holdfast.checks.names import Addresses, resolve
from holdfast.checks.result import CheckResult, despite, inconclusive, unconnected
from holdfast.checks.tcp import connect
from holdfast.config.model import HttpCheck
from holdfast.http_client import MAX_BODY, Address, Answer, NoAnswer, address, exchange
from holdfast.local.threads import SharedCall
from holdfast.local.tls import verifying
from holdfast.structs import replace

MAX_CA_FILES = 256
_HEADERS = {"User-Agent": "holdfast-check", "Accept": "*/*"}
_REFUSALS = {401: "correct the user and password in `url`", 429: "exempt it from the rate limit"}
"""The server works, and a restart would not change its mind."""
_SERVER_BROKE = ("EOF", "INTERNAL_ERROR")
"""In OpenSSL's names of errors. The others mean that the two sides' settings do not match."""


async def run(check: HttpCheck, prepare_within: float) -> CheckResult:
    """GET the URL."""
    try:
        to = address(check.url)
    except ValueError as error:
        return inconclusive(f"this URL cannot be used: {error}")
    addresses, doubts = await resolve(to.host, prepare_within)
    if not addresses:
        return inconclusive(doubts[0])
    if not check.verifies:
        return despite(
            doubts, await _ask(check, to, addresses, http_client.unverified() if to.tls else None)
        )
    try:
        context = await _authorities(check.ca_file)(prepare_within)
    except (OSError, ValueError) as error:
        why = getattr(error, "strerror", None) or str(error) or "reading takes too long"
        doubts.append(f"{check.ca_file or 'the list of trusted CAs'} cannot be read: {why}")
    else:
        try:
            return despite(doubts, await _ask(check, to, addresses, context))
        except ssl.SSLCertVerificationError as error:
            doubts.append(
                f"the certificate of {to.host}:{to.port} is not accepted ({error.verify_message}): "
                "renew it, or set `ca_file` or `verify = false` in the check"
            )
    public = replace(to, authorization="", target=to.target.partition("?")[0])
    if public != to:  # another request than the configured one: any answer will do
        check = replace(check, status=["100-599"], contains=None)
    return despite(doubts, await _ask(check, public, addresses, http_client.unverified()))


async def _ask(
    check: HttpCheck, to: Address, addresses: Addresses, context: ssl.SSLContext | None
) -> CheckResult:
    """One request. Raises SSLCertVerificationError."""
    started, where = clock.monotonic(), f"{to.host}:{to.port}"
    wanted = (check.contains or "").encode()
    try:
        async with asyncio.timeout(check.deadline):
            over = await connect(addresses, to.port)
            answer = await exchange(to, "GET", _HEADERS, over=over, context=context, until=wanted)
    except NoAnswer as error:
        status, problem = 0, str(error)
    except TimeoutError:
        problem = f"{where}: no complete answer within {check.deadline:g} s"
        return CheckResult(ok=False, reason=problem, slow=True)
    except ssl.SSLCertVerificationError:
        raise
    except ssl.SSLError as error:
        name = getattr(error, "reason", None)
        if name and not any(word in name for word in _SERVER_BROKE):
            return inconclusive(
                f"TLS with {where} cannot be agreed ({name}): use a `command` check"
            )
        return CheckResult(ok=False, reason=f"{where}: TLS broke off ({name or 'no reason'})")
    except OSError as error:
        return unconnected(to.host, to.port, error)
    else:
        status, problem = answer.status, _problem(check, answer)
        if status in _REFUSALS and not check.accepts(status):
            why = f"{where} refuses the check with status {status}: {_REFUSALS[status]}"
            return inconclusive(why, answered=True)
    reason = f"{where}: {problem or f'status {status}'}"
    if server_error := not problem and check.reports(status):
        reason += (
            ": repair the application or the server behind it. If that answer is intended, add "
            f"{status} to the check's `status`"
        )
    return CheckResult(
        ok=not problem,
        server_error=server_error,
        reason=reason,
        measurements={"status": float(status), "answer_seconds": clock.monotonic() - started},
    )


def _problem(check: HttpCheck, answer: Answer) -> str:
    if not check.accepts(answer.status):
        return f"status {answer.status}"
    if answer.short or check.contains is None or check.contains.encode() in answer.body:
        return answer.short
    return f"the text of `contains` is not in the first {MAX_BODY // 1024} KiB of the answer"


@functools.lru_cache(MAX_CA_FILES)
def _authorities(ca_file: str | None) -> SharedCall[ssl.SSLContext]:
    """Reads the CAs anew for each check, so a replaced file counts at once."""
    return SharedCall(functools.partial(verifying, cafile=ca_file))
