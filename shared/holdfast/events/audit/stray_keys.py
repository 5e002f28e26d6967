"""Finds the keys of a stored event that decoding drops, so that no hash can cover them."""

import json

from holdfast.events.envelope import Envelope

_ENVELOPE_KEYS = frozenset(Envelope.__struct_fields__)


class _Repeated(Exception):
    """An object has a key twice, and readers differ in which value they show."""


def describe_stray_key(raw: bytes) -> str:
    """Describe an unknown or repeated key of an event that decodes, or return "" if it has none."""
    try:
        # msgspec cannot report a repeated key. Numbers stay text, since their values do not matter.
        event = json.loads(raw, object_pairs_hook=_require_unique, parse_int=str, parse_float=str)
    except _Repeated as repeated:
        return f"it has the key {repeated.args[0][:60]!r} twice"
    except ValueError, RecursionError:
        return "a part of it is not valid JSON"
    unknown = event.keys() - _ENVELOPE_KEYS
    return f"it has the unknown key {min(unknown)[:60]!r}" if unknown else ""


def _require_unique(pairs: list[tuple[str, object]]) -> dict[str, object]:
    found: dict[str, object] = {}
    for key, value in pairs:
        if key in found:
            raise _Repeated(key)
        found[key] = value
    return found
