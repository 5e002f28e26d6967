"""Signs the requests that change something, and admits them at their receiver.

The sender first says in a header that it can sign. The receiver answers with a challenge, and the
sender repeats the request with a signature of cluster, subject, challenge and body.

A challenge exists only in the memory of the process that made it, and counts once. So a captured
request is useless there, after a restart, and at another leader, whatever the wall clocks say.
"""

import logging
import time
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from secrets import token_hex
from typing import Any, Protocol

import msgspec
from msgspec import UNSET, UnsetType

from holdfast.bus.decoding import Rejects
from holdfast.clock import monotonic
from holdfast.config.model import ClusterFile
from holdfast.config.web import Web
from holdfast.errors import HoldfastError
from holdfast.events.signatures import LONGEST_BODY, Key, RequestProof, Signature, WebGrant
from holdfast.keys import operators, proofs
from holdfast.keys.confirmation import fits, signed_with
from holdfast.structs import replace
from holdfast.wire import FenceRequest, Refused
from holdfast.wire.changes import changes
from holdfast.wire.configurations import ApplyRequest, PlaceReply, PlaceRequest
from holdfast.wire.message import Challenge, Change
from holdfast.wire.notifier import ChannelTestReply, ChannelTestRequest
from holdfast.wire.views import ViewRequest, ViewsReply
from holdfast.wire.volumes import VolumeAnswer, VolumeRequest

HEADER = "Holdfast-Signature"
CHALLENGE_LASTS = 30.0
MOST_CHALLENGES = 1024
OWN_FOLDER = "use your folder of `holdfast operator add`; see `holdfast operator list`"
_log = logging.getLogger("holdfast.requests")


