"""Who can define a domain on a node. tests/system/guests/test_guest_protection.py uses libvirt."""

import pytest

from holdfast.events.signatures import RequestProof
from holdfast.recovery.shell import domains
from holdfast.structs import replace
from holdfast.wire import Refused
from holdfast.wire.domains import DefineRequest, Offer

OFFER = Offer(definition="<domain><name>erp</name><uuid>1</uuid>secret</domain>", salt="1")
PROOF = RequestProof(key="U", signer="ann", subject="s", challenge="c", body="", signature="s")
REQUEST = DefineRequest(domain="erp", digest=OFFER.digest, operator="ann", proof=PROOF)


@pytest.fixture
def events(tmp_path, monkeypatch):
    monkeypatch.setenv("PATH", str(tmp_path))
    return []


async def asked(events, offer, request):
    node = domains.Domains("beta", events.append)
    await node.serve(offer)
    reply = await node.serve(request)
    assert isinstance(reply, Refused)
    return reply.reason


async def test_only_a_signed_definition_gets_as_far_as_libvirt(events):
    other = replace(OFFER, definition=OFFER.definition.replace("secret", "other"))
    assert "has not arrived" in await asked(events, other, REQUEST)
    assert not events
    assert "virsh is not installed" in await asked(events, OFFER, REQUEST)
    assert events[0].data.request == "define domain"
    assert "secret" not in repr(events)


@pytest.mark.parametrize(("written", "signed"), [("crm", "erp"), ("../erp", "../erp")])
async def test_a_name_that_is_not_the_signed_one_or_unsafe_is_refused(events, written, signed):
    offer = replace(OFFER, definition=OFFER.definition.replace("erp", written))
    request = replace(REQUEST, domain=signed, digest=offer.digest)
    assert "name" in await asked(events, offer, request)
