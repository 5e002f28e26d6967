"""The http check: a GET is answered, whole, with a 2xx status."""

import asyncio

from holdfast import clock
from holdfast.checks.exchange import NoAnswer, address, exchange
from holdfast.checks.result import CheckResult, connection_problem, printable
from holdfast.config.model import HttpCheck

_HEADERS = {"User-Agent": "holdfast-check", "Accept": "*/*"}


async def run(check: HttpCheck) -> CheckResult:
    """GET the URL once."""
    started = clock.monotonic()
    try:
        to = address(check.url)
    except ValueError as error:
        return CheckResult(ok=False, reason=printable(f"this URL cannot be used: {error}"))
    status, problem = 0, ""
    try:
        async with asyncio.timeout(check.deadline):
            answer = await exchange(to, "GET", _HEADERS)
        status, problem = answer.status, answer.short
    except NoAnswer as error:
        problem = str(error)
    except TimeoutError:
        problem = f"{to.host}:{to.port}: no complete answer within {check.deadline:g} s"
        return CheckResult(ok=False, reason=problem)
    except OSError as error:
        return CheckResult(ok=False, reason=connection_problem(to.host, to.port, error))
    return CheckResult(
        ok=not problem and 200 <= status <= 299,
        reason=f"{to.host}:{to.port}: {problem or f'status {status}'}",
        measurements={"status": float(status), "answer_seconds": clock.monotonic() - started},
    )