class Signed(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The value of HEADER, in JSON. Without a challenge it asks for one."""

    key: Key = ""
    challenge: str = ""
    signature: Signature = ""
    grant: WebGrant | UnsetType = UNSET


@dataclass(frozen=True, slots=True)
class Signer:
    """Signs with the seed that is in a file at that moment, so the file may be replaced."""

    cluster: str
    seed: Path
    grant: WebGrant | UnsetType = UNSET
    """Of a web service that acts for an operator who signed in with a link."""

    def headers(self, subject: str, body: bytes, challenge: str) -> dict[str, str]:
        """For a request; without a challenge, they ask for one. Raises HoldfastError."""
        signed = Signed()
        if challenge:
            key, signature = signed_with(
                self.seed,
                lambda key: proofs.request_text(self.cluster, subject, challenge, key, body),
            )
            signed = Signed(key=key, challenge=challenge, signature=signature, grant=self.grant)
        return {HEADER: msgspec.json.encode(signed).decode()}


class Challenges:
    """Those that were given out and not used. Times are monotonic seconds."""

    def __init__(self) -> None:
        self._ends: dict[str, float] = {}

    def issue(self, now: float) -> str:
        """A new one. The oldest makes room for it."""
        if len(self._ends) >= MOST_CHALLENGES:
            del self._ends[next(iter(self._ends))]
        challenge = token_hex(16)
        self._ends[challenge] = now + CHALLENGE_LASTS
        return challenge

    def use(self, challenge: str, now: float) -> bool:
        """Whether it counts. It does so once."""
        return now < self._ends.pop(challenge, now)


class NotAdmitted(Exception):
    """`kind` is that of the `message_rejected` event."""

    def __init__(self, problem: str, cure: str, kind: str = "forged") -> None:
        super().__init__(f"{problem}: {cure}")
        self.kind = kind


class Receiver(Protocol):
    """What a gate needs of its service's `Runtime`."""

    cluster: ClusterFile
    secrets: Path
    place: str
    rejects: Rejects


class Gate:
    """For `Bus.serve`: passes a change on only with its signer's name and its proof in it.

    `addressed` tells whether this process is the one to answer a change. The others must not send a
    challenge, because the sender signs only the first that it gets.
    """

    def __init__(
        self, receiver: Receiver, addressed: Callable[[Any], bool] = lambda _: True
    ) -> None:
        self._receiver, self._addressed = receiver, addressed
        self._challenges = Challenges()

    async def __call__(
        self,
        subject: str,
        headers: Mapping[str, str],
        body: bytes,
        request: msgspec.Struct,
        handler: Callable[[Any], Awaitable[msgspec.Struct | None]],
    ) -> msgspec.Struct | None:
        """The handler's reply, a challenge, or a refusal."""
        if not changes(subject, request):
            return await handler(request)
        if not self._addressed(request):
            return None
        try:
            signed = _read(headers)
            if not signed.challenge:
                return Challenge(challenge=self._challenges.issue(monotonic()))
            admitted = self._verified(subject, signed, body, request)
        except NotAdmitted as error:
            self._receiver.rejects.reject(subject, error.kind, str(error))
            return self._refusal(request, str(error), transient=error.kind == "stale")
        except HoldfastError as error:
            _log.error("no request is accepted: %s", error)
            where = f"{error.place} on {self._receiver.place}"
            return self._refusal(request, f"{where}: {error.problem}: {error.cure}")
        return await handler(admitted)

    def _verified(
        self, subject: str, signed: Signed, body: bytes, request: msgspec.Struct
    ) -> msgspec.Struct:
        cluster = self._receiver.cluster.cluster.name
        text = proofs.request_text(cluster, subject, signed.challenge, signed.key, body)
        if not fits(text, key=signed.key, signature=signed.signature):
            cure = f"it was changed on its way, or signed for another cluster than {cluster}"
            raise NotAdmitted("the signature does not fit the request", cure)
        signer, name = self._names(signed, request)
        if not self._challenges.use(signed.challenge, monotonic()):
            problem = "the request was sent before, came too late, or its receiver has changed"
            raise NotAdmitted(problem, "check `holdfast status`, then try again", "stale")
        if (own := _own_key(request)) is not None:
            if own != signed.key:
                raise NotAdmitted("it contains another key's signature", "sign it with your own")
            return request
        assert isinstance(request, Change), request
        proof = RequestProof(
            key=signed.key,
            signer=signer,
            subject=subject,
            challenge=signed.challenge,
            body=_recordable(body),
            signature=signed.signature,
            grant=signed.grant if signer.startswith(proofs.WEB) else UNSET,
        )
        return replace(request, operator=name, proof=proof)

    def _names(self, signed: Signed, request: msgspec.Struct) -> tuple[str, str]:
        """The name of the key, and the name under which the request is recorded."""
        listed = operators.read(self._receiver.secrets)
        stated = request.operator if isinstance(request, Change) else ""
        if (operator := listed.find(signed.key)) is not None:
            if operator.retired:
                raise NotAdmitted(f"this key of {operator.name} is retired", OWN_FOLDER)
            return operator.name, listed.name_for(signed.key, stated)
        user = self._service(signed.key)
        if not user.startswith(proofs.WEB):
            raise NotAdmitted(f"the key of {user or signed.key} is no operator's", OWN_FOLDER)
        if not proofs.page_offers(request):
            raise NotAdmitted(f"{user} may only ask for what the page offers", "use `holdfast`")
        person = self._person(listed, signed.grant, stated.removesuffix(proofs.STATED_BY_WEB))
        return user, proofs.marked(person, f" via {user}")

    def _service(self, key: str) -> str:
        """The service of a listed place that has this key; empty: none."""
        register = operators.read_register(self._receiver.secrets)
        users = (operators.user_of(name) for name, one in register.items() if one == key)
        places = self._receiver.cluster.places()
        return next((user for user in users if user.partition("@")[2] in places), "")

    def _person(self, listed: operators.Operators, grant: WebGrant | UnsetType, name: str) -> str:
        """For whom a web service acts."""
        cluster = self._receiver.cluster
        if grant is UNSET:
            user = (cluster.web or Web()).users.get(name)
            if user is None or user.may != "act":
                cure = 'that takes `may = "act"` in `[web.users]` of the applied configuration'
                raise NotAdmitted(f"the web user {name!r} may not act", cure)
            return name
        valid = listed.active(grant.key) and proofs.granted(cluster.cluster.name, grant)
        if not valid or time.time() >= grant.until:
            cure = "`holdfast web --sign-in` prints a new link"
            raise NotAdmitted("the sign-in has expired, or is no operator's", cure)
        return listed.name_for(grant.key, grant.login)

    def _refusal(
        self, request: msgspec.Struct, reason: str, *, transient: bool = False
    ) -> msgspec.Struct:
        """Return the refusal in the form that the sender expects."""
        if isinstance(request, VolumeRequest):
            return VolumeAnswer(ok=False, text=reason)
        if isinstance(request, ViewRequest):
            return ViewsReply(problem=reason, transient=transient)
        if isinstance(request, ChannelTestRequest):
            return ChannelTestReply(place=self._receiver.place, accepted=False, answer=reason)
        if isinstance(request, PlaceRequest):
            return PlaceReply(services={}, problems=[reason])
        return Refused(reason=reason, transient=transient)


def _read(headers: Mapping[str, str]) -> Signed:
    if HEADER not in headers:
        cure = "use `holdfast` with an operator's folder"
        raise NotAdmitted("this cluster accepts only signed requests", cure)
    try:
        return msgspec.json.decode(headers[HEADER], type=Signed)
    except (msgspec.DecodeError, UnicodeError, RecursionError) as error:
        problem = f"the header {HEADER} cannot be read: {str(error)[:200]}"
        raise NotAdmitted(problem, "send it with `holdfast`", "malformed") from error


def _own_key(request: msgspec.Struct) -> str | None:
    """Of a request that carries a signature of its own, which its handler verifies and records."""
    if isinstance(request, ApplyRequest):
        return request.configuration.key
    return request.key if isinstance(request, FenceRequest) else None


def _recordable(body: bytes) -> str:
    try:
        text = body.decode()
    except UnicodeDecodeError as error:
        raise NotAdmitted("the request is not UTF-8", "correct the sender", "malformed") from error
    if len(text) > LONGEST_BODY:
        cure = f"the record keeps {LONGEST_BODY} characters of one"
        raise NotAdmitted("the request is too long", cure, "oversized")
    return text
