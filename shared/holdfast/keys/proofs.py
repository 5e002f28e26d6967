"""What the signature of a request covers, and whether a recorded one proves its event. Pure."""

import hashlib

import msgspec

from holdfast.events.fields import group_entity
from holdfast.events.notices import IncidentAcknowledged
from holdfast.events.signatures import RequestProof, WebGrant
from holdfast.events.system import OperatorRequest
from holdfast.keys.confirmation import fits
from holdfast.structs import replace
from holdfast.wire import GroupRequest, MaintenanceRequest, ScheduleRequest
from holdfast.wire.changes import Described, request_event
from holdfast.wire.notifier import AcknowledgeRequest

WEB = "web@"
"""How the name of a web service's key begins."""
STATED_BY_WEB = " (web)"
"""Ends the name that a web service states."""
LONGEST_NAME = 100


def request_text(cluster: str, subject: str, challenge: str, key: str, body: bytes) -> str:
    """What is signed of a request."""
    digest = hashlib.sha256(body).hexdigest()
    fields = ["holdfast request 1", cluster, subject, challenge, key, digest]
    return msgspec.json.encode(fields).decode()


def grant_text(cluster: str, grant: WebGrant) -> str:
    """What is signed of a grant."""
    fields = ["holdfast web grant 1", cluster, grant.login, grant.until, grant.key]
    return msgspec.json.encode(fields).decode()


def granted(cluster: str, grant: WebGrant) -> bool:
    """Whether the holder of the grant's key has signed it."""
    return fits(grant_text(cluster, grant), key=grant.key, signature=grant.signature)


def marked(name: str, mark: str) -> str:
    """A name for the record. A long one is cut, and the mark at its end is not."""
    return name[: LONGEST_NAME - len(mark)] + mark


def page_offers(request: msgspec.Struct) -> bool:
    """Whether an action of the web page sends such a request."""
    match request:
        case GroupRequest(action="switchover") | MaintenanceRequest(network=False):
            return not request.anyway
    return isinstance(request, AcknowledgeRequest)


def problem(data: OperatorRequest | IncidentAcknowledged, cluster: str, entity: str) -> str:
    """Why the proof in an event does not show that the holder of `proof.key` asked for what the
    event says; empty: it does. `entity` is the event's subject. Whose key that is, is not checked.
    """
    proof = data.proof
    if not isinstance(proof, RequestProof):
        return "it holds no signature"
    text = request_text(cluster, proof.subject, proof.challenge, proof.key, proof.body.encode())
    if not fits(text, key=proof.key, signature=proof.signature):
        return f"the signature is not by {proof.key}"
    try:
        request = msgspec.json.decode(proof.body, type=Described | AcknowledgeRequest)
    except msgspec.DecodeError, RecursionError:
        return "what was signed is no request that this version knows"
    if not _says(data, entity, request):
        return "what was signed is not what the event says"
    by_web = proof.signer.startswith(WEB)
    if by_web and not (page_offers(request) and data.operator.endswith(f" via {proof.signer}")):
        return f"{proof.signer} may not ask for this, or not under this name"
    if proof.grant and not (by_web and granted(cluster, proof.grant)):
        return f"the permission to act through the page is not by {proof.grant.key}"
    return ""


def _says(
    data: OperatorRequest | IncidentAcknowledged,
    entity: str,
    request: Described | AcknowledgeRequest,
) -> bool:
    if isinstance(request, AcknowledgeRequest):
        return isinstance(data, IncidentAcknowledged) and data.reason == request.reason
    if isinstance(request, GroupRequest | ScheduleRequest):
        if entity != group_entity(request.group):
            return False
        if isinstance(data, OperatorRequest) and "offline" not in data.arguments:
            request = replace(
                request, offline=msgspec.UNSET
            )  # stored events may lack this argument
    return data == replace(request_event(request), operator=data.operator, proof=data.proof)
