"""Verifies that the requests in the record were signed by the operators whom they name."""

from collections.abc import Collection
from datetime import datetime

import msgspec

from holdfast.applied.signed import signed
from holdfast.events.audit.findings import Finding, Kind
from holdfast.events.envelope import Envelope, MalformedEvent
from holdfast.events.notices import IncidentAcknowledged
from holdfast.events.registry import decode_data
from holdfast.events.signatures import RequestProof
from holdfast.events.system import ConfigurationRefused, OperatorRequest
from holdfast.keys import proofs
from holdfast.keys.confirmation import LASTS, fits, text
from holdfast.keys.operators import SHARED, Operator, Operators
from holdfast.wire import FenceRequest
from holdfast.wire.audit import LossRequest
from holdfast.wire.changes import ACKNOWLEDGE_LOSS
from holdfast.wire.configurations import Configuration

SIGNED = "fence "
"""How the requests about nodes begin that need a signature."""
APPLY = "config apply"
"""These two carry a signature of their own; all other requests carry a `proof`."""
_TYPES = tuple(
    f"holdfast.{name}."
    for name in ("operator_request", "incident_acknowledged", "configuration_refused")
)
Request = OperatorRequest | IncidentAcknowledged


class Words:
    """Counts words that hold. `operators`: their public keys; None where they are not known."""

    def __init__(self, operators: Operators | Collection[str] | None) -> None:
        if operators is not None and not isinstance(operators, Operators):
            operators = Operators(operators=[Operator(name=SHARED, key=key) for key in operators])
        self._requested: dict[str, tuple[int, str]] = {}
        """Number and digest of each configuration that was asked for, by the request's event."""
        self._refused: set[str | None] = set()
        self._challenges: set[str] = set()
        self._operators = operators
        self._seen: set[str] = set()
        self.verified = 0
        self.losses: list[tuple[Envelope, str, LossRequest]] = []
        """The verified acknowledgements of losses, each with its operator's name."""
        self.findings: list[Finding] = []

    def add(self, envelope: Envelope) -> None:
        """Take one event in. Total: an event that does not read is found elsewhere."""
        if not envelope.type.startswith(_TYPES) or envelope.id in self._seen:
            return
        try:
            data = decode_data(envelope)
        except MalformedEvent:
            return
        self._seen.add(envelope.id)
        if isinstance(data, ConfigurationRefused):
            self._refused.add(envelope.causationid)
        elif isinstance(data, Request) and (problem := self._judge(data, envelope)):
            what = data.request if isinstance(data, OperatorRequest) else "ack"
            self.findings.append(
                Finding(
                    kind=Kind.UNPROVEN_WORD,
                    source=envelope.source,
                    event=envelope.id,
                    detail=f"{what} by {data.operator}: {problem}",
                )
            )

    def _judge(self, data: Request, envelope: Envelope) -> str:
        """What is wrong with a request; empty: nothing. Counts it if its signature holds."""
        cluster = envelope.source.removeprefix("/").partition("/")[0]
        if isinstance(data, OperatorRequest) and (
            data.request == APPLY or data.request.startswith(SIGNED)
        ):
            problem = _problem(data, cluster) or self._whose(
                data.arguments["key"], data.operator, envelope.time
            )
            if not problem and data.request == APPLY:
                number, digest = data.arguments["number"], data.arguments["digest"]
                self._requested[envelope.id] = int(number), digest
        elif isinstance(data.proof, RequestProof):
            problem = proofs.problem(data, cluster, envelope.subject) or self._proven(
                data.proof, data.operator, envelope.time
            )
            if not problem and getattr(data, "request", "") == ACKNOWLEDGE_LOSS:
                request = msgspec.json.decode(data.proof.body, type=LossRequest)
                self.losses.append((envelope, data.operator, request))
        else:
            return self._unsigned(data.operator, envelope.time)
        self.verified += not problem
        return problem

    def _proven(self, proof: RequestProof, name: str, at: str) -> str:
        """What is wrong with a proof whose signature fits its event."""
        if proof.challenge in self._challenges:
            return "its signature is in the record twice"
        self._challenges.add(proof.challenge)
        if not proof.signer.startswith(proofs.WEB):
            return self._whose(proof.key, name, at)
        person = name.removesuffix(f" via {proof.signer}")
        return self._whose(proof.grant.key, person, at) if proof.grant else ""

    def _whose(self, key: str, name: str, at: str) -> str:
        """Why the key could not sign at that time, under that name; empty: it could."""
        if self._operators is None:
            return ""
        found = self._operators.find(key)
        if found is None:
            return f"{key} is not an operator's key"
        if found.retired_at and _seconds(found.retired_at, at) > LASTS:
            return f"the key of {found.name} was retired at {found.retired_at}"
        # Stored events of the shared key may name a bare login, which is a person's name now.
        wrong = name != found.name if found.personal else self._is_person(name, at)
        return f"the key is that of {found.name}" if wrong else ""

    def _unsigned(self, name: str, at: str) -> str:
        """Stored events may be from before signatures, so only a person's name needs one."""
        return "it holds no signature" if self._is_person(name, at) else ""

    def _is_person(self, name: str, at: str) -> bool:
        """Whether that name had a key of its own at that time."""
        listed = self._operators.operators if self._operators else []
        return any(
            o.personal and o.name == name and _seconds(o.added_at, at) > LASTS for o in listed
        )

    def explain(self, number: int, digest: str, doubt: str, *, whole: bool) -> None:
        """Add a finding unless a verified request asked for this configuration."""
        dropped = not whole and all(other > number for other, _ in self._requested.values())
        granted = {one for event, one in self._requested.items() if event not in self._refused}
        if doubt or not (dropped or (number, digest) in granted):
            self.findings.append(
                Finding(
                    kind=Kind.UNEXPLAINED_CONFIGURATION,
                    source=f"configuration {number}",
                    event="",
                    detail=doubt or f"{digest[:12]} is in use, but no accepted request led to it",
                )
            )


def _seconds(earlier: str, later: str) -> float:
    try:
        return (datetime.fromisoformat(later) - datetime.fromisoformat(earlier)).total_seconds()
    except ValueError, TypeError:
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
    except msgspec.DecodeError, IndexError:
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
    except msgspec.DecodeError, msgspec.ValidationError, IndexError, KeyError, ValueError:
        return None
