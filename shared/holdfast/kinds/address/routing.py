"""The key `routed_by`: the commands that Holdfast ships, their options, and their answers. Pure."""

import re
from collections.abc import Iterator, Sequence
from enum import IntEnum

AWS_ROUTE, AWS_ELASTIC, HETZNER = "aws-route", "aws-elastic", "hetzner"
ID = "id."
"""The start of an option that gives one node's id at the provider, as in `id.alpha=4711`."""
_AWS = {"region": "eu-central-1"}
NEEDED = {
    AWS_ROUTE: _AWS | {"table": "rtb-0123456789abcdef0"},
    AWS_ELASTIC: _AWS,
    HETZNER: {"secret_file": "/root/hetzner-token"},
}
"""The options that each shipped command needs, with an example of each."""
_VALUES = {
    "region": r"[a-z][a-z0-9-]+",
    "table": r"rtb-[0-9a-f]+(,rtb-[0-9a-f]+)*",
    "secret_file": r"/.+",
    "endpoint": r"https?://[^\s/@]+(/\S*)?",
    ID: r"i-[0-9a-f]+|[0-9]+",
}


class Holder(IntEnum):
    """Where the provider sends an address. The values are the exit codes of `check`."""

    HERE = 0
    ELSEWHERE = 3
    NOWHERE = 7


def options(routed_by: Sequence[str]) -> dict[str, str]:
    """Return the options of a shipped command, and none for the operator's own."""
    words = routed_by[1:] if routed_by[0] in NEEDED else ()
    return {key: value for key, _, value in (word.partition("=") for word in words)}


def example(name: str) -> str:
    """Return a shipped command with the options that it needs."""
    return " ".join([name, *(f"{key}={value}" for key, value in NEEDED[name].items())])


def problems(routed_by: Sequence[str]) -> Iterator[tuple[str, str]]:
    """Yield each problem of the command, with its cure. No value is quoted: it may be a secret."""
    name, given = routed_by[0], options(routed_by)
    if name not in NEEDED:
        if not name.startswith("/"):
            cure = f"begin with {', '.join(NEEDED)}, or the absolute path of your own program"
            yield "Holdfast ships no such command", cure
        return
    known = list(dict.fromkeys([*NEEDED[name], "secret_file", "endpoint"]))
    if len(given) < len(routed_by) - 1:
        yield "an option is given twice", "give it once; separate several tables by commas"
    for position, (key, value) in enumerate(given.items(), 1):
        if key not in known and not key.startswith(ID):
            cure = f"write KEY=VALUE, with the keys {', '.join(known)} or {ID}NODE"
            yield f"{name} does not know its option number {position}", cure
        elif not re.fullmatch(_VALUES[key if key in known else ID], value):
            yield f"not a value for `{key}`", "`holdfast manual cloud` has an example of each"
    for key in NEEDED[name]:
        if key not in given:
            yield f"{name} needs `{key}`", f'write it like "{example(name)}"'
