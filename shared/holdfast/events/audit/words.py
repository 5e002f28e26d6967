"""Verifying operators' signed words: whether what fenced a node, or changed what runs, was said by
who has the key."""

from collections.abc import Collection
from datetime import datetime

import msgspec

from holdfast.applied.signed import signed
from holdfast.confirmation import LASTS, fits, text
from holdfast.events.audit.findings import Finding, Kind
from holdfast.events.envelope import Envelope, MalformedEvent
from holdfast.events.registry import decode_data
from holdfast.events.system import OperatorRequest
from holdfast.keys.operators import SHARED, Operator, Operators
from holdfast.wire import FenceRequest
from holdfast.wire.configurations import Configuration

SIGNED = "fence "
"""How the requests about nodes begin that need a signature."""
APPLY = "config apply"
"""The other one."""


class Words:
    """Counts words that hold. `operators`: their public keys; None where they are not known."""

    def __init__(self, operators: Operators | Collection[str] | None) -> None:
        if operators is not None and not isinstance(operators, Operators):
            operators = Operators(operators=[Operator(name=SHARED, key=key) for key in operators])
        self._requested: set[tuple[int, str]] = set()
        self._operators = operators
        self._seen: set[str] = set()
        self.verified = 0
        self.findings: list[Finding] = []

    def add(self, envelope: Envelope) -> None:
        """Take one event in. Total: an event that does not read is found elsewhere."""
        if not envelope.type.startswith("holdfast.operator_request.") or envelope.id in self._seen:
            return
        try:
            data = decode_data(envelope)
        except MalformedEvent:
            return
        if not isinstance(data, OperatorRequest):
            return
        if data.request != APPLY and not data.request.startswith(SIGNED):
            return
        self._seen.add(envelope.id)
        cluster = envelope.source.removeprefix("/").partition("/")[0]
        problem = _problem(data, cluster)
        if not problem and self._operators is not None:
            problem = _whose(self._operators, data.arguments["key"], data.operator, envelope.time)
        if not problem:
            self.verified += 1
            if data.request == APPLY:
                self._requested.add((int(data.arguments["number"]), data.arguments["digest"]))
            return
        self.findings.append(
            Finding(
                kind=Kind.UNPROVEN_WORD,
                source=envelope.source,
                event=envelope.id,
                detail=f"{data.request} by {data.operator}: {problem}",
            )
        )

    def explain(self, number: int, digest: str, doubt: str, *, whole: bool) -> None:
        """Add a finding unless a verified request asked for this configuration."""
        dropped = not whole and all(other > number for other, _ in self._requested)
        if doubt or not (dropped or (number, digest) in self._requested):
            self.findings.append(
                Finding(
                    kind=Kind.UNEXPLAINED_CONFIGURATION,
                    source=f"configuration {number}",
                    event="",
                    detail=doubt or f"{digest[:12]} is in use, but no request asked for it",
                )
            )


def _whose(operators: Operators, key: str, name: str, recorded_at: str) -> str:
    """Why the key could not sign at that time, under that name; empty: it could."""
    found = operators.find(key)
    if found is None:
        return f"{key} is not an operator's key"
    if found.retired_at and _seconds(found.retired_at, recorded_at) > LASTS:
        return f"the key of {found.name} was retired at {found.retired_at}"
    # The shared key states a login, which may have become a person's name since.
    if found.name != SHARED and operators.name_for(key, name) == found.name != name:
        return f"the key is that of {found.name}"
    return ""


def _seconds(earlier: str, later: str) -> float:
    try:
        return (datetime.fromisoformat(later) - datetime.fromisoformat(earlier)).total_seconds()
    except (ValueError, TypeError):
        return float("inf")


def _problem(data: OperatorRequest, cluster: str) -> str:
    key = data.arguments.get("key", "")
    if not data.signature:
        return "it holds no signature"
    if not fits(data.signed, key=key, signature=data.signature):
        return f"the signature is not by {key}"
    if data.signed != _said(data, cluster, key):
        return "what was signed is not what the event says"
    return ""


def _said(data: OperatorRequest, cluster: str, key: str) -> str:
    """The text that an operator would have signed who asked for what the event says."""
    if data.request == APPLY:
        configuration = configuration_of(data, cluster)
        return signed(configuration) if configuration else ""
    try:
        signed_at = msgspec.json.decode(data.signed, type=list[str])[-1]
        request = msgspec.convert(
            {
                "type": "fence",
                "action": data.request.removeprefix(SIGNED),
                "node": data.arguments.get("node"),
                "boot": data.arguments.get("boot"),
                "operator": data.operator,
                "key": key,
                "signature": data.signature,
                "signed_at": signed_at,
            },
            FenceRequest,
        )
    except (msgspec.DecodeError, IndexError):
        return ""
    return text(request, cluster)


def configuration_of(data: OperatorRequest, cluster: str) -> Configuration | None:
    """The configuration, without its text, that a `config apply` in the record asked for."""
    given = data.arguments
    try:
        signed_at = msgspec.json.decode(data.signed, type=list[str | int])[-1]
        return msgspec.convert(
            {
                "cluster": cluster,
                "number": int(given["number"]),
                "packed": b"",
                "digest": given["digest"],
                "replaces": given["replaces"],
                "operator": data.operator,
                "reason": given.get("reason", ""),
                "key": given["key"],
                "signed_at": signed_at,
                "signature": data.signature,
            },
            Configuration,
        )
    except (msgspec.DecodeError, msgspec.ValidationError, IndexError, KeyError, ValueError):
        return None
