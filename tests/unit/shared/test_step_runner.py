"""The protocol of steps, with a real process at the other end."""

import sys
import time

import pytest

from holdfast.errors import HoldfastError
from holdfast.local import step_runner
from holdfast.local.facts import Endpoint
from tests.support.documents import ROOT


class SilenceError(HoldfastError):
    pass


def echo(text: str, port: Endpoint, *, times: int = 1) -> tuple[str, list[Endpoint]]:
    sys.stderr.write("noise " * 100_000)
    return text, [port] * times


def refuse() -> None:
    raise step_runner.Failed("no room", "make some")


def hang() -> None:
    time.sleep(60)


def crash() -> None:
    raise RuntimeError("a bug")


def unlisted() -> None:
    sys.exit("it has run")


def started():
    program = f"import sys; sys.path.insert(0, '{ROOT}'); import {__name__} as steps; steps.serve()"
    return step_runner.started(
        (sys.executable, "-c", program),
        "alpha",
        lambda reason: SilenceError(reason, place="alpha", cure=""),
    )


def serve():
    step_runner.serve([echo, refuse, hang, crash])


async def test_only_listed_steps_run_and_only_with_their_types():
    port, text = Endpoint("beta", "::1", 1, "bus"), b"caf\xe9\n".decode(errors="surrogateescape")
    async with started() as runner:
        assert await runner.run(30, echo, text, port, times=2) == (text, [port, port])
        for step, arguments, problem in (
            (unlisted, (), "has no step"),
            (echo, (1, port), "Expected `str`"),
            (refuse, (), "no room"),
        ):
            with pytest.raises(HoldfastError, match=problem) as error:
                await runner.run(30, step, *arguments)
            assert (type(error.value), error.value.place) == (HoldfastError, "alpha")
        with pytest.raises(SilenceError, match="a bug"):
            await runner.run(30, crash)


async def test_a_step_that_hangs_is_ended(monkeypatch):
    monkeypatch.setattr(step_runner, "END_WITHIN", 0.2)
    async with started() as runner:
        with pytest.raises(SilenceError, match="none within"):
            await runner.run(0.1, hang)
    assert await runner.process.wait() < 0
