"""One value of the cluster file, read as it is meant; else what is wrong with it. Pure.

What is certain is taken: a number in quotes, a duration with its unit, a choice in capitals.
"""

import datetime
import re
from typing import Any

from msgspec import inspect

from holdfast.config.problem import closest, did_you_mean
from holdfast.events.fields import Name
from holdfast.parsing import durations, sizes
from holdfast.parsing.text import plain, trimmed

Numeric = inspect.IntType | inspect.FloatType
NAME_PATTERN = getattr(inspect.type_info(Name), "pattern", None)
URL_PATTERN = "^https?://"
LARGEST = 1 << 62
"""Bytes of a volume; more than any disk has."""
_TRUE, _FALSE = ("true", "yes", "on", "1"), ("false", "no", "off", "0")
_PLAIN_NUMBER = re.compile(r"-?(0|[1-9][0-9]*)(\.[0-9]+)?")


class Misfit(Exception):
    """A value that means nothing certain here. `meant` is the best guess, for further checks."""

    def __init__(self, problem: str, cure: str, meant: str | None = None) -> None:
        super().__init__(problem)
        self.problem = problem
        self.cure = cure
        self.meant = meant


def scalar(value: Any, kind: inspect.Type, form: str, typed: str) -> Any:
    """The value as its type wants it. Raises Misfit.

    `form` is the `format` of `holdfast.sections`, or "". `typed` is a value without quotes as it
    stands in the file: what TOML takes for a number may be meant as text.
    """
    match kind:
        case inspect.StrType() if form == "rate":
            size = plain(value).removesuffix("/s").rstrip() if isinstance(value, str) else value
            return _text(size, kind, "size", typed)
        case inspect.FloatType() if form == "period":
            never = isinstance(value, str) and _folded(value) == "never"
            return 0.0 if never else _number(value, kind, "duration")
        case inspect.StrType():
            return _text(value, kind, form, typed)
        case inspect.IntType() | inspect.FloatType():
            return _number(value, kind, form)
        case inspect.BoolType():
            return _truth(value)
        case inspect.EnumType():
            return _choice(value, [str(member.value) for member in kind.cls])
        case inspect.LiteralType():
            return _choice(value, [str(choice) for choice in kind.values])
    return value


def _text(value: Any, kind: inspect.StrType, form: str, typed: str) -> str:
    if not isinstance(value, str):
        value = _as_text(value, form, typed)
    if kind.pattern == NAME_PATTERN or form in ("address", "size"):
        value = plain(value)
    elif kind.pattern == URL_PATTERN:
        value = trimmed(value)
    if kind.min_length is not None and len(value) < kind.min_length:
        raise Misfit("empty", "write what is meant, or remove the key")
    if kind.max_length is not None and len(value) > kind.max_length:
        raise Misfit(f"{len(value)} characters", f"at most {kind.max_length} are allowed")
    if form == "size":
        _size(value)
    elif kind.pattern is not None and not re.search(kind.pattern, value):
        _misnamed(value, kind.pattern)
    return str(value)


def _as_text(value: Any, form: str, typed: str) -> str:
    if form == "loose" and isinstance(value, bool):
        return str(value).lower()
    if form == "size":
        raise Misfit("a size needs a unit", f"write {sizes.EXAMPLES}, in quotes")
    whole = isinstance(value, int) and not isinstance(value, bool)
    if form != "address" and _PLAIN_NUMBER.fullmatch(typed or (str(value) if whole else "")):
        return typed or str(value)
    raise Misfit(f"{called(value)}, where text is expected", "put it between quotes")


def _size(value: str) -> None:
    count = sizes.in_bytes(value)
    if not count:
        raise Misfit("not a size", f"write {sizes.EXAMPLES}")
    if count > LARGEST:
        raise Misfit("larger than any disk", f"write {sizes.EXAMPLES}")


