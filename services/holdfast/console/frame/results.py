"""Decorators that give a command `--json` and `--reason`, and print how the command has ended."""

import contextlib
import functools
import inspect
import sys
from collections.abc import Awaitable, Callable, Iterator
from dataclasses import dataclass
from typing import Annotated, Any, cast

from cyclopts import Parameter

from holdfast.client.arguments import Reason
from holdfast.client.terminal import print_json, report
from holdfast.console.frame.endings import OnlyPlanned, Refusal, Unchanged
from holdfast.console.frame.streams import Transcript, tolerant

# Lazy, because `bus-config` runs at every start of a place in containers.
lazy from holdfast.client.connection import DEFAULT_CLUSTER
lazy from holdfast.client.recording import record_reason

_Json = Annotated[
    bool, Parameter(help="Print the result as JSON: done, changed, reason and messages.")
]
_Reason = Annotated[Reason, Parameter(help="Why you do this. It is kept in the event log.")]


@dataclass
class _Exit:
    code: int = 0


def framed[Command: Callable[..., Any]](command: Command) -> Command:
    """For a command that changes something, or that can raise Unchanged or Refusal.

    A command without a parameter `json` gets that flag, and the common result.
    """
    own = "json" in inspect.signature(command).parameters

    def blocking(*args: Any, **options: Any) -> int:
        with _result(options, own_json=own) as ended:
            ended.code = cast(int, command(*args, **options))
        return ended.code

    async def waiting(*args: Any, **options: Any) -> int:
        with _result(options, own_json=own) as ended:
            ended.code = cast(int, await command(*args, **options))
        return ended.code

    wrapper: Any = waiting if inspect.iscoroutinefunction(command) else blocking
    functools.update_wrapper(wrapper, command)
    return cast(Command, wrapper if own else _with_flag(wrapper, "json", _Json, False))


def with_reason[AsyncCommand: Callable[..., Awaitable[int]]](
    name: str,
) -> Callable[[AsyncCommand], AsyncCommand]:
    """Adds `--reason` to the command `name`, whose requests have no field for a reason."""

    def decorate(command: AsyncCommand) -> AsyncCommand:
        @functools.wraps(command)
        async def wrapper(*args: Any, reason: str = "", **options: Any) -> int:
            try:
                code = await command(*args, **options)
            except Refusal, OnlyPlanned:
                raise
            except Unchanged:
                await _record([name, *args], options, reason)
                raise
            await _record([name, *args], options, reason)
            return code

        return cast(AsyncCommand, _with_flag(wrapper, "reason", _Reason, ""))

    return decorate


async def _record(words: list[object], options: dict[str, Any], reason: str) -> None:
    if reason:
        named = (f"{key}={value}" for key, value in options.items() if isinstance(value, str))
        line = " ".join(str(one) for one in (*words, *named) if one)
        await record_reason(options.get("which", DEFAULT_CLUSTER), line, reason)


def _with_flag(wrapper: Any, name: str, hint: Any, default: object) -> Any:
    """Cyclopts reads a command's flags from its signature and annotations."""
    signature = inspect.signature(wrapper)
    hints = {key: one.annotation for key, one in signature.parameters.items()}
    flag = inspect.Parameter(name, inspect.Parameter.KEYWORD_ONLY, default=default, annotation=hint)
    wrapper.__signature__ = signature.replace(parameters=[*signature.parameters.values(), flag])
    wrapper.__annotations__ = hints | {name: hint}
    del wrapper.__wrapped__
    return wrapper


@contextlib.contextmanager
def _result(options: dict[str, Any], *, own_json: bool) -> Iterator[_Exit]:
    json = options.get("json") if own_json else options.pop("json", False)
    ended, transcript, early = _Exit(), Transcript(sys.stderr), None
    try:
        with tolerant(transcript if json and not own_json else None):
            yield ended
    except Unchanged as error:
        ended.code, early = error.exit_code, error
        if str(error):
            with tolerant(transcript if json else None):
                refused = isinstance(error, Refusal)
                report(f"refused: {error}" if refused else str(error), "bold red" * refused)
    if json and (early or not own_json):
        messages = transcript.text.splitlines()
        refusals = [line for line in messages if line.startswith("refused")]
        with tolerant():
            print_json(
                done=not ended.code,
                changed=False if early else None if ended.code else True,
                reason="; ".join(refusals or messages[-1:]) if ended.code else "",
                messages=messages,
            )
