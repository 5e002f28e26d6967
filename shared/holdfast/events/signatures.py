"""What the record keeps of a request's signature. `holdfast.keys.proofs` verifies it."""

from typing import Annotated

import msgspec
from msgspec import UNSET, Meta, UnsetType

LONGEST_BODY = 8192
Key = Annotated[str, Meta(max_length=100, description="a public nkey")]
Signature = Annotated[str, Meta(max_length=200, description="base64")]


class WebGrant(msgspec.Struct, frozen=True, kw_only=True):
    """An operator's permission to act through the web page, from `holdfast web --sign-in`."""

    login: Annotated[str, Meta(max_length=64)]
    until: Annotated[int, Meta(ge=0, lt=2**53, description="Unix time")]
    key: Key
    signature: Signature = ""


class RequestProof(msgspec.Struct, frozen=True, kw_only=True):
    """A request as it was signed."""

    key: Key
    signer: Annotated[
        str, Meta(max_length=100, description="the key's name: an operator's, or `web@<place>`")
    ]
    subject: Annotated[str, Meta(max_length=200, description="where the request was sent")]
    challenge: Annotated[str, Meta(max_length=64, description="counts for one request")]
    body: Annotated[str, Meta(max_length=LONGEST_BODY, description="the request, in JSON")]
    signature: Signature
    grant: WebGrant | UnsetType = UNSET