def _misnamed(value: str, pattern: str) -> None:
    if pattern == NAME_PATTERN:
        if "." in value:
            short = value.partition(".")[0]
            raise Misfit(
                "a name has no dots: they divide subjects of the bus, and keys of this file",
                f"write `{short[:64]}`; a whole host name may be the place's `address`",
            )
        cure = "use letters (a to z), digits, - and _, at most 64, beginning with a letter or digit"
        raise Misfit("not a name", cure)
    if pattern == URL_PATTERN:
        raise Misfit("not a URL", "write it with http:// or https:// at its beginning")
    raise Misfit("not in the required form", f"it is `{pattern}`")


def _number(value: Any, kind: Numeric, form: str) -> int | float:
    number = value
    if isinstance(value, str):
        text = plain(value)
        if form == "percent":
            text = text.removesuffix("%").rstrip()
        if form == "duration":
            number = durations.in_seconds(text)
        else:
            number = float(text) if _PLAIN_NUMBER.fullmatch(text) else None
    if isinstance(number, bool) or not isinstance(number, int | float) or number != number:
        raise Misfit(f"not {_wanted(kind, form)}", f"write {_example(kind, form)}")
    if isinstance(kind, inspect.IntType) and not float(number).is_integer():
        raise Misfit("not a whole number", f"write {_example(kind, form)}")
    _in_range(number, kind, form)
    return float(number) if isinstance(kind, inspect.FloatType) else int(number)


def _in_range(number: int | float, kind: Numeric, form: str) -> None:
    low = kind.ge if kind.ge is not None else kind.gt
    high = kind.le if kind.le is not None else kind.lt
    too_low = low is not None and (number < low or (kind.gt is not None and number == low))
    if not too_low and (high is None or number <= high):
        return
    spell = durations.spelled if form == "duration" else _digits
    bounds = []
    if low is not None:
        bounds.append(
            f"more than {spell(low)}" if kind.gt is not None else f"at least {spell(low)}"
        )
    if high is not None:
        bounds.append(f"at most {spell(high)}")
    raise Misfit(f"too {'small' if too_low else 'large'}", f"give {', '.join(bounds)}")


def _truth(value: Any) -> bool:
    text = plain(str(value)).lower()
    if text not in (*_TRUE, *_FALSE):
        raise Misfit("neither true nor false", "write `true` or `false`")
    return text in _TRUE


def _choice(value: Any, choices: list[str]) -> str:
    if not isinstance(value, str):
        raise Misfit(f"{called(value)}, where a word is expected", f"one of: {', '.join(choices)}")
    for choice in choices:
        if _folded(value) == _folded(choice):
            return choice
    problem = f"`{value[:80]}` is not a choice here"
    raise Misfit(problem, did_you_mean(value, choices), closest(value, choices))


def _folded(text: str) -> str:
    return re.sub(r"[ _-]+", "-", plain(text).lower())


def _wanted(kind: Numeric, form: str) -> str:
    if form in ("duration", "percent"):
        return {"duration": "a duration", "percent": "a percentage"}[form]
    return "a whole number" if isinstance(kind, inspect.IntType) else "a number"


def _example(kind: Numeric, form: str) -> str:
    if form == "duration":
        return durations.EXAMPLES
    if form == "percent":
        return "it as `40`"
    return "digits without a unit" + ("" if isinstance(kind, inspect.IntType) else ", as `2.5`")


def _digits(number: float) -> str:
    return str(number) if isinstance(number, int) else f"{number:g}"


def called(value: Any) -> str:
    """A value's type in an operator's words."""
    names: list[tuple[type | tuple[type, ...], str]] = [
        (bool, "true or false"),
        ((int, float), "a number"),
        ((datetime.date, datetime.time), "a date or time"),
        (str, "text"),
        (list, "a list"),
        (dict, "a table"),
    ]
    return next((name for kind, name in names if isinstance(value, kind)), "something else")
